package member

import (
	"context"
	"errors"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/member/lease"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// leaseHost is the Member as its lease.Lessor sees it.
type leaseHost struct{ m *Member }

// Term returns 0 until this member has applied the first entry of its own term, and so all entries of earlier
// terms. It also returns 0 while this cluster follows another one, because leases then expire at the source.
func (h leaseHost) Term() (term uint64, changed <-chan struct{}) {
	lead, changed := h.m.node.Leadership()
	if lead.Leader != h.m.cfg.ID || h.m.Following() != nil || h.m.proposer.OpenedTerm() < lead.Term {
		return 0, changed
	}
	return lead.Term, changed
}

func (h leaseHost) ConfirmTerm(ctx context.Context, term uint64) bool {
	ctx, cancel := h.m.withTimeout(ctx)
	defer cancel()
	if h.m.node.ReadIndex(ctx) != nil {
		return false
	}
	lead, _ := h.m.node.Leadership()
	return lead.Leader == h.m.cfg.ID && lead.Term == term
}

func (h leaseHost) ConfirmMajority(ctx context.Context, term uint64) bool {
	return h.m.node.ConfirmTerm(ctx, term) == nil
}

func (h leaseHost) Keys() *kv.View { return h.m.View().KV }

func (h leaseHost) Frozen() bool { return h.m.View().Alarms.StopWrites() }

func (h leaseHost) ReplicateClock(ctx context.Context, term uint64, clock int64, renewed []int64) error {
	return h.m.proposeInternal(ctx, fsm.KindLeaseClock, &conclavepb.LeaseClock{Term: term, Clock: clock, Renewed: renewed})
}

func (h leaseHost) ReplicateExpiry(ctx context.Context, term uint64, ids []int64) error {
	err := h.m.proposeInternal(ctx, fsm.KindLeaseExpire, &conclavepb.LeaseExpire{Term: term, Ids: ids})
	switch {
	case errors.Is(err, fsm.ErrDeposed):
		return nil
	case errors.Is(err, fsm.ErrCorruptCluster):
		return lease.ErrFrozen
	}
	return err
}
