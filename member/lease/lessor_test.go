package lease

import (
	"context"
	"errors"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-kv/conclave/kv"
)

// testLessor is a lessor with a clock of its own, which leads term 1.
type testLessor struct {
	*Lessor
	time time.Duration
}

func newTestLessor(clock int64, leases ...kv.Lease) *testLessor {
	l := &testLessor{Lessor: New(nil)}
	l.elapsed = func() time.Duration { return l.time }
	l.term = 1
	l.confirmed = true
	l.clock = clock
	l.leases = map[int64]*trackedLease{}
	l.waiting = map[int64]chan struct{}{}
	for _, e := range leases {
		l.Apply([]kv.LeaseChange{{Lease: e}})
	}
	l.confirm(1, l.gaps.Load())
	return l
}

// renew asks for a renewal once, as TryRenew does.
func (l *testLessor) renew(id int64) (ttl int64, news, all <-chan struct{}, err error) {
	return l.renewSince(id, math.MaxInt64)
}

// advance advances the clock as in a process that runs without gaps.
func (l *testLessor) advance(d time.Duration) {
	for ; d > 0; d -= tickInterval {
		l.time += min(d, tickInterval)
		l.tick()
	}
}

func TestLessor_expiresLeasesOnTime(t *testing.T) {
	l := newTestLessor(5000, kv.Lease{ID: 1, TTL: 3, Deadline: 8000}, kv.Lease{ID: 2, TTL: 60, Deadline: 65000})
	l.advance(2900 * time.Millisecond)
	if _, ids := l.nextExpired(10); len(ids) != 0 {
		t.Errorf("%v ended early", ids)
	}

	l.advance(100 * time.Millisecond)
	if _, ids := l.nextExpired(10); len(ids) != 1 || ids[0] != 1 {
		t.Errorf("%v expired, want 1", ids)
	}
	if left, _, err := l.Remaining(1); left != -1 || err != nil {
		t.Errorf("an expiring lease has %d s, %v", left, err)
	}
	if left, ttl, err := l.Remaining(2); left != 57 || ttl != 60 || err != nil {
		t.Errorf("the other has %d of %d s, %v", left, ttl, err)
	}
}

// If a later leader would not know of a renewal, the renewal waits for the log.
func TestLessor_renewalWithinSlack(t *testing.T) {
	l := newTestLessor(0, kv.Lease{ID: 1, TTL: 10, Deadline: 10000})
	l.advance(1500 * time.Millisecond)
	if ttl, _, _, err := l.renew(1); ttl != 10 || err != nil {
		t.Errorf("a renewal within the slack: %d, %v", ttl, err)
	}

	l.advance(time.Second)
	_, leaseChanged, _, err := l.renew(1)
	if leaseChanged == nil || err != nil {
		t.Fatalf("a renewal beyond the slack was answered: %v", err)
	}

	term, clock, ids, _ := l.nextRenewals(10)
	if term != 1 || clock != 2500 || len(ids) != 1 {
		t.Fatalf("to be replicated in term %d at %d: %v", term, clock, ids)
	}

	l.Apply([]kv.LeaseChange{{Lease: kv.Lease{ID: 1, TTL: 10, Deadline: clock + 10000}}})
	<-leaseChanged
	if ttl, _, _, err := l.renew(1); ttl != 10 || err != nil {
		t.Errorf("after it was committed: %d, %v", ttl, err)
	}
}

// After a stall, a process neither expires nor renews a lease until its leadership is confirmed.
func TestLessor_gap(t *testing.T) {
	l := newTestLessor(0, kv.Lease{ID: 1, TTL: 3, Deadline: 3000})
	l.advance(time.Second)
	l.time += time.Hour

	if _, ids := l.nextExpired(10); len(ids) != 0 {
		t.Errorf("%v expired during a stall", ids)
	}
	if _, _, lessorChanged, _ := l.renew(1); lessorChanged == nil {
		t.Error("a renewal was answered after a gap")
	}
	if busy, confirmed := l.tick(); !busy || confirmed {
		t.Errorf("busy %v, confirmed %v", busy, confirmed)
	}

	l.confirm(1, l.gaps.Load())
	if left, _, err := l.Remaining(1); left != 1 || err != nil {
		t.Errorf("after the gap the lease has %d s, %v", left, err)
	}
	if ttl, _, _, err := l.renew(1); ttl != 3 || err != nil {
		t.Errorf("renewed: %d, %v", ttl, err)
	}
}

// A lease that is being expired is not renewed. The renewal waits for the outcome.
func TestLessor_renewalDuringExpiry(t *testing.T) {
	l := newTestLessor(0, kv.Lease{ID: 1, TTL: 2, Deadline: 2000}, kv.Lease{ID: 2, TTL: 2, Deadline: 2000})
	l.advance(2 * time.Second)
	if _, ids := l.nextExpired(10); len(ids) != 2 {
		t.Fatalf("%v expired", ids)
	}

	_, leaseChanged, _, _ := l.renew(1)
	_, _, lessorChanged, _ := l.renew(2)
	l.Apply([]kv.LeaseChange{{Lease: kv.Lease{ID: 1}, Gone: true}})
	<-leaseChanged
	if _, _, _, err := l.renew(1); !errors.Is(err, kv.ErrLeaseNotFound) {
		t.Errorf("after its expiry: %v", err)
	}

	l.cancelExpiry(1, []int64{2})
	<-lessorChanged
	l.EndTerm()
	if _, _, _, err := l.renew(2); !errors.Is(err, ErrNotLessor) {
		t.Errorf("after leadership: %v", err)
	}
}

// If the replicated clock lags, a later leader would expire a new lease too early. The response to the grant
// then waits for another entry.
func TestLessor_grantBeyondSlack(t *testing.T) {
	l := newTestLessor(0, kv.Lease{ID: 1, TTL: 60, Deadline: 60_000})
	l.advance(3 * time.Second) // without an entry of the clock
	l.Apply([]kv.LeaseChange{
		{Lease: kv.Lease{ID: 2, TTL: 10, Deadline: 1500 + 10_000}, Granted: true},
		{Lease: kv.Lease{ID: 3, TTL: 10, Deadline: 10_000}, Granted: true},
	})
	if left, _, _, err := l.grantCovered(2); left != 10 || err != nil {
		t.Errorf("a grant within the slack: %d, %v", left, err)
	}

	_, leaseChanged, _, err := l.grantCovered(3)
	if leaseChanged == nil || err != nil {
		t.Fatalf("a grant beyond the slack was answered: %v", err)
	}

	_, clock, ids, _ := l.nextRenewals(10)
	if len(ids) != 1 || ids[0] != 3 {
		t.Fatalf("to be replicated: %v", ids)
	}

	l.advance(4 * time.Second) // the entry takes long
	l.Apply([]kv.LeaseChange{{Lease: kv.Lease{ID: 3, TTL: 10, Deadline: clock + 10_000}}})
	<-leaseChanged
	if left, _, _, err := l.grantCovered(3); left != 6 || err != nil {
		t.Errorf("after it was committed: %d, %v, want the 6 s that are left", left, err)
	}

	if _, _, _, err := l.grantCovered(4); !errors.Is(err, kv.ErrLeaseNotFound) {
		t.Errorf("a nonexistent lease: %v", err)
	}
}

// If each entry takes longer than the slack, a renewal is answered with the rest of the TTL, and
// does not wait forever.
func TestLessor_renewalOnSlowDisk(t *testing.T) {
	l := newTestLessor(0, kv.Lease{ID: 1, TTL: 10, Deadline: 10_000})
	l.advance(3 * time.Second)
	requestedAt := l.Lessor.Clock()
	if _, leaseChanged, _, err := l.renewSince(1, requestedAt); leaseChanged == nil || err != nil {
		t.Fatalf("a renewal beyond the slack was answered: %v", err)
	}

	_, clock, _, _ := l.nextRenewals(10)
	l.advance(5 * time.Second)
	l.Apply([]kv.LeaseChange{{Lease: kv.Lease{ID: 1, TTL: 10, Deadline: clock + 10_000}}})
	if ttl, _, _, err := l.renewSince(1, requestedAt); ttl != 7 || err != nil {
		t.Errorf("renewed for %d s, %v, want 7: the TTL and the slack without the 5 s that it took", ttl, err)
	}
	// A renewal that came later has an entry of its own.
	l.advance(time.Second)
	if _, leaseChanged, _, err := l.renewSince(1, l.Lessor.Clock()); leaseChanged == nil || err != nil {
		t.Errorf("the next renewal was answered without an entry: %v", err)
	}
}

// A new leader replicates all renewals of one call in one entry, once its leadership is confirmed.
func TestLessor_renewalsOfOneCallTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 1000
		var leases []kv.Lease
		var ids []int64
		for id := range int64(n) {
			leases = append(leases, kv.Lease{ID: id, TTL: 10, Deadline: 10_000})
			ids = append(ids, id)
		}

		l := newTestLessor(0, leases...)
		l.advance(3 * time.Second)
		l.time += maxStep // a gap, as at the beginning of a term
		l.tick()

		results := make(chan []int64, 1)
		go func() { results <- l.AwaitRenewals(t.Context(), append(ids, n)) }()
		synctest.Wait()
		if _, _, pending, _ := l.nextRenewals(n); len(pending) != 0 {
			t.Fatalf("%d renewals are to be replicated by a leader that is not confirmed", len(pending))
		}

		l.confirm(1, l.gaps.Load())
		synctest.Wait()
		_, clock, pending, _ := l.nextRenewals(n)
		if len(pending) != n {
			t.Fatalf("%d of %d renewals are to be replicated", len(pending), n)
		}

		var changes []kv.LeaseChange
		for _, e := range leases {
			e.Deadline = clock + 10_000
			changes = append(changes, kv.LeaseChange{Lease: e})
		}
		l.Apply(changes)
		want := append(slices.Repeat([]int64{10}, n), 0)
		if ttls := <-results; !slices.Equal(ttls, want) {
			t.Errorf("got %v, want 10 s each, and 0 for the nonexistent lease", ttls)
		}
	})
}

// When this member's term or the call's timeout ends, the renewals that still wait stay
// Unanswered. The others keep their responses.
func TestLessor_renewalsThatAreLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, termEnds := range []bool{true, false} {
			l := newTestLessor(0, kv.Lease{ID: 1, TTL: 10, Deadline: 10_000})
			l.advance(3 * time.Second)
			l.Apply([]kv.LeaseChange{{Lease: kv.Lease{ID: 2, TTL: 10, Deadline: 13_000}, Granted: true}})

			ctx, cancel := context.WithCancel(t.Context())
			results := make(chan []int64, 1)
			go func() { results <- l.AwaitRenewals(ctx, []int64{1, 2}) }()
			synctest.Wait()

			if termEnds {
				l.EndTerm()
			} else {
				cancel()
			}
			if ttls := <-results; !slices.Equal(ttls, []int64{Unanswered, 10}) {
				t.Errorf("term ended: %v; answered %v", termEnds, ttls)
			}
			cancel()
		}
	})
}

// A lease does not expire while a renewal that was requested in time is being replicated.
func TestLessor_renewalInFlightAtExpiry(t *testing.T) {
	l := newTestLessor(0, kv.Lease{ID: 1, TTL: 3, Deadline: 3000})
	l.advance(2500 * time.Millisecond)
	if _, leaseChanged, _, err := l.renew(1); leaseChanged == nil || err != nil { // half a second before the expiry
		t.Fatalf("answered at once, %v", err)
	}

	_, clock, ids, _ := l.nextRenewals(10)
	if len(ids) != 1 {
		t.Fatalf("to be replicated: %v", ids)
	}

	l.advance(time.Second) // the time that replicating it takes
	if _, ids := l.nextExpired(10); len(ids) != 0 {
		t.Errorf("%v expires while its renewal is being replicated", ids)
	}

	l.Apply([]kv.LeaseChange{{Lease: kv.Lease{ID: 1, TTL: 3, Deadline: clock + 3000}}})
	if ttl, _, _, err := l.renew(1); ttl <= 0 || err != nil {
		t.Errorf("after it was committed: %d, %v", ttl, err)
	}

	l.advance(4 * time.Second)
	if _, ids := l.nextExpired(10); len(ids) != 1 {
		t.Errorf("%v expired, want 1", ids)
	}
}
