package diagnosis

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/internal/base/lazy"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// etcdStatus returns the status of a cluster that has only etcd's API, by querying each member at
// its client URL.
func etcdStatus(ctx context.Context, s *connections, endpoint string) (*conclavepb.ClusterStatus, error) {
	list, err := memberList(ctx, s, endpoint, clientv3.WithSerializable())
	if err != nil {
		return nil, err
	}

	o := doctor.Observation{Overview: &conclavepb.OverviewResponse{}, Now: time.Now()}
	membership := &conclavepb.RaftMembership{}
	reports := make([]doctor.Member, len(list.Members))
	errs := make([]error, len(list.Members))
	var wg sync.WaitGroup
	for i, m := range list.Members {
		suffrage := "voter"
		if m.IsLearner {
			suffrage = "learner"
		}
		membership.Servers = append(membership.Servers, &conclavepb.RaftServer{Id: printing.ID(m.ID), Name: m.Name, PeerUrls: m.PeerURLs, Suffrage: suffrage})
		urls := m.ClientURLs
		if m.ID == list.Header.GetMemberId() {
			urls = []string{endpoint}
		}
		wg.Go(func() { reports[i], errs[i] = etcdReport(ctx, s, m, urls) })
	}
	wg.Wait()

	var unreachable []string
	for i, m := range list.Members {
		member := &conclavepb.OverviewMember{
			Id: printing.ID(m.ID), Name: m.Name, Learner: m.IsLearner, ClientUrls: m.ClientURLs, Raft: reports[i].Raft, Figures: reports[i].Figures,
		}
		o.Overview.Members = append(o.Overview.Members, member)
		switch {
		case errs[i] == nil:
			member.Raft.Membership = membership
		case isDenied(errs[i]):
			member.Error = statusFailure(errs[i])
			o.Running = append(o.Running, member.GetId())
		default:
			member.Error = statusFailure(errs[i])
			unreachable = append(unreachable, member.GetId())
		}
	}

	o.Overview.Findings = doctor.Findings(ctx, reports)
	status := doctor.Summarize(o)
	if status.GetHealth() == doctor.Unavailable && len(unreachable) > 0 {
		// A linearizable read proves a quorum, so it is this host that cannot reach the members.
		if _, err := memberList(ctx, s, endpoint); err == nil {
			o.Running = append(o.Running, unreachable...)
			status = doctor.Summarize(o)
		}
	}
	return status, nil
}

func memberList(ctx context.Context, s *connections, endpoint string, opts ...clientv3.OpOption) (list *clientv3.MemberListResponse, err error) {
	err = s.call(ctx, endpoint, func(ctx context.Context, cl *clientv3.Client) error {
		list, err = cl.MemberList(ctx, opts...)
		return err
	})
	return list, err
}

// etcdReport returns the report of a member from the first of its URLs that responds.
func etcdReport(ctx context.Context, s *connections, m *pb.Member, urls []string) (doctor.Member, error) {
	err := errors.New("it has no client URL")
	for _, url := range urls {
		var status *pb.StatusResponse
		err = s.call(ctx, url, func(ctx context.Context, cl *clientv3.Client) (err error) {
			status, err = pb.NewMaintenanceClient(cl.ActiveConnection()).Status(ctx, &pb.StatusRequest{})
			return err
		})

		switch {
		case errors.Is(err, context.DeadlineExceeded):
			err = fmt.Errorf("no response within %s", s.CommandTimeout)
		case err != nil:
		case status.GetHeader().GetMemberId() != m.ID:
			err = errors.New("another member responds at " + url)
		default:
			return translateStatus(m.Name, status), nil
		}
	}
	return doctor.Member{}, err
}

// alarmPattern matches an alarm among the errors of a StatusResponse. Member ID 0 is left out.
var alarmPattern = lazy.Regexp(`(?:memberID:\s*(\d+)\s+)?alarm:\s*(\w+)`)

// translateStatus converts etcd's status of a member to a report.
func translateStatus(name string, status *pb.StatusResponse) doctor.Member {
	h := status.GetHeader()
	r := &conclavepb.RaftReport{
		ClusterId: printing.ID(h.GetClusterId()), MemberId: printing.ID(h.GetMemberId()), Name: name, Ready: true,
		Term: status.GetRaftTerm(), CommitIndex: status.GetRaftIndex(), AppliedIndex: status.GetRaftAppliedIndex(),
	}
	if status.GetLeader() != 0 {
		r.Leader = printing.ID(status.GetLeader())
	}

	for _, text := range status.GetErrors() {
		if match := alarmPattern().FindStringSubmatch(text); match != nil {
			id, _ := strconv.ParseUint(match[1], 10, 64) // 0 if it is left out
			r.Alarms = append(r.Alarms, match[2]+" of member "+printing.ID(id))
			r.Corrupt = r.GetCorrupt() || match[2] == pb.AlarmType_CORRUPT.String() // in etcd, it stops all members
		}
	}

	return doctor.Member{Raft: r, Figures: &conclavepb.MemberFigures{
		Version: status.GetVersion(), Revision: h.GetRevision(),
		Size: status.GetDbSize(), InUse: status.GetDbSizeInUse(), Quota: status.GetDbSizeQuota(),
	}}
}
