package probe

import (
	"context"
	"net/url"
	"slices"
	"strconv"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/host"
)

// probeOwn is probe for a URL of this host. It also asks at the listen address if the URL does not lead here: DNS
// may be down, a NAT may lack hairpinning, or the name may now belong to a host of another cluster.
func (a *peerProbe) probeOwn(ctx context.Context, answer *doctor.Answer) *bootstrap.Running {
	localAnswer := *answer
	running := a.probe(ctx, answer)

	reassigned := !a.host.Fresh && answer.Member != nil && !clusterOf(answer.Member).Is(a.host.ID.Cluster())
	if responds(*answer) && !reassigned {
		return running
	}

	direct := a.atListenAddress(answer.URL)
	if direct == nil {
		return running
	}
	defer direct.client.Close()
	runningHere := direct.probe(ctx, &localAnswer)

	// A URL that has never worked may be a mistake, so its failure stands unless the member responds.
	recorded := a.host.Recorded()
	hasWorked := recorded.Started && slices.Contains(recorded.PeerURLs, answer.URL)
	leadsNowhere := answer.State == doctor.Silent || answer.State == doctor.Nowhere
	if responds(localAnswer) || reassigned || (hasWorked && leadsNowhere) {
		*answer = localAnswer
		return runningHere
	}
	return running
}

// atListenAddress returns a probe that connects to the listen address for one of this host's URLs, or nil if that
// is the same address. TLS still verifies the URL. The caller closes its client.
func (a *peerProbe) atListenAddress(peerURL string) *peerProbe {
	advertised, err := url.Parse(peerURL)
	if err != nil || doctor.HostOf(peerURL) == "" {
		return nil
	}

	addresses := host.ListenAddresses(a.listen, advertised.Scheme)
	if len(addresses) == 0 || slices.Contains(addresses, advertised.Host) {
		return nil
	}

	direct := *a
	direct.client = a.host.ClientWith(a.tls)
	direct.client.Reroute(advertised.Host, addresses[0])
	return &direct
}

// responds reports whether a peer port responded, even if only with a refusal.
func responds(a doctor.Answer) bool {
	return a.State == doctor.Serves || a.State == doctor.Waits || a.State == doctor.Refuses
}

// clusterOf returns the cluster in a report.
func clusterOf(m *doctor.Member) start.Cluster {
	id, _ := strconv.ParseUint(m.Raft.GetClusterId(), 16, 64) // raftstore has formatted it
	return start.Cluster{ClusterID: id, Incarnation: m.Raft.GetIncarnation()}
}

// ListenURLs returns where a member with these settings listens for peers and for clients. Call it only after the
// check of the ports has run. It is not a method, because package daemon exports Prober.
func ListenURLs(p *Prober) (peer, client []string) {
	c := p.dryRun().host.Config
	return c.ListenPeerURLs.Strings(), c.ListenClientURLs.Strings()
}
