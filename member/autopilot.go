package member

import (
	"context"
	"errors"
	"fmt"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member/autopilot"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

var (
	// ErrNoAutopilot: the request needs a member with Config.Autopilot.
	ErrNoAutopilot = errors.New("the member runs without --autopilot")
	// ErrBadSize: the target size is out of range.
	ErrBadSize = fmt.Errorf("the cluster size must be between 1 and %d", autopilot.MaxSize)
)

// Resize sets the number of voters that autopilot keeps. Errors: ErrNoAutopilot, ErrBadSize,
// those of Confirm and of a proposal.
func (m *Member) Resize(ctx context.Context, r *conclavepb.ResizeRequest) (*conclavepb.ResizeResponse, error) {
	if err := m.Confirm(ctx, conclavepb.Membership_Resize_FullMethodName, r); err != nil {
		return nil, err
	}

	previous := m.View().Members.Size()
	switch size := int(r.GetSize()); {
	case m.cfg.Autopilot == nil:
		return nil, ErrNoAutopilot
	case size < 1 || size > max(autopilot.MaxSize, previous):
		return nil, ErrBadSize
	}

	if err := m.proposeSize(ctx, &conclavepb.ClusterSize{Size: r.GetSize()}); err != nil {
		return nil, err
	}
	m.cfg.Log.Info().Uint32("size", r.GetSize()).Int("previous", previous).Msg("changed the target size of the cluster")
	return &conclavepb.ResizeResponse{Size: r.GetSize(), Previous: uint32(previous)}, nil
}

func (m *Member) proposeSize(ctx context.Context, size *conclavepb.ClusterSize) error {
	return m.proposeInternal(ctx, fsm.KindClusterSize, size)
}

func (m *Member) proposeRejoin(ctx context.Context, r *conclavepb.Rejoin) error {
	return m.proposeInternal(ctx, fsm.KindRejoin, r)
}

// JoinRefusal returns why autopilot will not add a host unless an operator acts, or "" if it may.
func (m *Member) JoinRefusal(h autopilot.Host) string { return m.members.Refusal(h) }

// RequestJoin tells autopilot that a host asks to join. The caller has verified its identity.
func (m *Member) RequestJoin(h autopilot.Host) { m.members.Request(h) }

// Alive reports whether any member is known to be connected to the one with an ID. It may ask the others.
func (m *Member) Alive(ctx context.Context, id uint64) bool { return m.members.Alive(ctx, id) }

// reconcile runs the membership's Reconciler once its actions can be audited.
func (m *Member) reconcile() {
	m.awaitAuditLog()
	m.members.Reconcile(m.ctx)
}

// awaitAuditLog waits until automatic actions can be audited, or the member stops.
func (m *Member) awaitAuditLog() {
	if m.cfg.Ready != nil {
		select {
		case <-m.cfg.Ready:
		case <-m.ctx.Done():
		}
	}
}

// AutopilotReport describes this member's autopilot. It is nil without Config.Autopilot.
func (m *Member) AutopilotReport() *conclavepb.AutopilotReport {
	r := m.members.AutopilotReport()
	if admission := m.View().Ledger.Trust().GetAdmission(); r != nil && admission != nil {
		r.NoSecret = len(admission.GetCa()) == 0
	}
	return r
}
