package api

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	"github.com/conclave-kv/conclave/internal/pb/lockpb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/kv"
)

// A lockFixture is a server with a real store, and clients of its lock and election services.
type lockFixture struct {
	*fixture
	keys      *keyBackend
	locks     lockpb.LockClient
	elections lockpb.ElectionClient
}

func startLockFixture(t *testing.T, change func(*Options)) *lockFixture {
	t.Helper()
	l := &lockFixture{keys: newKeyBackend(t)}
	l.fixture = start(t, "http", func(o *Options) {
		o.Backend = l.keys
		if change != nil {
			change(o)
		}
	})
	conn := l.dialPlain(t)
	l.locks = lockpb.NewLockClient(conn)
	l.elections = lockpb.NewElectionClient(conn)
	return l
}

// lease grants lease id.
func (l *lockFixture) lease(t *testing.T, id int64) int64 {
	t.Helper()
	_, err := l.keys.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{ID: id, TTL: 60})
	must(t, err)
	return id
}

// lock requests the lock "a", and waits until its key is in the queue. The channel gets the
// outcome.
func (l *lockFixture) lock(ctx context.Context, t *testing.T, lease int64) <-chan error {
	t.Helper()
	out := make(chan error, 1)
	before := len(l.keys.keys(t, "a/"))
	go func() {
		_, err := l.locks.Lock(ctx, &lockpb.LockRequest{Name: []byte("a"), Lease: lease})
		out <- err
	}()
	testkit.Until(t, "the caller to be in the queue", func() bool { return len(l.keys.keys(t, "a/")) > before })
	return out
}

func awaitResult(t *testing.T, what string, c <-chan error) error {
	t.Helper()
	select {
	case err := <-c:
		return err
	case <-time.After(time.Minute):
		t.Fatalf("%s: timed out", what)
		return nil
	}
}

// Waiting callers acquire the lock in order, and each unlock wakes only the next one.
func TestQueue_firstComeFirstServed(t *testing.T) {
	l := startLockFixture(t, nil)
	const callers = 20
	var outcomes []<-chan error
	for id := range int64(callers) {
		outcomes = append(outcomes, l.lock(t.Context(), t, l.lease(t, id+1)))
		if id == 0 {
			must(t, awaitResult(t, "the first", outcomes[0]))
			l.keys.reads.Store(0) // from here on, one read for each caller that waits
		}
	}

	for i := range callers - 1 {
		testkit.Until(t, "all callers to wait", func() bool { return l.keys.reads.Load() >= int64(callers-1-i) })
		l.keys.reads.Store(0)
		_, err := l.locks.Unlock(t.Context(), &lockpb.UnlockRequest{Key: fmt.Appendf(nil, "a/%x", i+1)})
		must(t, err)
		must(t, awaitResult(t, fmt.Sprint("caller ", i+1), outcomes[i+1]))

		for j := i + 2; j < callers; j++ {
			select {
			case err := <-outcomes[j]:
				t.Fatalf("caller %d acquired the lock before caller %d released it: %v", j, i+1, err)
			default:
			}
		}

		// The next caller reads the queue once, and checks once that its own key exists.
		if n := l.keys.reads.Load(); n > 2 {
			t.Errorf("%d reads when caller %d released the lock: other callers were woken too", n, i)
		}
		l.keys.reads.Store(callers) // the remaining callers already wait, so the next iteration need not wait for their reads
	}
}

// Canceling a waiting call deletes its key, and revokes the lease if it was granted for the call.
func TestQueue_cancel(t *testing.T) {
	l := startLockFixture(t, nil)
	must(t, awaitResult(t, "the first", l.lock(t.Context(), t, l.lease(t, 1))))
	for name, lease := range map[string]int64{"with a lease": l.lease(t, 2), "without": 0} {
		ctx, cancel := context.WithCancel(t.Context())
		waiting := l.lock(ctx, t, lease)
		nextWaiter := l.lock(t.Context(), t, l.lease(t, 3))

		cancel()
		wantStatus(t, name, awaitResult(t, name, waiting), codes.Canceled, "context canceled")
		testkit.Until(t, "the waiter's key to be deleted", func() bool { return slices.Equal(l.keys.keys(t, "a/"), []string{"a/1", "a/3"}) })
		select {
		case err := <-nextWaiter:
			t.Errorf("%s: the next waiter returned while the lock was held: %v", name, err)
		default:
		}

		_, err := l.keys.LeaseRevoke(t.Context(), &pb.LeaseRevokeRequest{ID: 3})
		must(t, err)
		wantStatus(t, "the next waiter", awaitResult(t, "the next waiter", nextWaiter), codes.Unknown, "mutex: session is expired")
	}

	// 1001 is the first lease ID that keyBackend assigns.
	if _, err := l.keys.LeaseRevoke(t.Context(), &pb.LeaseRevokeRequest{ID: 1001}); err == nil {
		t.Error("the lease that was granted for the call was not revoked")
	}
	_, err := l.keys.LeaseRevoke(t.Context(), &pb.LeaseRevokeRequest{ID: 2})
	must(t, err)
}

// If a waiting caller's key is deleted, the caller does not get the lock. It does not get the
// leadership either, unlike in etcd.
func TestQueue_waiterKeyLost(t *testing.T) {
	l := startLockFixture(t, nil)
	must(t, awaitResult(t, "the first", l.lock(t.Context(), t, l.lease(t, 1))))
	lost := l.lock(t.Context(), t, l.lease(t, 2))
	candidate := make(chan error, 1)
	l.lease(t, 3)
	go func() {
		_, err := l.elections.Campaign(t.Context(), &lockpb.CampaignRequest{Name: []byte("a"), Lease: 3})
		candidate <- err
	}()
	testkit.Until(t, "all callers to wait", func() bool { return len(l.keys.keys(t, "a/")) == 3 })

	for id := int64(2); id <= 3; id++ {
		_, err := l.keys.LeaseRevoke(t.Context(), &pb.LeaseRevokeRequest{ID: id})
		must(t, err)
	}
	wantStatus(t, "lock", awaitResult(t, "lock", lost), codes.Unknown, "mutex: session is expired")
	wantStatus(t, "campaign", awaitResult(t, "campaign", candidate), codes.Unknown, "election: not leader")
}

// A stopping server cancels waiting calls, and deletes their keys.
func TestQueue_endsAtClose(t *testing.T) {
	l := startLockFixture(t, func(o *Options) { o.StopTimeout = time.Minute })
	must(t, awaitResult(t, "the first", l.lock(t.Context(), t, l.lease(t, 1))))
	waiting := l.lock(t.Context(), t, l.lease(t, 2))

	began := time.Now()
	must(t, l.Close())
	if took := time.Since(began); took > 30*time.Second {
		t.Errorf("it took %v to stop", took)
	}
	wantStatus(t, "waiting", awaitResult(t, "waiting", waiting), codes.Unavailable, "etcdserver: server stopped")
	if got := l.keys.keys(t, "a/"); !slices.Equal(got, []string{"a/1"}) {
		t.Errorf("keys %q", got)
	}
}

// Without a leader, calls that require one fail, and the others keep waiting.
func TestQueue_leaderless(t *testing.T) {
	l := startLockFixture(t, func(o *Options) { o.ElectionTimeout = 10 * time.Millisecond })
	must(t, awaitResult(t, "the first", l.lock(t.Context(), t, l.lease(t, 1))))
	leaderOptional := l.lock(t.Context(), t, l.lease(t, 2))
	leaderRequired := l.lock(metadata.AppendToOutgoingContext(t.Context(), "hasleader", "true"), t, l.lease(t, 3))

	l.keys.leader.Store(0)
	wantStatus(t, "with hasleader", awaitResult(t, "with hasleader", leaderRequired), codes.Unavailable, "etcdserver: no leader")

	l.keys.leader.Store(7)
	_, err := l.locks.Unlock(t.Context(), &lockpb.UnlockRequest{Key: []byte("a/1")})
	must(t, err)
	must(t, awaitResult(t, "without hasleader", leaderOptional))
}

// Learners and members with damaged data refuse lock and election requests.
func TestQueue_unfitMembers(t *testing.T) {
	l := startLockFixture(t, nil)
	wantRefused := func(code codes.Code, text string) {
		t.Helper()
		_, err := l.locks.Lock(t.Context(), &lockpb.LockRequest{Name: []byte("a")})
		wantStatus(t, "lock", err, code, text)
		_, err = l.elections.Leader(t.Context(), &lockpb.LeaderRequest{Name: []byte("a")})
		wantStatus(t, "leader", err, code, text)
		stream, err := l.elections.Observe(t.Context(), &lockpb.LeaderRequest{Name: []byte("a")})
		must(t, err)
		_, err = stream.Recv()
		wantStatus(t, "observe", err, code, text)
	}

	l.keys.damaged.Store(true)
	wantRefused(codes.DataLoss, "etcdserver: corrupt cluster")

	l.keys.damaged.Store(false)
	l.keys.fakeBackend.mu.Lock()
	l.keys.learner = true
	l.keys.fakeBackend.mu.Unlock()
	wantRefused(codes.FailedPrecondition, "etcdserver: rpc not supported for learner")
}

// A call that waits is not logged as slow.
func TestQueue_notLoggedAsSlow(t *testing.T) {
	l := startLockFixture(t, func(o *Options) { o.SlowRequest = time.Nanosecond; o.Log = o.Log.Level(1) })
	must(t, awaitResult(t, "the first", l.lock(t.Context(), t, l.lease(t, 1))))
	_, err := l.locks.Unlock(t.Context(), &lockpb.UnlockRequest{Key: []byte("a/1")})
	must(t, err)
	testkit.Until(t, "the log", func() bool { return l.log.Has("/v3lockpb.Lock/Unlock") })
	if l.log.Has("/v3lockpb.Lock/Lock") {
		t.Error("a call of Lock is logged as slow")
	}
}

// An observer gets the leader's newest value even if history is compacted meanwhile.
func TestObserve_compactedAway(t *testing.T) {
	l := startLockFixture(t, nil)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	stream, err := l.elections.Observe(ctx, &lockpb.LeaderRequest{Name: []byte("a")})
	must(t, err)

	l.lease(t, 1)
	campaign, err := l.elections.Campaign(ctx, &lockpb.CampaignRequest{Name: []byte("a"), Lease: 1, Value: []byte("first")})
	must(t, err)
	resp, err := stream.Recv()
	must(t, err)
	if string(resp.Kv.Value) != "first" {
		t.Fatalf("%v", resp)
	}

	_, err = l.elections.Proclaim(ctx, &lockpb.ProclaimRequest{Leader: campaign.Leader, Value: []byte("second")})
	must(t, err)
	must(t, l.keys.apply(func(b *kv.Batch) error {
		_, err := b.Compact(&pb.CompactionRequest{Revision: b.Rev()}, kv.Full)
		return err
	}))

	if resp, err := stream.Recv(); err != nil || string(resp.Kv.Value) != "second" {
		t.Errorf("%v, %v", resp, err)
	}
}
