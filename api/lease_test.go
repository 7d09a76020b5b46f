package api

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	"github.com/conclave-kv/conclave/api/relay"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/member"
)

// LeaseGrant behaves as if only lease 5 existed.

func (b *fakeBackend) LeaseGrant(_ context.Context, r *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error) {
	if r.ID == 5 {
		return nil, kv.ErrLeaseExists
	}
	if r.TTL > 9_000_000_000 {
		return nil, member.ErrLeaseTooLong
	}
	return &pb.LeaseGrantResponse{Header: b.header(), ID: r.ID, TTL: r.TTL}, nil
}

func (b *fakeBackend) LeaseRevoke(_ context.Context, r *pb.LeaseRevokeRequest) (*pb.LeaseRevokeResponse, error) {
	if r.ID != 5 {
		return nil, kv.ErrLeaseNotFound
	}
	return &pb.LeaseRevokeResponse{Header: b.header()}, nil
}

func (b *fakeBackend) LeaseRenew(_ context.Context, id int64) (*pb.LeaseKeepAliveResponse, error) {
	resp := &pb.LeaseKeepAliveResponse{Header: b.header(), ID: id}
	if id == 5 {
		resp.TTL = 10
	}
	return resp, nil
}

func (b *fakeBackend) BeginLeaseRenew(ctx context.Context, id int64) func() (*pb.LeaseKeepAliveResponse, error) {
	return func() (*pb.LeaseKeepAliveResponse, error) { return b.LeaseRenew(ctx, id) }
}

func (b *fakeBackend) LeaseTimeToLive(_ context.Context, r *pb.LeaseTimeToLiveRequest) (*pb.LeaseTimeToLiveResponse, error) {
	return &pb.LeaseTimeToLiveResponse{Header: b.header(), ID: r.ID, TTL: -1}, nil
}

func (b *fakeBackend) LeaseLeases(context.Context) (*pb.LeaseLeasesResponse, error) {
	return &pb.LeaseLeasesResponse{Header: b.header(), Leases: []*pb.LeaseStatus{{ID: 5}}}, nil
}

func newLeaseService(b Backend) *leaseService {
	return &leaseService{backend: b, relay: relay.New(relay.Options{Member: b}), authn: authenticator{backend: b}, receivers: &sync.WaitGroup{}}
}

// Renewing an unknown lease returns a TTL of 0, and the stream stays open.
func TestLease_keepAliveContinues(t *testing.T) {
	stream := &fakeKeepAlive{ctx: t.Context(), ids: []int64{5, 6, 5}}
	s := newLeaseService(newFakeBackend())
	must(t, s.LeaseKeepAlive(stream))
	if len(stream.sent) != 3 || stream.sent[0].TTL != 10 || stream.sent[1].TTL != 0 || stream.sent[2].TTL != 10 {
		t.Errorf("responses: %v", stream.sent)
	}
}

// slowRenewals is a member whose renewals block until enough is closed.
type slowRenewals struct {
	Backend
	started   atomic.Int64
	saturated chan struct{} // closed when maxInFlightRenewals renewals are running
	release   chan struct{}
}

func (b *slowRenewals) LeaseRenew(ctx context.Context, id int64) (*pb.LeaseKeepAliveResponse, error) {
	return b.BeginLeaseRenew(ctx, id)()
}

func (b *slowRenewals) BeginLeaseRenew(ctx context.Context, id int64) func() (*pb.LeaseKeepAliveResponse, error) {
	if b.started.Add(1) == maxInFlightRenewals {
		close(b.saturated)
	}
	return func() (*pb.LeaseKeepAliveResponse, error) {
		select {
		case <-b.release:
			return &pb.LeaseKeepAliveResponse{ID: id, TTL: 10}, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// Renewals of one stream run in parallel, up to a limit. They are answered in the order of the
// requests.
func TestLease_concurrentKeepAlives(t *testing.T) {
	ids := make([]int64, maxInFlightRenewals)
	for i := range ids {
		ids[i] = int64(i)
	}

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	stream := &fakeKeepAlive{ctx: ctx, ids: ids}
	// Both fields get the same channel, so no renewal finishes until maxInFlightRenewals are running.
	allRunning := make(chan struct{})
	s := newLeaseService(&slowRenewals{Backend: newFakeBackend(), saturated: allRunning, release: allRunning})

	must(t, s.LeaseKeepAlive(stream))
	s.receivers.Wait()
	if len(stream.sent) != len(ids) {
		t.Fatalf("got %d responses, want one for each request", len(stream.sent))
	}
	for i, resp := range stream.sent {
		if resp.ID != int64(i) {
			t.Errorf("response %d is for lease %d", i, resp.ID)
		}
	}
}

// If renewals block while the client keeps sending more, the server accepts no more than the limit.
func TestLease_keepAlivesBounded(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	stream := &fakeKeepAlive{ctx: ctx, ids: make([]int64, 10*maxInFlightRenewals)}
	b := &slowRenewals{Backend: newFakeBackend(), saturated: make(chan struct{}), release: make(chan struct{})}
	s := newLeaseService(b)

	ended := make(chan error)
	go func() { ended <- s.LeaseKeepAlive(stream) }()
	<-b.saturated
	cancel()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("the stream ended with %v", err)
	}

	s.receivers.Wait()
	// The renewals hold maxInFlightRenewals slots. The test allows one more.
	if n := b.started.Load(); n > maxInFlightRenewals+1 {
		t.Errorf("%d renewals were in flight, want at most %d", n, maxInFlightRenewals+1)
	}
}

// stalledRelay is a member that blocks each request before it is passed to the source.
type stalledRelay struct {
	Backend
	waiting atomic.Int64
}

func (b *stalledRelay) Authorize(ctx context.Context, _ string, _ any) error {
	b.waiting.Add(1)
	<-ctx.Done()
	return ctx.Err()
}

// A few streams must not fill the relay, which then refuses the requests of all clients.
func TestLease_keepAlivesLeaveRoomInRelay(t *testing.T) {
	follower := newFakeBackend()
	follower.following.Store(&member.Following{})
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		b := &stalledRelay{Backend: follower}
		s := newLeaseService(b)

		err := s.LeaseKeepAlive(&fakeKeepAlive{ctx: ctx, ids: make([]int64, maxInFlightRenewals)})
		s.receivers.Wait()

		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the stream ended with %v", err)
		}
		if n := b.waiting.Load(); n != maxRelayedRenewals {
			t.Errorf("%d renewals were passed to the relay, want %d", n, maxRelayedRenewals)
		}
	})
}

// delayedRenewals is a member whose renewals each take a fixed time.
type delayedRenewals struct {
	Backend
	delay time.Duration
}

func (b *delayedRenewals) LeaseRenew(ctx context.Context, id int64) (*pb.LeaseKeepAliveResponse, error) {
	return b.BeginLeaseRenew(ctx, id)()
}

func (b *delayedRenewals) BeginLeaseRenew(_ context.Context, id int64) func() (*pb.LeaseKeepAliveResponse, error) {
	committed := time.After(b.delay)
	return func() (*pb.LeaseKeepAliveResponse, error) {
		<-committed
		return &pb.LeaseKeepAliveResponse{ID: id, TTL: 10}, nil
	}
}

// etcd's Go client renews all of its leases over one stream, each after a third of its TTL. The stream
// keeps up even if every renewal waits for several syncs of a slow disk.
func TestLease_keepAliveKeepsUpOnSlowDisk(t *testing.T) {
	const leases, ttl = 20_000, 10 * time.Second
	backend := &delayedRenewals{Backend: newFakeBackend(), delay: 500 * time.Millisecond}
	synctest.Test(t, func(t *testing.T) {
		stream := &fakeKeepAlive{ctx: t.Context(), ids: make([]int64, leases)}
		s := newLeaseService(backend)

		start := time.Now()
		must(t, s.LeaseKeepAlive(stream))
		took := time.Since(start)
		s.receivers.Wait()

		if len(stream.sent) != leases || took > ttl/3 {
			t.Errorf("renewed %d leases in %v, want %d within %v", len(stream.sent), took, leases, ttl/3)
		}
	})
}

// A keep-alive stream is closed if its client requires a leader and there is none.
func TestLease_keepAliveRequiresLeader(t *testing.T) {
	f := start(t, "http", func(o *Options) { o.ElectionTimeout = 20 * time.Millisecond })
	ctx := metadata.AppendToOutgoingContext(testContext(t), "hasleader", "true")
	stream, err := pb.NewLeaseClient(f.dialPlain(t)).LeaseKeepAlive(ctx)
	must(t, err)
	must(t, stream.Send(&pb.LeaseKeepAliveRequest{ID: 5}))
	_, err = stream.Recv()
	must(t, err)
	f.backend.leader.Store(0)
	_, err = stream.Recv()
	wantStatus(t, "renewals without leader", err, codes.Unavailable, "etcdserver: no leader")
}

// fakeKeepAlive is the stream of a client that renews some leases and then closes it.
type fakeKeepAlive struct {
	pb.Lease_LeaseKeepAliveServer
	ctx  context.Context
	ids  []int64
	sent []*pb.LeaseKeepAliveResponse
}

func (s *fakeKeepAlive) Context() context.Context { return s.ctx }

func (s *fakeKeepAlive) Recv() (*pb.LeaseKeepAliveRequest, error) {
	if len(s.ids) == 0 {
		return nil, io.EOF
	}
	id := s.ids[0]
	s.ids = s.ids[1:]
	return &pb.LeaseKeepAliveRequest{ID: id}, nil
}

func (s *fakeKeepAlive) Send(r *pb.LeaseKeepAliveResponse) error {
	s.sent = append(s.sent, r)
	return nil
}
