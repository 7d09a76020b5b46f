package api

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/pb/lockpb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/kv"
)

// A smallMember is a server with a real store and little memory.
type smallMember struct {
	*lockFixture
	t      *testing.T
	memory *budget.Budget
}

func startSmallMember(t *testing.T, limit int64) *smallMember {
	m := &smallMember{t: t, memory: budget.New(limit)}
	m.lockFixture = startLockFixture(t, func(o *Options) { o.Memory, o.MaxRequestBytes = m.memory, 64<<10 })
	m.keys.watches.Scale(func(n int64) int64 { return n / 16 })
	return m
}

// fill puts the keys a/0, a/1 and so on.
func (m *smallMember) fill(keys, size int) {
	for i := range keys {
		must(m.t, m.keys.apply(func(b *kv.Batch) error {
			_, err := b.Put(&pb.PutRequest{Key: fmt.Append(nil, "a/", i), Value: make([]byte, size)}, kv.None)
			return err
		}))
	}
}

func (m *smallMember) deleteAll() (rev int64) {
	resp, err := m.keys.DeleteRange(m.t.Context(), &pb.DeleteRangeRequest{Key: []byte("a/"), RangeEnd: []byte("a0")})
	must(m.t, err)
	return resp.Header.Revision
}

// watchDeletion opens a stream that gets the previous values of a revision.
func (m *smallMember) watchDeletion(ctx context.Context, rev int64) pb.Watch_WatchClient {
	s, err := pb.NewWatchClient(m.dialPlain(m.t)).Watch(ctx, grpc.MaxCallRecvMsgSize(1<<30))
	must(m.t, err)
	create := &pb.WatchCreateRequest{Key: []byte("a/"), RangeEnd: []byte("a0"), PrevKv: true, StartRevision: rev}
	must(m.t, s.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}))
	_, err = s.Recv()
	must(m.t, err)
	return s
}

// exhaust takes all memory of a kind.
func (m *smallMember) exhaust(kind budget.Kind) (release func()) {
	hold := m.memory.Hold(kind, budget.Client{Name: "other"})
	hold.Force(m.memory.Limit())
	return hold.Release
}

func (m *smallMember) held(kind budget.Kind) int64 { return m.memory.Usage().Held[kind] }

func (m *smallMember) awaitContention() {
	testkit.Until(m.t, "events to wait", func() bool { return m.memory.Contended(budget.Events) })
}

func (m *smallMember) awaitNoEvents() {
	testkit.Until(m.t, "the memory of events to be free", func() bool { return m.held(budget.Events) == 0 })
}

func TestWatchMemory_delaysEvents(t *testing.T) {
	m := startSmallMember(t, 64<<20)
	watch := m.etcd(t, m.urls[0]).Watch(t.Context(), "a/", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	<-watch

	release := m.exhaust(budget.Events)
	m.fill(50, 20<<10)
	m.awaitContention()
	release()

	// The 50 puts have the revisions 2 to 51.
	for next := int64(2); next < 52; {
		resp := <-watch
		must(t, resp.Err())
		for _, e := range resp.Events {
			if e.Kv.ModRevision != next || len(e.Kv.Value) != 20<<10 {
				t.Fatalf("got revision %d with %d bytes, want %d", e.Kv.ModRevision, len(e.Kv.Value), next)
			}
			next++
		}
	}

	m.awaitNoEvents()
}

func TestWatchMemory_countsUntilTheClientReads(t *testing.T) {
	const keys, size = 24, 256 << 10
	m := startSmallMember(t, 512<<20)
	m.fill(keys, size)
	rev := m.deleteAll()
	awaitCounted := func() {
		testkit.Until(t, "the response to be counted", func() bool { return m.held(budget.Events) >= keys*size })
	}

	s := m.watchDeletion(t.Context(), rev)
	awaitCounted()
	if resp, err := s.Recv(); err != nil || len(resp.Events) != keys || resp.Fragment {
		t.Fatalf("%d events: %v", len(resp.GetEvents()), err)
	}
	m.awaitNoEvents()

	ctx, cancel := context.WithCancel(t.Context())
	m.watchDeletion(ctx, rev)
	awaitCounted()
	cancel()
	m.awaitNoEvents()

	request := fmt.Sprintf(`{"create_request":{"key":"YS8=","range_end":"YTA=","prev_kv":true,"start_revision":%d}}`, rev)
	resp := m.do(t, m.httpClient(t, false), "/v3/watch", strings.NewReader(request))
	defer resp.Body.Close()
	lines := bufio.NewReader(resp.Body)
	_, err := lines.ReadString('\n')
	must(t, err)
	awaitCounted()
	if line, err := lines.ReadString('\n'); err != nil || strings.Count(line, "prev_kv") != keys {
		t.Fatalf("a line of %d bytes: %v", len(line), err)
	}
	m.awaitNoEvents()
}

func TestWatchMemory_revisionLargerThanTheLimit(t *testing.T) {
	const keys, size = 80, 256 << 10
	m := startSmallMember(t, 16<<20)
	m.fill(keys, size)
	rev := m.deleteAll()
	resp := <-m.etcd(t, m.urls[0]).Watch(t.Context(), "a/", clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithRev(rev))
	if len(resp.Events) != keys || len(resp.Events[keys-1].PrevKv.Value) != size {
		t.Fatalf("etcd's client got %d events: %v", len(resp.Events), resp.Err())
	}
	m.awaitNoEvents()
	if first, err := m.watchDeletion(t.Context(), rev).Recv(); !first.GetFragment() {
		t.Errorf("the first response has %d events, and is not a fragment: %v", len(first.GetEvents()), err)
	}
}

// A freezingConn stops reading after some bytes, until thaw is closed.
type freezingConn struct {
	net.Conn
	left int
	thaw <-chan struct{}
}

func (c *freezingConn) Read(b []byte) (int, error) {
	if c.left <= 0 {
		<-c.thaw
	}
	n, err := c.Conn.Read(b)
	c.left -= n
	return n, err
}

func TestWatchMemory_frozenClientIsResetAndResumes(t *testing.T) {
	const keys, size = 48, 256 << 10
	m := startSmallMember(t, 32<<20) // enough for one response
	m.fill(keys, size)
	rev := m.deleteAll()

	frozen, thaw := context.WithCancel(t.Context())
	dialer := grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
		return &freezingConn{Conn: c, left: 8 << 10, thaw: frozen.Done()}, err
	})
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{m.addr()}, DialOptions: []grpc.DialOption{dialer}})
	must(t, err)
	defer client.Close()
	defer thaw()

	watch := client.Watch(t.Context(), "a/", clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithRev(rev))
	testkit.Until(t, "the response to be counted", func() bool { return m.held(budget.Events) >= keys*size })

	competingHold := m.memory.Hold(budget.Events, budget.Client{Name: "other"})
	testkit.Until(t, "another client to get the memory", func() bool { return competingHold.TryGrow(keys * size) })
	testkit.Until(t, "the stream to be reset", func() bool { return !m.keys.watches.Watched() })

	competingHold.Release()
	thaw()
	if resp := <-watch; len(resp.Events) != keys {
		t.Errorf("%d events after the reset: %v", len(resp.Events), resp.Err())
	}
}

func TestWatchMemory_leakedWatchesAreRefused(t *testing.T) {
	m := startSmallMember(t, 16<<20)
	client := m.etcd(t, m.urls[0])
	key := strings.Repeat("k", 32<<10)
	create := func(ctx context.Context) error {
		resp := <-client.Watch(ctx, key, clientv3.WithCreatedNotify())
		return resp.Err()
	}

	must(t, create(t.Context())) // keeps the stream open
	leak, cancel := context.WithCancel(t.Context())
	var err error
	for i := 0; i < 210 && err == nil; i++ { // the share of one client is 210 such keys
		err = create(leak)
	}
	if !errors.Is(err, rpctypes.ErrTooManyRequests) {
		t.Errorf("the last watch: %v", err)
	}

	cancel()
	testkit.Until(t, "the memory of the watches to be free", func() bool { return m.held(budget.Streams) < 256<<10 })
	must(t, create(t.Context()))
}

func TestWatchMemory_resumedWatchesOutlastRefusals(t *testing.T) {
	m := startSmallMember(t, 64<<20)
	conns := make(chan net.Conn, 100)
	dialer := grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
		conns <- c
		return c, err
	})
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{m.addr()}, DialOptions: []grpc.DialOption{dialer}})
	must(t, err)
	defer client.Close()

	var watches []clientv3.WatchChan
	for range 2 { // only one stream of a connection is exempt
		watcher := clientv3.NewWatcher(client)
		defer watcher.Close()
		end := clientv3.WithRange(strings.Repeat("b", includedWatchBytes))
		watches = append(watches, watcher.Watch(t.Context(), "a/", end))
	}

	release := m.exhaust(budget.Streams)
	must(t, (<-conns).Close())
	testkit.Until(t, "a stream and a watch to be refused", func() bool {
		return m.log.Has("refused a client", `"streams"`) && (m.log.Has("refused a client", `"memory"`) || m.opts.GRPCServer)
	})

	release()
	m.fill(1, 1)
	for _, watch := range watches {
		if resp := <-watch; len(resp.Events) != 1 {
			t.Errorf("%d events after the refusals: %v", len(resp.Events), resp.Err())
		}
	}
}

func TestWatchMemory_admittedStreamGetsItsFirstWatches(t *testing.T) {
	m := startSmallMember(t, 64<<20)
	client := m.etcd(t, m.urls[0])
	client.Watch(t.Context(), "a")
	defer m.exhaust(budget.Streams)()
	if resp := <-client.Watch(t.Context(), "b", clientv3.WithCreatedNotify()); !resp.Created || resp.Err() != nil {
		t.Errorf("the watch was not created: %v", resp.Err())
	}
}

func TestLockMemory_refusedBeforeItsKeyIsWritten(t *testing.T) {
	m := startSmallMember(t, 64<<20)
	request := &lockpb.LockRequest{Name: []byte("a")}
	_, err := m.locks.Lock(t.Context(), request)
	must(t, err)
	defer m.exhaust(budget.Streams)()
	_, err = m.locks.Lock(t.Context(), &lockpb.LockRequest{Name: []byte("b")})
	if status.Convert(err).Message() != rpctypes.ErrTooManyRequests.Error() || len(m.keys.keys(t, "b/")) > 0 {
		t.Errorf("%v, with the keys %q", err, m.keys.keys(t, "b/"))
	}
}

func TestObserveMemory_delaysValues(t *testing.T) {
	const size = 20 << 10
	m := startSmallMember(t, 64<<20)
	m.fill(1, size)
	s, err := m.elections.Observe(t.Context(), &lockpb.LeaderRequest{Name: []byte("a")})
	must(t, err)
	_, err = s.Recv()
	must(t, err)

	release := m.exhaust(budget.Events)
	m.fill(1, size+1)
	m.fill(1, size+2)
	m.awaitContention()
	release()

	for _, want := range []int{size + 1, size + 2} {
		if resp, err := s.Recv(); len(resp.GetKv().GetValue()) != want {
			t.Fatalf("got %d bytes, want %d: %v", len(resp.GetKv().GetValue()), want, err)
		}
	}
	m.awaitNoEvents()
}
