package keepalive

import (
	"context"
	"errors"
	"io"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// fakeCluster stores one key. It implements only the calls that a Registration makes.
type fakeCluster struct {
	pb.KVClient
	clientv3.Lease
	clientv3.Watcher
	events chan clientv3.WatchResponse

	mu     sync.Mutex
	kv     *mvccpb.KeyValue // nil if the key does not exist
	rev    int64
	lastID clientv3.LeaseID
	leases map[clientv3.LeaseID]context.CancelFunc // each stops the renewals of its lease
}

func newFakeCluster(t *testing.T) (*fakeCluster, Options) {
	c := &fakeCluster{events: make(chan clientv3.WatchResponse), leases: map[clientv3.LeaseID]context.CancelFunc{}}
	cl := clientv3.NewCtxClient(t.Context())
	cl.KV = clientv3.NewKVFromKVClient(c, nil)
	cl.Lease = c
	cl.Watcher = c
	return c, Options{Client: cl, TTL: 10, Timeout: time.Second}
}

func (*fakeCluster) Close() error { return nil }

func (c *fakeCluster) Grant(_ context.Context, ttl int64) (*clientv3.LeaseGrantResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastID++
	return &clientv3.LeaseGrantResponse{ID: c.lastID, TTL: ttl}, nil
}

func (c *fakeCluster) KeepAlive(ctx context.Context, id clientv3.LeaseID) (<-chan *clientv3.LeaseKeepAliveResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	ctx, c.leases[id] = context.WithCancel(ctx)
	renewals := make(chan *clientv3.LeaseKeepAliveResponse)
	context.AfterFunc(ctx, func() { close(renewals) })
	return renewals, nil
}

func (c *fakeCluster) Revoke(_ context.Context, id clientv3.LeaseID) (*clientv3.LeaseRevokeResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leases[id] == nil {
		return nil, rpctypes.ErrLeaseNotFound
	}
	c.leases[id]()
	delete(c.leases, id)
	if c.kv.GetLease() == int64(id) {
		c.kv = nil
	}
	return &clientv3.LeaseRevokeResponse{}, nil
}

func (c *fakeCluster) Watch(context.Context, string, ...clientv3.OpOption) clientv3.WatchChan {
	return c.events
}

func (c *fakeCluster) Range(context.Context, *pb.RangeRequest, ...grpc.CallOption) (*pb.RangeResponse, error) {
	resp := &pb.RangeResponse{}
	if kv := c.get(); kv != nil {
		resp.Kvs = append(resp.Kvs, kv)
	}
	return resp, nil
}

func (c *fakeCluster) Txn(_ context.Context, req *pb.TxnRequest, _ ...grpc.CallOption) (*pb.TxnResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if req.Compare[0].GetModRevision() != c.kv.GetModRevision() {
		return nil, errors.New("the comparison failed")
	}
	put := req.Success[0].GetRequestPut()
	c.rev++
	c.kv = &mvccpb.KeyValue{Value: put.Value, Lease: put.Lease, ModRevision: c.rev}
	return &pb.TxnResponse{Header: &pb.ResponseHeader{Revision: c.rev}, Succeeded: true}, nil
}

func (c *fakeCluster) get() *mvccpb.KeyValue {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.kv
}

func (c *fakeCluster) set(kv *mvccpb.KeyValue) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.kv = kv
}

func TestLease_awaitIsCanceled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, o := newFakeCluster(t)
		lease, err := Grant(t.Context(), o)
		if err != nil {
			t.Fatal(err)
		}

		expired := errors.New("expired")
		signals := make(chan os.Signal, 1)
		block := func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
		signals <- os.Interrupt
		if err := lease.Await(signals, expired, block); !errors.Is(err, context.Canceled) {
			t.Errorf("after a signal: %v", err)
		}

		time.AfterFunc(time.Second, func() { cluster.Revoke(t.Context(), lease.ID) })
		if err := lease.Await(signals, expired, block); !errors.Is(err, expired) {
			t.Errorf("after a revocation: %v", err)
		}

		if err := lease.Release(); !errors.Is(err, rpctypes.ErrLeaseNotFound) {
			t.Errorf("releasing a lost lease: %v", err)
		}
	})
}

// Replace applies only once: a key that another client takes later is left alone until it is free.
func TestRegistration_recovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, o := newFakeCluster(t)
		foreign := &mvccpb.KeyValue{Value: []byte("theirs"), Lease: 99, ModRevision: 50}
		cluster.set(foreign)
		r := &Registration{Options: o, Key: "k", Value: "ours", Stderr: io.Discard}
		if err := r.Register(t.Context()); !errors.As(err, new(*keyExistsError)) {
			t.Fatalf("without Replace: %v", err)
		}

		r.Replace = true
		if err := r.Register(t.Context()); err != nil {
			t.Fatal(err)
		}
		go r.Maintain(t.Context())

		expectValue := func(when, value string) {
			t.Helper()
			time.Sleep(3 * retryDelay)
			synctest.Wait()
			if got := cluster.get().GetValue(); string(got) != value {
				t.Errorf("%s: the value is %q, want %q", when, got, value)
			}
		}

		cluster.Revoke(t.Context(), 1)
		expectValue("after the lease was revoked", "ours")

		cluster.set(foreign)
		cluster.events <- clientv3.WatchResponse{Events: []*clientv3.Event{{Kv: foreign}}}
		expectValue("after another client took the key", "theirs")

		cluster.set(nil)
		expectValue("after the key became free", "ours")
	})
}

// disconnectedKV blocks reads, as a client without a connection does.
type disconnectedKV struct{ clientv3.KV }

func (disconnectedKV) Get(ctx context.Context, _ string, _ ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// Revoking a certificate cancels the watch, and then keeps the client from connecting.
func TestRegistration_lostWhileDisconnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, o := newFakeCluster(t)
		r := &Registration{Options: o, Key: "k"}
		if err := r.Register(t.Context()); err != nil {
			t.Fatal(err)
		}

		o.Client.KV = disconnectedKV{}
		close(cluster.events)
		time.AfterFunc(10*time.Second, func() { cluster.Revoke(t.Context(), 1) })
		if loss := r.awaitLoss(t.Context()); loss != wasLost {
			t.Errorf("the registration was %q", loss)
		}
	})
}
