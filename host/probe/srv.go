package probe

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// SRV has the values of --discovery-srv, --discovery-srv-name and --discovery-srv-server.
type SRV struct{ Domain, Name, Server string }

// adoptionProgress is how far a cluster has come in adopting the built-in CA.
type adoptionProgress struct {
	pending, adopted bool
	peerTLS          bool // the peer URLs are https
	onlyClientTLS    bool // after the adoption, some member has no http client URL
}

// Check compares the SRV records with what the members accept. It applies only to a cluster that is adopting
// the built-in CA, or has done so.
func (s SRV) Check(ctx context.Context, members []doctor.Member) (r doctor.Result, applies bool) {
	p := progressOf(members)
	if s.Domain == "" || (!p.pending && !p.adopted) {
		return r, false
	}

	r = doctor.Result{Check: "srv-records", Group: doctor.Lists, State: doctor.OK}
	var problems []string
	switch found, err := s.lookUp(ctx); {
	case errors.Is(err, dnssrv.ErrNotFound):
		problems = []string{err.Error() + "; publish them, or correct --discovery-srv"}
	case err != nil:
		r.State = doctor.Unknown
		r.Note = err.Error()
	default:
		problems, r.Note = compareSRV(found, p)
	}

	for _, text := range problems {
		r.Add(health.SRVRecords.Text(text))
	}
	return r, true
}

func (s SRV) lookUp(ctx context.Context) (dnssrv.Services, error) {
	resolver, err := dnssrv.NewResolver(dnssrv.ResolverOptions{Server: s.Server})
	if err != nil {
		return dnssrv.Services{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	return dnssrv.LookupServices(ctx, resolver, s.Domain, s.Name)
}

func progressOf(members []doctor.Member) (p adoptionProgress) {
	for _, m := range members {
		if !m.Raft.GetReady() { // its notices are incomplete
			continue
		}

		hasNotice := func(code string) bool {
			return slices.ContainsFunc(m.Raft.GetNotices(), func(n *conclavepb.Notice) bool { return n.GetCode() == code })
		}
		if hasNotice(conclavepb.NoticeAdoption) {
			p.pending = true
		} else if m.Raft.GetCas().GetAdopted() {
			p.adopted = true
			p.onlyClientTLS = p.onlyClientTLS || !hasNotice(conclavepb.NoticePlaintext)
		}

		for _, server := range m.Raft.GetMembership().GetServers() {
			p.peerTLS = p.peerTLS || config.AllSecure(server.GetPeerUrls())
		}
	}
	return p
}

// compareSRV says which records to publish, and which to remove. A domain may have records for only the members,
// or only the clients.
func compareSRV(found dnssrv.Services, p adoptionProgress) (problems []string, note string) {
	switch {
	case p.peerTLS && found.Server.Published:
		problems = append(problems, "the peer ports require TLS: "+replace(found.Server, found.ServerTLS)+" before you add a host")
	case !p.peerTLS && !p.adopted && found.ServerTLS.Published:
		problems = append(problems, "the peer URLs are http until the CAs exist: "+replace(found.ServerTLS, found.Server)+" until then")
	}

	switch {
	case !found.Client.Published:
	case !p.adopted:
		note = "publish " + found.ClientTLS.Name + " only after the adoption, when the clients have certificates"
	case p.onlyClientTLS:
		problems = append(problems, "not all client ports accept plaintext: "+replace(found.Client, found.ClientTLS))
	default:
		note = "when the clients have certificates, and before you remove the http URLs, " + replace(found.Client, found.ClientTLS)
	}
	return problems, note
}

func replace(old, replacement dnssrv.Service) string {
	if replacement.Published {
		return "remove " + old.Name
	}
	return fmt.Sprintf("publish %s and remove %s", replacement.Name, old.Name)
}
