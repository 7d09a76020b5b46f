package member

import (
	"cmp"
	"context"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/base/version"
	"github.com/conclave-kv/conclave/member/membership"
)

// Status describes this member. It calls no other member.
func (m *Member) Status(context.Context) (*pb.StatusResponse, error) {
	view := m.View()
	total, inUse, err := m.machine.Size()
	if err != nil {
		return nil, err
	}

	lead, _ := m.node.Leadership()
	self, _ := view.Members.Get(m.cfg.ID)
	resp := &pb.StatusResponse{
		Header:           m.Header(view.KV.Rev()),
		Version:          version.EtcdServer,
		DbSize:           total,
		DbSizeInUse:      inUse,
		Leader:           lead.Leader,
		RaftIndex:        m.node.CommitIndex(),
		RaftTerm:         lead.Term,
		RaftAppliedIndex: view.Applied,
		IsLearner:        self.Learner,
		StorageVersion:   version.Storage,
		DbSizeQuota:      m.quota(),
		DowngradeInfo:    &pb.DowngradeInfo{Enabled: view.Downgrade.Enabled, TargetVersion: view.Downgrade.Target},
	}

	if lead.Leader == 0 {
		resp.Errors = append(resp.Errors, "etcdserver: no leader")
	}
	for _, a := range view.Alarms.All() {
		resp.Errors = append(resp.Errors, fmt.Sprintf("memberID:%d alarm:%s ", a.Member, a.Type))
	}
	return resp, nil
}

// MemberList lists the members sorted by id. The read is linearizable if the caller asks for it.
func (m *Member) MemberList(ctx context.Context, linearizable bool) (*pb.MemberListResponse, error) {
	if linearizable {
		if err := m.linearize(ctx); err != nil {
			return nil, err
		}
	}
	return &pb.MemberListResponse{Header: m.Header(0), Members: membership.List(m.View().Members)}, nil
}

// ClusterVersion returns the cluster version, or "not_decided".
func (m *Member) ClusterVersion() string { return cmp.Or(m.View().ClusterVersion, "not_decided") }
