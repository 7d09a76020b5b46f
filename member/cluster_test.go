package member

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/base/override"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/mesh"
	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

func TestMain(m *testing.M) {
	override.LogSegmentBytes = 4 << 20
	testkit.RunParallel(m)
}

// parallelUnlessShort is for tests that keep members busy. Several of them under the race detector
// would delay heartbeats enough to cause elections.
func parallelUnlessShort(t *testing.T) {
	if !testing.Short() {
		t.Parallel()
	}
}

const (
	testElection = 200 * time.Millisecond
	// steadyElection is for tests that need one leader throughout, on a busy machine too. The first
	// election does not wait for it.
	steadyElection = 8 * time.Second
	// testRequestTimeout outlasts a series of elections on a slow disk.
	testRequestTimeout = 20 * time.Second
)

// fixture is one member of a cluster in this process, with real connections.
type fixture struct {
	*Member
	listener net.Listener
	peer     *raftstore.Mesh
	reg      *prometheus.Registry
	dir      string
	conf     *conclavepb.Configuration
	election time.Duration
	joining  bool // was added to a running cluster

	mu    sync.Mutex
	conns map[net.Conn]bool // dialled by this member
}

// newFixtures prepares n members that have sessions but no log yet.
func newFixtures(t testing.TB, n int) []*fixture {
	t.Helper()
	return newFixturesWith(t, n, testElection)
}

// newFixturesWith is newFixtures with an election timeout.
func newFixturesWith(t testing.TB, n int, election time.Duration) []*fixture {
	t.Helper()
	conf := &conclavepb.Configuration{}
	var listeners []net.Listener
	for i := range n {
		ln, url := listenPeer(t)
		listeners = append(listeners, ln)
		conf.Servers = append(conf.Servers, &conclavepb.Server{Id: uint64(i + 1), PeerUrls: []string{url}})
	}

	var all []*fixture
	for i, ln := range listeners {
		all = append(all, newFixture(t, uint64(i+1), ln, conf, election))
	}
	return all
}

// listenPeer returns a peer listener and its URL, for a member that has no ID yet.
func listenPeer(t testing.TB) (net.Listener, string) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	return ln, "http://" + ln.Addr().String()
}

// newFixture makes a member with an id, which has sessions with the members of conf.
func newFixture(t testing.TB, id uint64, ln net.Listener, conf *conclavepb.Configuration, election time.Duration) *fixture {
	t.Helper()
	f := &fixture{listener: ln, reg: prometheus.NewRegistry(), dir: t.TempDir(), conf: conf, election: election, conns: map[net.Conn]bool{}}
	f.peer = raftstore.NewMesh(mesh.Config{
		Self: id, ClusterID: 7, Instance: fmt.Sprintf("i%d", id), Starts: fmt.Sprintf("a,o%d", id), ElectionTimeout: election,
		Dial: f.dial, Log: zerolog.Nop(), Registry: f.reg,
	})
	t.Cleanup(f.peer.Close)
	f.peer.Serve(f.listener)

	peers := map[uint64][]string{}
	for _, s := range conf.Servers {
		if s.Id != id {
			peers[s.Id] = s.PeerUrls
		}
	}
	f.peer.SetPeers(peers)

	machine, err := fsm.Open(fsm.Options{Path: filepath.Join(f.dir, "db"), Quota: 64 << 20, PruneApart: true, Checksums: true, Log: zerolog.Nop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { machine.Close() })
	f.peer.KnowRemoved(func(id uint64) bool { return machine.View().Members.Removed(id) })

	f.Member = New(Config{
		ID: id, ClusterID: 7, Name: fmt.Sprintf("m%d", id), Starts: fmt.Sprintf("a,o%d", id), RequestTimeout: testRequestTimeout,
		MaxRequestBytes: 1 << 20, FirstBatch: id << 48,
		StrictReconfig: true, MaxLearners: 1, HealthInterval: time.Nanosecond, MemberID: testMemberID, SameURL: strings.EqualFold,
		Fatal: func(err error) { t.Errorf("member %d: %v", id, err) },
		Log:   zerolog.Nop(), Registry: f.reg,
	}, f.peer, machine)
	return f
}

func (f *fixture) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := (&net.Dialer{}).DialContext(ctx, network, addr)
	if err == nil {
		f.mu.Lock()
		f.conns[conn] = true
		f.mu.Unlock()
	}
	return conn, err
}

// closeConns breaks every connection that this member dialled.
func (f *fixture) closeConns() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for conn := range f.conns {
		conn.Close()
		delete(f.conns, conn)
	}
}

// start opens the member's log and starts it.
func (f *fixture) start(t testing.TB) {
	t.Helper()
	node, err := raftstore.Open(raftstore.Config{
		Dir: filepath.Join(f.dir, "wal"), Self: f.ID(), Mesh: f.peer, Machine: f.machine, Bootstrap: f.conf, Join: f.joining,
		OpenTerm:        func(term uint64) []byte { return OpenTerm(f.ID(), term) },
		ElectionTimeout: f.election, RequestTimeout: f.cfg.RequestTimeout, PreVote: true, CommitAwaited: f.AwaitsCommits,
		Log: zerolog.Nop(), Registry: f.reg,
	})
	if err != nil {
		t.Fatal(err)
	}

	f.Start(node)
	t.Cleanup(func() {
		if f.election == steadyElection {
			f.peer.Close() // a handover to a member that has stopped may take an election timeout
		}
		if err := node.Close(); err != nil {
			t.Error(err)
		}
		f.Stop()
	})
}

// startCluster starts n members and waits until a write succeeds and the feature level is raised.
func startCluster(t testing.TB, n int) []*fixture {
	t.Helper()
	return startClusterWith(t, n, func(*Config) {})
}

// startClusterWith is startCluster with a change to each member's configuration.
func startClusterWith(t testing.TB, n int, change func(*Config)) []*fixture {
	t.Helper()
	return startAll(t, newFixtures(t, n), change)
}

// startSteadyCluster is startCluster with a leader that stays.
func startSteadyCluster(t testing.TB, n int) []*fixture {
	t.Helper()
	return startAll(t, newFixturesWith(t, n, steadyElection), func(*Config) {})
}

func startAll(t testing.TB, all []*fixture, change func(*Config)) []*fixture {
	t.Helper()
	for _, f := range all {
		change(&f.cfg)
		f.start(t)
	}
	for _, f := range all {
		if _, err := f.Put(testContext(t), &pb.PutRequest{Key: []byte("started")}); err != nil {
			t.Fatal(err)
		}
	}
	for _, f := range all {
		if err := f.AwaitLevel(testContext(t)); err != nil {
			t.Fatal(err)
		}
	}
	return all
}

func testContext(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// leaderAndFollower returns the leader and a member that follows it.
func leaderAndFollower(t testing.TB, all []*fixture) (leader, other *fixture) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(2 * time.Millisecond) {
		id := all[0].Leader()
		for i, f := range all {
			if f.ID() == id && f.Leader() == id {
				return f, all[(i+1)%len(all)]
			}
		}
	}
	t.Fatal("no leader")
	return nil, nil
}

// moveLeader transfers leadership. It retries if the transferee briefly lags, or the transfer times out on a busy
// machine. ErrNotLeader is accepted, because it means that an election has already changed the leader.
func moveLeader(t testing.TB, from, to *fixture) {
	t.Helper()
	ctx := testContext(t)
	err := ErrBadTransferee
	for (errors.Is(err, ErrBadTransferee) || errors.Is(err, ErrTransferTimeout)) && ctx.Err() == nil {
		err = from.MoveLeader(ctx, to.ID())
	}
	if err != nil && !errors.Is(err, ErrNotLeader) {
		t.Fatal(err)
	}
}
