package locks

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/pb/lockpb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/kv"
)

// store is a member with a real key-value store.
type store struct {
	*kv.Store
	hub     *kv.Hub
	mu      sync.Mutex // one batch at a time
	granted atomic.Int64
	renewed atomic.Int64
}

func newQueue(t *testing.T) (*store, *queue) {
	t.Helper()
	db, err := bbolt.Open(filepath.Join(t.TempDir(), "db"), 0o600, &bbolt.Options{NoSync: true})
	testkit.Must(t, err)
	t.Cleanup(func() { _ = db.Close() })

	s := &store{}
	testkit.Must(t, db.View(func(tx *bbolt.Tx) (err error) {
		s.Store, err = kv.Open(db, tx, kv.Options{})
		return err
	}))
	s.hub = kv.NewHub(s.View())

	return s, &queue{renewInterval: time.Millisecond, Options: Options{
		KV: s, Leases: s, Member: s, CleanupTimeout: time.Minute, Status: func(err error) error { return err },
		Client: func(context.Context) budget.Client { return budget.Client{} },
		Grow:   func(context.Context, *budget.Hold, int64) error { return nil },
		Track:  func(ctx context.Context) (context.Context, func()) { return ctx, func() {} },
	}}
}

func apply[T any](s *store, change func(*kv.Batch) (T, error)) (T, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.NewBatch()
	resp, err := change(b)
	s.hub.Publish(b.Freeze())
	s.hub.Route()
	return resp, err
}

func (s *store) NewWatchStream() *kv.Stream          { return s.hub.NewStream() }
func (s *store) Header(rev int64) *pb.ResponseHeader { return &pb.ResponseHeader{Revision: rev} }
func (s *store) AuthView() *auth.View                { return &auth.View{} }

func (s *store) Range(_ context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	return s.View().Range(r)
}

func (s *store) Txn(_ context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	return apply(s, func(b *kv.Batch) (*pb.TxnResponse, error) { return b.Txn(r, kv.Full) })
}

func (s *store) DeleteRange(_ context.Context, r *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	return apply(s, func(b *kv.Batch) (*pb.DeleteRangeResponse, error) { return b.DeleteRange(r, kv.Full) })
}

func (s *store) LeaseGrant(_ context.Context, r *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error) {
	id := cmp.Or(r.ID, 1000+s.granted.Add(1))
	return apply(s, func(b *kv.Batch) (*pb.LeaseGrantResponse, error) {
		return &pb.LeaseGrantResponse{ID: id}, b.Grant(id, r.TTL)
	})
}

func (s *store) LeaseRevoke(_ context.Context, r *pb.LeaseRevokeRequest) (*pb.LeaseRevokeResponse, error) {
	return apply(s, func(b *kv.Batch) (*pb.LeaseRevokeResponse, error) { return &pb.LeaseRevokeResponse{}, b.Revoke(r.ID) })
}

func (s *store) LeaseRenew(context.Context, int64) (*pb.LeaseKeepAliveResponse, error) {
	s.renewed.Add(1)
	return &pb.LeaseKeepAliveResponse{}, nil
}

// A waiting call renews the lease that was granted for it. If the caller has named a lease, the
// caller must renew it.
func TestQueue_renewsItsOwnLease(t *testing.T) {
	keys, q := newQueue(t)
	s := &lockService{queue: q}
	_, err := s.Lock(t.Context(), &lockpb.LockRequest{Name: []byte("a")})
	testkit.Must(t, err)
	if n := keys.renewed.Load(); n != 0 {
		t.Errorf("%d renewals of a lock that is held", n)
	}

	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		_, err := s.Lock(ctx, &lockpb.LockRequest{Name: []byte("a")})
		done <- err
	}()
	testkit.Until(t, "renewals", func() bool { return keys.renewed.Load() > 2 })
	cancel()
	if err := <-done; !errors.Is(err, context.Canceled) {
		t.Errorf("canceled: %v", err)
	}

	keys.renewed.Store(0)
	_, err = keys.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{ID: 5, TTL: 60})
	testkit.Must(t, err)
	shortCtx, cancel := context.WithTimeout(t.Context(), 30*time.Millisecond)
	defer cancel()
	if _, err := s.Lock(shortCtx, &lockpb.LockRequest{Name: []byte("a"), Lease: 5}); err == nil || keys.renewed.Load() != 0 {
		t.Errorf("%v, %d renewals of the caller's lease", err, keys.renewed.Load())
	}
}

// laggingStore is a member whose serializable reads see an earlier state.
type laggingStore struct {
	*store
	own *kv.View
}

func (l laggingStore) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	if r.Serializable {
		return l.own.Range(r)
	}
	return l.store.Range(ctx, r)
}

func (l laggingStore) Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	for _, op := range r.Success {
		if !op.GetRequestRange().GetSerializable() {
			return l.store.Txn(ctx, r)
		}
	}
	return l.own.ReadTxn(r, nil)
}

// A waiter does not get the lock if its lease has expired, even if its member has not applied that yet.
func TestQueue_expiredOnALaggingMember(t *testing.T) {
	keys, q := newQueue(t)
	p, err := q.enqueue(t.Context(), []byte("a"), 0, nil)
	testkit.Must(t, err)

	q.KV = laggingStore{keys, keys.View()}
	_, err = q.awaitTurn(t.Context(), p)
	testkit.Must(t, err)

	_, err = keys.LeaseRevoke(t.Context(), &pb.LeaseRevokeRequest{ID: p.lease})
	testkit.Must(t, err)
	if _, err := q.awaitTurn(t.Context(), p); !errors.Is(err, errKeyDeleted) {
		t.Errorf("got %v, want %v", err, errKeyDeleted)
	}
}

// The next candidate leads when the leader resigns, and the old leader can no longer proclaim.
func TestElection_resign(t *testing.T) {
	_, q := newQueue(t)
	s := &electionService{queue: q}
	name := []byte("a")
	first, err := s.Campaign(t.Context(), &lockpb.CampaignRequest{Name: name, Value: []byte("first")})
	testkit.Must(t, err)

	elected := make(chan error, 1)
	go func() {
		_, err := s.Campaign(t.Context(), &lockpb.CampaignRequest{Name: name, Value: []byte("second")})
		elected <- err
	}()

	_, err = s.Resign(t.Context(), &lockpb.ResignRequest{Leader: first.Leader})
	testkit.Must(t, err)
	testkit.Must(t, <-elected)
	if resp, err := s.Leader(t.Context(), &lockpb.LeaderRequest{Name: name}); err != nil || string(resp.Kv.Value) != "second" {
		t.Errorf("leader: %v, %v", resp, err)
	}

	if _, err := s.Proclaim(t.Context(), &lockpb.ProclaimRequest{Leader: first.Leader}); !errors.Is(err, errNotLeader) {
		t.Errorf("Proclaim by the old leader: %v", err)
	}
}

// If an observer's next event is compacted, follow returns, so that Observe reads the leader again.
func TestObserver_compacted(t *testing.T) {
	keys, q := newQueue(t)
	s := &electionService{queue: q}
	campaign, err := s.Campaign(t.Context(), &lockpb.CampaignRequest{Name: []byte("a")})
	testkit.Must(t, err)
	_, err = s.Proclaim(t.Context(), &lockpb.ProclaimRequest{Leader: campaign.Leader, Value: []byte("second")})
	testkit.Must(t, err)

	_, err = apply(keys, func(b *kv.Batch) (*pb.CompactionResponse, error) {
		return b.Compact(&pb.CompactionRequest{Revision: b.Rev()}, kv.Full)
	})
	testkit.Must(t, err)

	testkit.Must(t, newObserver(q, nil, idleStream{ctx: t.Context()}).follow(campaign.Leader.Key, campaign.Leader.Rev))
}

type idleStream struct {
	lockpb.Election_ObserveServer
	ctx context.Context
}

func (s idleStream) Context() context.Context { return s.ctx }
