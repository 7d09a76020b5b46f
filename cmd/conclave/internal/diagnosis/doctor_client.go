package diagnosis

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/urfave/cli/v2"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// doctorTimeout is doctor's default --command-timeout. It is short because several rounds of
// requests must fit into doctor.Limit.
const doctorTimeout = host.ReportTimeout

// discoveryFlags are used by clients to find endpoints, and by members to find their initial peers.
var discoveryFlags = []string{"discovery-dns", "discovery-srv", "discovery-srv-name", "discovery-srv-server"}

// newDoctorSession returns a session for the endpoints. With onlyEndpoints it ignores
// discoveryFlags, which may be meant as server flags.
func newDoctorSession(c *cli.Context, onlyEndpoints bool) (*session.Session, error) {
	g := cmdline.Globals(c)
	explicit := c.IsSet("command-timeout")
	if err := cmdline.ApplyEnvironment(c); err != nil {
		return nil, err
	}

	if !explicit {
		if err := g.Set("command-timeout", doctorTimeout.String()); err != nil {
			return nil, err
		}
	}
	if onlyEndpoints {
		for _, name := range discoveryFlags {
			if err := g.Set(name, ""); err != nil {
				return nil, err
			}
		}
	}

	s, err := session.FromFlags(c)
	if err == nil {
		err = s.UseLocalMember()
	}
	if err == nil {
		s.Expiring = client.NewExpiringCerts(s.TLS)
	}
	return s, err
}

// memberReports returns a function that queries the endpoints, and then the other members that they
// list. It caches the result.
func memberReports(s *session.Session) func(context.Context) []doctor.Member {
	queryOnce := sync.OnceValue(func() []doctor.Member {
		reports := queryAll(s, s.Endpoints)
		known := map[string]bool{}
		for _, m := range reports {
			known[m.Raft.GetMemberId()] = true
		}

		urls, listed := otherEndpoints(s, reports, known)
		others := queryAll(s, urls)
		for i, m := range others {
			others[i] = explainUnresolved(m, listed[i], reports)
			// Several members may share a name on purpose, but localhost is a different host for each.
			if m.Raft != nil && known[m.Raft.MemberId] && config.OnlyLocal(urls[i:i+1]) {
				others[i].Hides = listed[i].Name
			} else if m.Raft != nil && m.Raft.MemberId != fmt.Sprintf("%x", listed[i].ID) && !connectedTo(m, listed[i]) {
				others[i] = doctor.Member{At: m.At, Err: fmt.Sprintf("%s responds there, and is not connected to %s", m.Raft.GetName(), listed[i].Name)}
			}
		}
		return withoutCandidates(append(reports, others...))
	})
	return func(context.Context) []doctor.Member { return queryOnce() }
}

// connectedTo reports whether m has a peer connection with a listed member.
func connectedTo(m doctor.Member, listed *etcdserverpb.Member) bool {
	return slices.ContainsFunc(m.Raft.GetPeers(), func(p *conclavepb.RaftPeer) bool {
		return p.GetId() == fmt.Sprintf("%x", listed.ID) && (p.Inbound || p.Outbound)
	})
}

// explainUnresolved adds advice to the report of a running member whose name does not resolve on this host, as is
// usual outside a container network. Otherwise the advice would be to start it.
func explainUnresolved(m doctor.Member, listed *etcdserverpb.Member, reports []doctor.Member) doctor.Member {
	lookupStart := strings.Index(m.Err, "lookup "+doctor.HostOf(m.At)) // gRPC keeps only the text of a dial error
	isRunning := slices.ContainsFunc(reports, func(peer doctor.Member) bool { return connectedTo(peer, listed) })
	if lookupStart >= 0 && isRunning {
		cause, _, _ := strings.Cut(m.Err[lookupStart:], "); ") // without the client's own advice
		m.Advised = true
		m.Err = fmt.Sprintf("this host cannot resolve its name, but %s is running and connected to its peers (%s); "+
			"check DNS, or, from outside the cluster's network, "+
			"run this command on a member's host or in its container, or list a reachable address of every member in --endpoints",
			listed.Name, cause)
	}
	return m
}

// withoutCandidates leaves out the endpoints of autopilot's candidates, which discovery lists although
// they serve no clients. It does so only if all members have responded, and the candidates explain the rest.
func withoutCandidates(all []doctor.Member) []doctor.Member {
	responded := slices.DeleteFunc(slices.Clone(all), func(m doctor.Member) bool { return m.Err != "" })
	for _, m := range responded {
		missing := slices.ContainsFunc(m.Raft.GetMembership().GetServers(), func(s *conclavepb.RaftServer) bool {
			return !slices.ContainsFunc(responded, func(o doctor.Member) bool { return o.Raft.GetMemberId() == s.GetId() })
		})
		if !missing && len(m.Raft.GetAutopilot().GetStandbys()) >= len(all)-len(responded) {
			return responded
		}
	}
	return all
}

func queryAll(s *session.Session, endpoints []string) []doctor.Member {
	return mapParallel(endpoints, func(ep string) doctor.Member {
		serves := false
		var size *conclavepb.MemberFigures // the database size and quota
		var wg sync.WaitGroup
		wg.Go(func() {
			serves = s.At(s.CLI.Context, ep, func(ctx context.Context, cl *clientv3.Client) error {
				s, err := cl.Status(ctx, ep)
				if err == nil {
					size = &conclavepb.MemberFigures{Size: s.DbSize, InUse: s.DbSizeInUse, Quota: s.DbSizeQuota}
				}
				return err
			}) == nil
		})

		result := raftReport(s, ep)
		wg.Wait()
		m := doctor.Member{At: ep, Raft: result.Report, Figures: size, Err: trimDialError(result.Error), Advised: result.Advised, Endings: s.Expiring.For(ep)}
		if serves && result.Report == nil {
			m.Err, m.NoReport = "", reportFailure(s, ep, m.Err)
		}
		if result.Report == nil || !result.Report.Ready || result.Report.Leader == "" {
			return m
		}

		_ = s.At(s.CLI.Context, ep, func(ctx context.Context, cl *clientv3.Client) error {
			levels, err := conclavepb.NewUpgradeClient(cl.ActiveConnection()).Status(ctx, &conclavepb.UpgradeStatusRequest{})
			m.Levels = levels
			if err != nil {
				m.NoLevels = err.Error()
			}
			return err
		})
		return m
	})
}

// reportFailure returns failure if a member that serves clients should have sent a report,
// and "" for etcd, which closes the connection for reports, so it asks
// again over an ordinary one.
func reportFailure(s *session.Session, endpoint, failure string) string {
	err := s.At(s.CLI.Context, endpoint, func(ctx context.Context, cl *clientv3.Client) error {
		_, err := conclavepb.NewDebugClient(cl.ActiveConnection()).Raft(ctx, &conclavepb.RaftReportRequest{})
		return err
	})
	if grpcstatus.Code(err) == codes.Unimplemented {
		return ""
	}
	return failure
}

// trimDialError removes grpc's wrapping from a dial error.
func trimDialError(text string) string {
	if _, rest, found := strings.Cut(text, "Error while dialing: "); found {
		return strings.TrimSuffix(rest, `"`)
	}
	return text
}

// otherEndpoints returns a client URL and the entry of each listed member that is not in known.
// reports are those of the endpoints that were already queried.
func otherEndpoints(s *session.Session, reports []doctor.Member, known map[string]bool) (urls []string, listed []*etcdserverpb.Member) {
	cl, err := s.Connect()
	if err != nil {
		return nil, nil
	}
	defer cl.Close() //nolint:errcheck // no further requests

	ctx, cancel := s.Timeout()
	defer cancel()
	list, err := cl.MemberList(ctx, clientv3.WithSerializable())
	if err != nil {
		return nil, nil // the endpoints' reports already have the error
	}

	queried := func(url string) bool {
		_, address, _ := strings.Cut(url, "://")
		return slices.ContainsFunc(reports, func(m doctor.Member) bool {
			reachedOtherMember := m.Raft != nil && config.OnlyLocal([]string{url}) // a loopback URL reaches the member on this host, not the listed one
			return (m.At == url || m.At == address) && !reachedOtherMember
		})
	}

	for _, m := range list.Members {
		if !known[fmt.Sprintf("%x", m.ID)] && len(m.ClientURLs) > 0 && !slices.ContainsFunc(m.ClientURLs, queried) {
			urls = append(urls, m.ClientURLs[0])
			listed = append(listed, m)
		}
	}
	return urls, listed
}
