package diagnosis

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// queryStatus returns the status of the cluster. It fails only if the flags are invalid.
func queryStatus(ctx context.Context, s *connections) (*conclavepb.ClusterStatus, error) {
	if _, err := s.Config(s.Endpoints); err != nil {
		return nil, err
	}

	status := bestStatus(ctx, s, s.Endpoints, "")
	if status.GetHealth() != doctor.Unavailable {
		return status, nil
	}

	// The endpoints may be cut off from a majority that still works.
	var otherEndpoints []string
	for _, m := range status.GetMembers() {
		if m.GetError() != "" && len(m.GetClientUrls()) > 0 && !slices.Contains(s.Endpoints, m.GetClientUrls()[0]) {
			otherEndpoints = append(otherEndpoints, m.GetClientUrls()[0])
		}
	}
	if majorityStatus := bestStatus(ctx, s, otherEndpoints, status.GetClusterId()); acceptsWrites(majorityStatus) {
		return majorityStatus, nil
	}
	return status, nil
}

// acceptsWrites reports whether a status is that of a cluster that accepts writes.
func acceptsWrites(status *conclavepb.ClusterStatus) bool {
	return status.GetLeaderId() != "" && status.GetHealth() != doctor.Unavailable
}

// slowEndpointGrace is how long bestStatus waits for endpoints that a good status already covers.
const slowEndpointGrace = 300 * time.Millisecond

// bestStatus queries the endpoints concurrently. It returns the first status of a cluster that
// accepts writes, or else any status. With a clusterID, it ignores other clusters. Without one, it reports them.
func bestStatus(ctx context.Context, s *connections, endpoints []string, clusterID string) *conclavepb.ClusterStatus {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	type result struct {
		status            *conclavepb.ClusterStatus
		failure, endpoint string
	}
	results := make(chan result, len(endpoints))
	for _, endpoint := range endpoints {
		go func() {
			status, err := statusAt(ctx, s, endpoint)
			if isRefusal(err) {
				s.refusals.Add(1)
			}
			if err != nil {
				results <- result{failure: endpointFailure(s.Session, endpoint, err), endpoint: endpoint}
				return
			}
			results <- result{status: status, endpoint: endpoint}
		}()
	}

	var best result
	var failures []string
	var graceExpired <-chan time.Time
	for pending := slices.Clone(endpoints); len(pending) > 0; {
		var r result
		select {
		case r = <-results:
		case <-graceExpired:
			return best.status
		}

		switch {
		case r.status == nil:
			failures = append(failures, r.failure)
		case clusterID != "" && r.status.GetClusterId() != clusterID: // ignore other clusters
		case conclavepb.OtherCluster(r.status, best.status), areClones(r.status, best.status):
			status := doctor.Unobserved(best.endpoint + " and " + r.endpoint + " belong to different clusters, so clients get different data from them: list the members of only one cluster")
			status.Headline = "Unknown: the endpoints belong to different clusters"
			return status
		case acceptsWrites(best.status): // keep the first status that accepts writes
		case acceptsWrites(r.status), best.status.GetHealth() != doctor.Unavailable, len(best.status.GetMembers()) == 0:
			best = r
		}

		// Once a good status lists all pending endpoints as members, wait only briefly for them.
		i := slices.Index(pending, r.endpoint)
		if pending = slices.Delete(pending, i, i+1); graceExpired == nil && acceptsWrites(best.status) && covers(best.status, pending) {
			graceExpired = time.After(slowEndpointGrace)
		}
	}

	if best.status == nil {
		slices.Sort(failures)
		return doctor.Unobserved(failures...)
	}
	return best.status
}

// covers reports whether each endpoint is a client URL of a member. Any other one may belong to another cluster.
func covers(status *conclavepb.ClusterStatus, endpoints []string) bool {
	listed := map[string]bool{}
	for _, m := range status.GetMembers() {
		for _, u := range m.GetClientUrls() {
			_, address, _ := strings.Cut(u, "://")
			listed[u] = true
			listed[address] = true
		}
	}
	return !slices.ContainsFunc(endpoints, func(e string) bool { return !listed[e] })
}

// areClones reports whether two clusters accept writes, and have no peer address in common. A clone has the IDs of its original.
func areClones(a, b *conclavepb.ClusterStatus) bool {
	if !acceptsWrites(a) || !acceptsWrites(b) || len(a.GetMembers()) == 0 || len(b.GetMembers()) == 0 {
		return false
	}
	return !slices.ContainsFunc(a.GetMembers(), func(m *conclavepb.MemberStatus) bool {
		return slices.ContainsFunc(b.GetMembers(), func(o *conclavepb.MemberStatus) bool { return slices.Equal(m.GetPeerUrls(), o.GetPeerUrls()) })
	})
}

// statusAt returns the status as the member at endpoint sees it.
func statusAt(ctx context.Context, s *connections, endpoint string) (*conclavepb.ClusterStatus, error) {
	var overview *conclavepb.OverviewResponse
	err := s.call(ctx, endpoint, func(ctx context.Context, cl *clientv3.Client) (err error) {
		overview, err = conclavepb.NewOverviewClient(cl.ActiveConnection()).Show(ctx, &conclavepb.OverviewRequest{})
		if overview.GetStatus().GetLeaderId() != "" {
			s.overview.Store(overview)
		}
		if acceptsWrites(overview.GetStatus()) {
			if caller, _ := conclavepb.NewAccessClient(cl.ActiveConnection()).Check(ctx, &conclavepb.AccessCheckRequest{}); caller.GetUser() != "" {
				s.user.Store(caller.GetUser())
			}
			s.lookUpCertificate(ctx, cl, overview.GetStatus())
			addOldClients(ctx, cl, overview.GetStatus())
			addOverdueCertificates(ctx, cl, overview.GetStatus())
		}
		return err
	})

	switch {
	case err == nil:
		return overview.GetStatus(), nil
	case grpcstatus.Code(err) == codes.Unimplemented:
		return etcdStatus(ctx, s, endpoint)
	case isLoginFailure(err) && client.IsUnavailable(err):
		if isLeaderless(ctx, s, endpoint) {
			return leaderlessStatus(ctx, s, endpoint), nil
		}
	case client.IsUnavailable(err) && ctx.Err() == nil:
		if report := raftReport(s.Session, endpoint).Report; len(report.GetMembership().GetServers()) > 0 {
			return reportedStatus(report), nil
		}
	}
	return nil, err
}

// leaderlessStatus returns the status of a member that cannot log a user in. A client certificate
// works without a leader.
func leaderlessStatus(ctx context.Context, s *connections, endpoint string) *conclavepb.ClusterStatus {
	const reason = " has no leader, and logging in needs one"
	if s.TLS.Cert == "" {
		return doctor.Leaderless(endpoint + reason + ": to see the members, pass --cert and --key instead of --user")
	}

	withoutLogin := s.Options
	withoutLogin.Auth = nil
	var overview *conclavepb.OverviewResponse
	err := withoutLogin.At(ctx, endpoint, func(ctx context.Context, cl *clientv3.Client) (err error) {
		overview, err = conclavepb.NewOverviewClient(cl.ActiveConnection()).Show(ctx, &conclavepb.OverviewRequest{})
		return err
	})
	if err != nil || overview.GetStatus() == nil {
		return doctor.Leaderless(endpoint + reason)
	}
	return overview.GetStatus()
}

// isLoginFailure reports whether err occurred before the first request, when a client logs in.
func isLoginFailure(err error) bool {
	_, ok := errors.AsType[*client.ConnectError](err)
	return ok
}

// isLeaderless reports whether the member at endpoint has no leader. A member says so before it
// checks a caller's credentials.
func isLeaderless(ctx context.Context, s *connections, endpoint string) bool {
	anonymous := s.Options
	anonymous.Auth = nil
	err := anonymous.At(ctx, endpoint, func(ctx context.Context, cl *clientv3.Client) error {
		_, err := pb.NewMaintenanceClient(cl.ActiveConnection()).Status(clientv3.WithRequireLeader(ctx), &pb.StatusRequest{})
		return err
	})
	return errors.Is(rpctypes.Error(err), rpctypes.ErrNoLeader)
}

// reportedStatus returns the status according to one raft report, which is all that a member
// provides before it is ready.
func reportedStatus(r *conclavepb.RaftReport) *conclavepb.ClusterStatus {
	overview := &conclavepb.OverviewResponse{}
	for _, server := range r.GetMembership().GetServers() {
		m := &conclavepb.OverviewMember{Id: server.GetId(), Name: server.GetName()}
		if m.GetId() == r.GetMemberId() {
			m.Raft = r
		} else {
			m.Error = r.GetName() + " cannot query it yet"
		}
		overview.Members = append(overview.Members, m)
	}
	return doctor.Summarize(doctor.Observation{Overview: overview, Now: time.Now()})
}

// isDenied reports whether a member responded, but not to this user.
func isDenied(err error) bool {
	err = rpctypes.Error(err)
	return errors.Is(err, rpctypes.ErrPermissionDenied) || errors.Is(err, rpctypes.ErrUserEmpty)
}

// endpointFailure is statusFailure with the name of the endpoint.
func endpointFailure(s *session.Session, endpoint string, err error) string {
	if repair := repairProgress(s, endpoint, err); repair != "" {
		return endpoint + ": " + repair
	}
	if u, ok := errors.AsType[*client.UnreachableError](err); ok && u.Disconnected && u.Unwrap() == nil {
		return statusFailure(err) // it begins with the address
	}
	return endpoint + ": " + statusFailure(err)
}

// statusFailure explains why an endpoint provided no status.
func statusFailure(err error) string {
	switch {
	case errors.Is(rpctypes.Error(err), rpctypes.ErrUserEmpty):
		return "hidden, because authentication is enabled: pass --user, or use the certificate of an existing user"
	case isDenied(err):
		return "hidden from this user: permission denied"
	}
	text, _ := describeFailure(err)
	if status, ok := grpcstatus.FromError(err); ok && text == err.Error() {
		text = status.Message()
	}
	if u, ok := errors.AsType[*client.UnreachableError](err); ok && u.Hint == client.NoLeaderHint { // it refers to this command
		text = u.Failure()
	}
	return trimDialError(text)
}
