package member

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member/membership"
	"github.com/conclave-kv/conclave/member/proposal"
	"github.com/conclave-kv/conclave/raftstore"
)

// MemberAdd adds a member under a new id, as a voter or as a learner. It returns before the
// new member runs.
func (m *Member) MemberAdd(ctx context.Context, r *pb.MemberAddRequest) (*pb.MemberAddResponse, error) {
	return m.members.Add(ctx, r)
}

// MemberPromote gives a learner that has caught up its vote.
func (m *Member) MemberPromote(ctx context.Context, r *pb.MemberPromoteRequest) (*pb.MemberPromoteResponse, error) {
	return m.members.Promote(ctx, r)
}

// MemberUpdate changes the peer URLs of a member.
func (m *Member) MemberUpdate(ctx context.Context, r *pb.MemberUpdateRequest) (*pb.MemberUpdateResponse, error) {
	return m.members.Update(ctx, r)
}

// MemberRemove removes a member forever.
func (m *Member) MemberRemove(ctx context.Context, r *pb.MemberRemoveRequest) (*pb.MemberRemoveResponse, error) {
	return m.members.Remove(ctx, r)
}

// Readmit lets the host of a member whose data was lost join again. See
// membership.Manager.Readmit.
func (m *Member) Readmit(ctx context.Context, r *conclavepb.ReadmitRequest) (*conclavepb.ReadmitResponse, error) {
	return m.members.Readmit(ctx, r)
}

// MoveLeader transfers leadership from this member to a voter, and returns when another member
// leads. Errors: ErrNotLeader, ErrBadTransferee, ErrTransferTimeout.
func (m *Member) MoveLeader(ctx context.Context, to uint64) error {
	return m.members.MoveLeader(ctx, to)
}

// Relocate changes the peer URLs of this member. It is the member's own request, and so needs no permission.
func (m *Member) Relocate(ctx context.Context, peerURLs []string) error {
	_, err := m.MemberUpdate(auth.AsMember(ctx), &pb.MemberUpdateRequest{ID: m.cfg.ID, PeerURLs: peerURLs})
	return err
}

// IsLearner reports whether this member is a learner. A learner has no vote and serves fewer
// requests.
func (m *Member) IsLearner() bool {
	self, _ := m.View().Members.Get(m.cfg.ID)
	return self.Learner
}

func newMembershipManager(m *Member) *membership.Manager {
	return membership.New(membership.Config{
		ID: m.cfg.ID, RequestTimeout: m.cfg.RequestTimeout,
		StrictReconfig: m.cfg.StrictReconfig, MaxLearners: m.cfg.MaxLearners, ReplaceDeadAfter: m.cfg.ReplaceDeadAfter,
		HealthInterval: m.cfg.HealthInterval, MemberID: m.cfg.MemberID, SameURL: m.cfg.SameURL, Log: m.cfg.Log,
		ElectionTimeout: m.cfg.ElectionTimeout, Autopilot: m.cfg.Autopilot, Acted: m.cfg.Acted, ProposeSize: m.proposeSize,
		ProposeRejoin: m.proposeRejoin,
		BeginChange:   m.cfg.BeginChange,
	}, membershipHost{m}, m.node)
}

// membershipHost is the Member as its membership.Manager sees it.
type membershipHost struct{ *Member }

func (h membershipHost) Stopped() <-chan struct{} { return h.ctx.Done() }

func (h membershipHost) TimeoutError() error { return h.timeoutError() }

func (h membershipHost) ConnectedSince(member uint64) (since time.Time, connected bool) {
	return h.connectedSince(member)
}

func (m *Member) connectedSince(member uint64) (since time.Time, connected bool) {
	for _, p := range m.mesh.Peers() {
		if p.ID == member {
			return p.Since, p.Inbound || p.Outbound
		}
	}
	return time.Time{}, false
}

func (h membershipHost) AskChange(ctx context.Context, leader uint64, change []byte) ([]byte, error) {
	response, err := h.mesh.Call(ctx, leader, kindChange, change)
	if proposal.NotDelivered(err) {
		return nil, raftstore.ErrNotLeader
	}
	return response, err
}

func (h membershipHost) AskConnected(ctx context.Context, member uint64, request []byte) ([]byte, error) {
	return h.mesh.Call(ctx, member, kindConnected, request)
}

func (h membershipHost) Promoted(err error) {
	if err != nil {
		h.metrics.promotionsFailed.WithLabelValues(promotionReason(err)).Inc()
		return
	}
	h.metrics.promotions.Inc()
}

func (m *Member) handleChange(ctx context.Context, _ uint64, change []byte) ([]byte, error) {
	return m.members.AnswerChange(ctx, change)
}

// handleConnected tells another member whether a third one is connected to this one.
func (m *Member) handleConnected(_ context.Context, _ uint64, request []byte) ([]byte, error) {
	return m.members.AnswerConnected(request)
}
