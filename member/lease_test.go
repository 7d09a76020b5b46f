package member

import (
	"errors"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/member/lease"
)

// Any member accepts any lease request. The keys are deleted when the lease expires, and not before.
func TestLease_throughEveryMember(t *testing.T) {
	members := startCluster(t, 3)
	before, _ := members[0].node.Leadership()
	ctx := t.Context()

	granted, err := members[0].LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 1})
	if err != nil {
		t.Fatal(err)
	}
	id := granted.ID
	if granted.TTL != 2 || id <= 0 {
		t.Errorf("granted %d with the TTL %d, want the least one, 2", id, granted.TTL)
	}

	if _, err := members[1].LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 5, ID: id}); !errors.Is(err, kv.ErrLeaseExists) {
		t.Errorf("a second grant: %v", err)
	}
	if _, err := members[1].LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: maxLeaseTTL + 1}); !errors.Is(err, ErrLeaseTooLong) {
		t.Errorf("a huge TTL: %v", err)
	}

	if _, err := members[2].Put(ctx, &pb.PutRequest{Key: []byte("k"), Lease: id}); err != nil {
		t.Fatal(err)
	}

	var lastRenewal time.Time
	for i, began := 0, time.Now(); time.Since(began) < 3*time.Second; i++ { // longer than the TTL
		m := members[i%3]
		lastRenewal = time.Now() // the TTL begins when the leader gets the request, which is no earlier
		if resp, err := m.LeaseRenew(ctx, id); err != nil || resp.TTL != 2 {
			t.Fatalf("renewal %d: %v, %v", i, resp, err)
		}
		resp, err := m.LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: id, Keys: true})
		if err != nil || resp.TTL < 0 || resp.GrantedTTL != 2 || len(resp.Keys) != 1 {
			t.Fatalf("time to live: %v, %v", resp, err)
		}
	}

	// Without renewals, the lease expires and its key is deleted.
	for {
		resp, err := members[0].Range(ctx, &pb.RangeRequest{Key: []byte("k")})
		if err != nil {
			t.Fatal(err)
		}
		if resp.Count == 0 {
			break
		}
		if time.Since(lastRenewal) > time.Minute {
			t.Fatal("the lease has not expired")
		}
	}
	if d := time.Since(lastRenewal); d < 2*time.Second {
		t.Errorf("the key was deleted %v after the last renewal, before the TTL", d)
	}

	// If a leader is replaced while it expires a lease, it does not count that lease as expired.
	leader, _ := leaderAndFollower(t, members)
	testkit.Until(t, "the leader counts one expired lease", func() bool {
		after, _ := leader.node.Leadership()
		return after.Term != before.Term || leader.lessor.Expired() == 1
	})

	for i, m := range members {
		if resp, err := m.LeaseRenew(ctx, id); err != nil || resp.TTL != 0 {
			t.Errorf("member %d renewed an expired lease: %v, %v", i, resp, err)
		}
		if resp, err := m.LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: id}); err != nil || resp.TTL != -1 || resp.GrantedTTL != 0 {
			t.Errorf("member %d: %v, %v", i, resp, err)
		}
	}
}

// A new leader honors the renewals that the old one acknowledged.
func TestLease_leaderChange(t *testing.T) {
	members := startCluster(t, 3)
	ctx := t.Context()
	granted, err := members[0].LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 3})
	if err != nil {
		t.Fatal(err)
	}

	renewed := time.Now()
	if resp, err := members[0].LeaseRenew(ctx, granted.ID); err != nil || resp.TTL != 3 {
		t.Fatalf("%v, %v", resp, err)
	}

	oldLeader, newLeader := leaderAndFollower(t, members)
	moveLeader(t, oldLeader, newLeader)
	// The new leader might not have applied the grant yet. A linearizable read waits for that.
	if _, err := newLeader.Range(testContext(t), &pb.RangeRequest{Key: []byte("started")}); err != nil {
		t.Fatal(err)
	}

	testkit.Until(t, "the lease expires under the new leader", func() bool { return newLeader.View().KV.LeaseCount() == 0 })
	if d := time.Since(renewed); d < 3*time.Second {
		t.Errorf("the lease expired %v after its renewal", d)
	}
}

// A pin needs the confirmation of a majority while committed entries wait for a paused disk.
func TestLeaseHost_confirmsWhileApplyingIsBlocked(t *testing.T) {
	leader, follower := leaderAndFollower(t, startCluster(t, 3))
	ctx := testContext(t)
	term := leader.node.Term()

	var writers sync.WaitGroup
	defer writers.Wait()
	leader.revisions.waiting.Add(1) // applying now takes the lock below after each batch
	leader.revisions.mu.Lock()
	defer leader.revisions.mu.Unlock()
	testkit.Until(t, "a committed entry waits to be applied", func() bool {
		writers.Go(func() { _, _ = follower.Put(ctx, &pb.PutRequest{Key: []byte("k")}) })
		return leader.node.CommitIndex() > leader.machine.Applied()+1
	})

	if !(leaseHost{leader.Member}).ConfirmMajority(ctx, term) {
		t.Error("the leader's term was not confirmed")
	}
	if (leaseHost{leader.Member}).ConfirmMajority(ctx, term-1) {
		t.Error("an earlier term was confirmed")
	}
	if (leaseHost{follower.Member}).ConfirmMajority(ctx, term) {
		t.Error("a follower was confirmed as the leader")
	}
}

// While a user's CORRUPT alarm is raised, keys must not change, so the leader expires no lease. Leases expire
// when the alarm is cleared.
func TestLease_corruptAlarm(t *testing.T) {
	t.Parallel()
	f := startCluster(t, 1)[0]
	ctx := testContext(t)
	alarm := func(action pb.AlarmRequest_AlarmAction) {
		t.Helper()
		if _, err := f.Alarm(ctx, &pb.AlarmRequest{Action: action, Alarm: pb.AlarmType_CORRUPT}); err != nil {
			t.Fatal(err)
		}
	}

	short, err := f.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 2})
	if err != nil {
		t.Fatal(err)
	}
	long, err := f.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 600})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.Put(ctx, &pb.PutRequest{Key: []byte("k"), Lease: short.ID}); err != nil {
		t.Fatal(err)
	}

	alarm(pb.AlarmRequest_ACTIVATE)
	if _, err := f.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 600}); !errors.Is(err, ErrCorruptCluster) {
		t.Errorf("a grant: %v", err)
	}
	if _, err := f.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: long.ID}); !errors.Is(err, ErrCorruptCluster) {
		t.Errorf("a revocation: %v", err)
	}

	testkit.Until(t, "the TTL to elapse", func() bool {
		left, _, err := f.lessor.Remaining(short.ID)
		return err == nil && left < 0
	})
	applied := f.View().Applied
	clock := f.View().KV.LeaseClock()
	testkit.Until(t, "the clock", func() bool { return f.View().KV.LeaseClock() > clock+3000 })
	// One entry a second comes from the clock.
	if n := f.View().Applied - applied; n > 6 {
		t.Errorf("%d entries in 3 s", n)
	}

	if resp, err := f.LeaseRenew(ctx, long.ID); err != nil || resp.TTL != 600 {
		t.Errorf("a renewal: %v, %v", resp, err)
	}
	if n := f.View().KV.LeaseCount(); n != 2 {
		t.Errorf("%d leases are left of 2", n)
	}

	// An expiry that was being replicated when the alarm was raised.
	term, _ := leaseHost{f.Member}.Term()
	if err := (leaseHost{f.Member}).ReplicateExpiry(ctx, term, []int64{short.ID}); !errors.Is(err, lease.ErrFrozen) {
		t.Errorf("expiring the lease: %v", err)
	}

	alarm(pb.AlarmRequest_DEACTIVATE)
	testkit.Until(t, "the lease to expire", func() bool { return f.View().KV.LeaseCount() == 1 })
	if resp, err := f.Range(ctx, &pb.RangeRequest{Key: []byte("k")}); err != nil || resp.Count != 0 {
		t.Errorf("its key: %v, %v", resp, err)
	}
}

// Without any lease the leader's clock stands still. A renewal then still learns at once that
// its lease does not exist.
func TestLease_renewalWithoutAny(t *testing.T) {
	parallelUnlessShort(t)
	all := startCluster(t, 3)
	for i, f := range all {
		if resp, err := f.LeaseRenew(testContext(t), 77); err != nil || resp.TTL != 0 {
			t.Errorf("member %d: %v, %v", i, resp, err)
		}
		if resp, err := f.LeaseTimeToLive(testContext(t), &pb.LeaseTimeToLiveRequest{ID: 77}); err != nil || resp.TTL != -1 {
			t.Errorf("member %d: %v, %v", i, resp, err)
		}
	}
}

// A member that knows no leader reports that when the timeout ends, as etcd does.
func TestLease_withoutLeader(t *testing.T) {
	t.Parallel()
	all := newFixtures(t, 3)
	for _, f := range all {
		f.cfg.RequestTimeout = 2 * time.Second
	}
	all[0].start(t)
	ctx := testContext(t)
	if _, err := all[0].LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: 1}); !errors.Is(err, ErrNoLeader) {
		t.Errorf("time to live: %v", err)
	}
	if _, err := all[0].LeaseRenew(ctx, 1); !errors.Is(err, ErrNoLeader) {
		t.Errorf("renewal: %v", err)
	}
}
