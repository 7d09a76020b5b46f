package member

import (
	"errors"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/mesh"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// next returns the channel that the committer closes after its next commit.
func (c *committer) next() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.committed
}

// runCommitter runs the committer of a member that has no node.
func runCommitter(t *testing.T, m *Member) {
	done := make(chan struct{})
	go func() { defer close(done); m.committer.run() }()
	t.Cleanup(func() { m.cancel(); <-done })
}

// applyPut applies a put to a member's machine, as raft would.
func applyPut(t *testing.T, m *Member, index uint64, size int) {
	t.Helper()
	data, err := fsm.AppendRequest(fsm.AppendHeader(nil, 2, index), fsm.KindPut, fsm.Origin{},
		&pb.PutRequest{Key: []byte("k"), Value: make([]byte, size)})
	if err != nil {
		t.Fatal(err)
	}
	m.machine.Command(index, 2, 0, data)
	m.machine.Publish()
}

func configure(m *Member, conf *conclavepb.Configuration) {
	m.machine.Configure(1, 1, conf)
	m.machine.Publish()
}

// The committer writes soon after a change, and sleeps while there is none.
func TestCommitter_sleepsWhenIdle(t *testing.T) {
	t.Parallel()
	f := newFixtures(t, 1)[0]
	configure(f.Member, f.conf)
	runCommitter(t, f.Member)

	for index := uint64(2); index < 5; index++ {
		applyPut(t, f.Member, index, 1)
		if err := f.committer.await(testContext(t), func() bool { i, _ := f.machine.Synced().Position(); return i == index }); err != nil {
			t.Fatal(err)
		}
	}

	// The last round may not be announced yet, and one more may have been requested meanwhile.
	deadline := time.After(7 * commitInterval)
	for range 3 {
		select {
		case <-f.committer.next():
		case <-deadline:
			return
		}
	}
	t.Fatal("the committer woke without any change")
}

// A commit that is due does not wait for the commit interval.
func TestCommitter_dueCommitsAtOnce(t *testing.T) {
	f := newFixtures(t, 1)[0]
	configure(f.Member, f.conf)
	for index := uint64(2); index < 40; index++ {
		applyPut(t, f.Member, index, 1<<20)
	}
	if len(f.committer.full) != 1 {
		t.Fatal("38 MiB of changes did not trigger an early commit")
	}
}

// hangCommits starts a cluster in which the commits of one member never return. It returns the channel of
// that member's fatal error.
func hangCommits(t *testing.T, members int) <-chan error {
	t.Helper()
	all := newFixturesWith(t, members, steadyElection)
	fatal := make(chan error, 1)
	entered := make(chan struct{}, 1)
	release := make(chan struct{})

	all[0].cfg.Fatal = func(err error) { fatal <- err }
	all[0].committer.hangTimeout = 20 * time.Millisecond
	all[0].committer.write = func() error {
		wait.Signal(entered)
		<-release
		return nil
	}
	for _, f := range all {
		f.start(t)
	}
	t.Cleanup(func() { close(release) })

	<-entered
	return fatal
}

// If a commit hangs, the process exits, because the commit cannot be canceled.
func TestCommitter_hangEndsTheProcess(t *testing.T) {
	select {
	case err := <-hangCommits(t, 3):
		t.Log(err)
	case <-time.After(time.Minute):
		t.Error("the member keeps running")
	}
}

func TestCommitter_waitsIfNoQuorumCouldContinue(t *testing.T) {
	select {
	case err := <-hangCommits(t, 1):
		t.Errorf("the only member exits: %v", err)
	case <-time.After(200 * time.Millisecond):
	}
}

// While the state file is far behind, a member delays requests before they take memory, and refuses
// the batches of other members. It accepts them when the file has caught up.
func TestMember_delaysWhileTheDiskIsBehind(t *testing.T) {
	all := newFixturesWith(t, 3, steadyElection)
	diskReady := make(chan struct{})
	release := sync.OnceFunc(func() { close(diskReady) })
	for _, f := range all {
		f.backlogLimit = 1 << 20
		f.committer.write = func() error { <-diskReady; return f.machine.Commit() }
		f.start(t)
	}
	t.Cleanup(release)

	put := func(f *fixture) error {
		_, err := f.Put(testContext(t), &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 100<<10)})
		return err
	}
	if err := put(all[0]); err != nil {
		t.Fatal(err)
	}

	leader, follower := leaderAndFollower(t, all)
	for leader.machine.Backlog() < leader.backlogLimit/2*3 {
		if err := put(leader); err != nil {
			t.Fatal(err)
		}
	}

	delayed := make(chan error, 1)
	go func() { delayed <- put(leader) }()

	payload, err := proto.Marshal(&conclavepb.Forward{Term: leader.node.Term(), Batch: 1 << 40, Payload: putEntry(t, leader.node.Term(), 1<<40, "f")})
	if err != nil {
		t.Fatal(err)
	}
	var refused *mesh.CallError
	if _, err := follower.peer.Call(testContext(t), leader.ID(), kindForward, payload); !errors.As(err, &refused) || refused.Code != mesh.CodeBusy {
		t.Fatalf("a forwarded batch: %v", err)
	}
	if len(delayed) > 0 {
		t.Fatalf("a request did not wait: %v", <-delayed)
	}

	release()
	if err := errors.Join(<-delayed, put(follower)); err != nil {
		t.Fatal(err)
	}
}

// Applied entries are in the state file soon, also after an idle time. The committer of an idle
// member sleeps.
func TestCommitter_idlesAndWakes(t *testing.T) {
	t.Parallel()
	f := startCluster(t, 1)[0]
	synced := func() uint64 {
		index, _ := f.machine.Synced().Position()
		return index
	}

	for range 3 {
		if _, err := f.Put(testContext(t), &pb.PutRequest{Key: []byte("k")}); err != nil {
			t.Fatal(err)
		}

		written := time.Now()
		for synced() < f.View().Applied {
			if time.Since(written) > time.Minute {
				t.Fatalf("synced to %d of %d", synced(), f.View().Applied)
			}
			time.Sleep(time.Millisecond)
		}
		awaitIdleCommitter(t, f)
	}
}

// awaitIdleCommitter waits until the committer has done nothing for three of its intervals.
func awaitIdleCommitter(t *testing.T, f *fixture) {
	t.Helper()
	deadline := time.Now().Add(time.Minute)
	for time.Now().Before(deadline) {
		f.committer.mu.Lock()
		next := f.committer.committed
		f.committer.mu.Unlock()
		select {
		case <-next:
		case <-time.After(3 * commitInterval):
			return
		}
	}
	t.Fatal("the committer of an idle member never sleeps")
}
