package member

import (
	"context"
	"errors"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// The queue of renewals is bounded, and has only one renewal for each lease.
func TestRenewalForwarder_boundedQueue(t *testing.T) {
	f := &renewalForwarder{calls: maxRenewCalls} // all calls are in progress
	for id := range int64(maxQueuedRenewals) {
		if _, err := f.enqueue(renewalKey{leader: 1, id: id}); err != nil {
			t.Fatalf("renewal %d: %v", id, err)
		}
	}

	first := f.queue[0]
	if repeated, err := f.enqueue(renewalKey{leader: 1, id: 0}); repeated != first || err != nil {
		t.Errorf("a second renewal of a lease is %p, %v, want %p", repeated, err, first)
	}
	if _, err := f.enqueue(renewalKey{leader: 1, id: maxQueuedRenewals}); !errors.Is(err, ErrTooManyRequests) {
		t.Errorf("one more: %v", err)
	}

	if batch := f.nextCall(); len(batch) != maxRenewalsPerCall || batch[0] != first {
		t.Fatalf("a call takes %d", len(batch))
	}

	// The call that accepted a renewal may have ended already. So the next renewal is a new one.
	if repeated, err := f.enqueue(renewalKey{leader: 1, id: 0}); repeated == first || err != nil {
		t.Errorf("a renewal joined one that a call has taken: %v", err)
	}
	if _, err := f.enqueue(renewalKey{leader: 2, id: 1}); err != nil {
		t.Errorf("a renewal for another leader: %v", err)
	}

	taken := maxRenewalsPerCall
	for batch := f.nextCall(); len(batch) > 0; batch = f.nextCall() {
		for _, r := range batch {
			if r.leader != batch[0].leader {
				t.Fatal("a call is for two leaders")
			}
		}
		taken += len(batch)
	}
	if want := maxQueuedRenewals + 2; taken != want || len(f.queued) != 0 || f.calls != maxRenewCalls-1 {
		t.Errorf("%d renewals were taken, want %d; %d are left, %d calls", taken, want, len(f.queued), f.calls)
	}
}

// A begun renewal is answered even if its call fails, because the called member does not lead or
// the connection breaks.
func TestRenewalForwarder_waitersContinue(t *testing.T) {
	parallelUnlessShort(t)
	all := startSteadyCluster(t, 3)
	ctx := testContext(t)

	const n, rounds = 100, 6
	ids := make([]int64, n)
	for i := range ids {
		resp, err := all[0].LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 600})
		if err != nil {
			t.Fatal(err)
		}
		ids[i] = resp.ID
	}

	for round := range rounds {
		leader, follower := leaderAndFollower(t, all)
		var third *fixture
		for _, f := range all {
			if f != leader && f != follower {
				third = f
			}
		}

		var waits []func() (*pb.LeaseKeepAliveResponse, error)
		begin := func() {
			for _, id := range ids {
				waits = append(waits, follower.BeginLeaseRenew(ctx, id), leader.BeginLeaseRenew(ctx, id))
			}
		}

		begin()
		if round < rounds-1 {
			moveLeader(t, leader, third)
		} else { // at the end, because a leader hands over only to a member with which it has a session
			follower.closeConns()
		}
		begin()

		for i, wait := range waits {
			if resp, err := wait(); err != nil || resp.TTL != 600 {
				t.Fatalf("round %d, renewal %d: %v, %v", round, i, resp, err)
			}
		}

		// A renewal that is sent to a follower is retried at another member.
		leader, follower = leaderAndFollower(t, all)
		for _, f := range all {
			if f != leader && f != follower {
				b := &renewalWaiter{ctx: ctx, deadline: time.Now().Add(time.Minute), id: ids[round], done: make(chan struct{})}
				if err := follower.renewals.enqueueFor(renewalKey{f.ID(), ids[round]}, b); err != nil {
					t.Fatal(err)
				}
				<-b.done
				if b.ttl != 600 || b.err != nil {
					t.Errorf("sent to member %d: %d, %v", f.ID(), b.ttl, b.err)
				}
			}
		}
	}

	resp, err := all[1].BeginLeaseRenew(ctx, 77)()
	if err != nil || resp.TTL != 0 {
		t.Errorf("a nonexistent lease: %v, %v", resp, err)
	}
}

// A renewal ends with its context, even if it would be sent again.
func TestRenewalForwarder_waiterEnds(t *testing.T) {
	f := newFixtures(t, 3)[0] // alone, without a leader
	f.start(t)
	ctx, cancel := context.WithCancel(t.Context())
	b := f.renewals.start(ctx, 1)
	wait := f.BeginLeaseRenew(ctx, 1)
	cancel()
	if _, err := wait(); err == nil {
		t.Error("a caller that does not wait got a response")
	}
	<-b.done
	if b.err == nil {
		t.Error("a renewal without a leader has a response")
	}
}
