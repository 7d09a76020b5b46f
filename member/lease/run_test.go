package lease

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-kv/conclave/kv"
)

// testHost leads term 1 alone, and records which leases expired.
type testHost struct {
	confirm func() bool
	expire  func(ids []int64) error
}

func (h testHost) Term() (uint64, <-chan struct{})          { return 1, nil }
func (h testHost) ConfirmTerm(context.Context, uint64) bool { return h.confirm == nil || h.confirm() }
func (h testHost) ConfirmMajority(ctx context.Context, term uint64) bool {
	return h.ConfirmTerm(ctx, term)
}
func (h testHost) Keys() *kv.View                                               { return nil }
func (h testHost) Frozen() bool                                                 { return false }
func (h testHost) ReplicateClock(context.Context, uint64, int64, []int64) error { return nil }
func (h testHost) ReplicateExpiry(_ context.Context, _ uint64, ids []int64) error {
	return h.expire(ids)
}

// A confirmation that was requested before the process stalled is not valid after the stall.
func TestLessor_confirmedBeforeAGap(t *testing.T) {
	l := newTestLessor(0, kv.Lease{ID: 1, TTL: 10, Deadline: 10_000})
	l.host = testHost{confirm: func() bool {
		l.time += time.Hour
		l.tick()
		return true
	}}
	l.confirmTerm(t.Context(), 1)
	if l.canRenew() {
		t.Error("renewals are granted after a stall of an hour, in which others may have led")
	}

	l.host = testHost{}
	if l.confirmTerm(t.Context(), 1); !l.canRenew() {
		t.Error("no renewals are granted after the next confirmation")
	}
}

// A lease may be revoked while its expiry is about to be replicated, and then granted again with the same ID.
// That is a new lease, and it does not expire.
func TestLessor_grantedAgainWhileItExpires(t *testing.T) {
	l := newTestLessor(0, kv.Lease{ID: 7, TTL: 5, Deadline: 5000}, kv.Lease{ID: 8, TTL: 5, Deadline: 5000})
	l.advance(5 * time.Second)
	term, ids := l.nextExpired(10)
	if len(ids) != 2 {
		t.Fatalf("%v have expired, want two leases", ids)
	}

	l.Apply([]kv.LeaseChange{
		{Lease: kv.Lease{ID: 7}, Gone: true},
		{Lease: kv.Lease{ID: 7, TTL: 600, Deadline: 605_000}, Granted: true},
	})

	var expired []int64
	l.host = testHost{expire: func(ids []int64) error {
		expired = append(expired, ids...)
		return nil
	}}
	if !l.expireAll(t.Context(), term, ids) || !slices.Equal(expired, []int64{8}) {
		t.Errorf("%v expired, want only 8: 7 has 600 s to live", expired)
	}
}

// A failed request to expire a lease is retried, because it may have taken effect. If an alarm forbids it, the
// lease can be renewed again.
func TestLessor_expiryFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTestLessor(0, kv.Lease{ID: 1, TTL: 2, Deadline: 2000})
		l.advance(2 * time.Second)
		term, ids := l.nextExpired(10)
		outcomes := []error{context.DeadlineExceeded, ErrFrozen}
		l.host = testHost{expire: func([]int64) error {
			err := outcomes[0]
			outcomes = outcomes[1:]
			return err
		}}

		if !l.expireAll(t.Context(), term, ids) || len(outcomes) != 0 {
			t.Errorf("%d expected requests were not made", len(outcomes))
		}
		if _, stillExpired := l.nextExpired(10); !slices.Equal(stillExpired, ids) {
			t.Errorf("%v are due to expire after the alarm, want %v", stillExpired, ids)
		}
	})
}
