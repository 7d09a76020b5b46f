package raftstore

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
)

// dynamicCluster is a cluster to which members are added. Tests with several voters run in fake time,
// because a slow disk or a busy machine would depose the leader.
type dynamicCluster struct {
	t     *testing.T
	net   *faultNet
	nodes map[uint64]*Node
}

const dynamicElectionTimeout = 400 * time.Millisecond

// emptyDynamicCluster returns a cluster without members.
func emptyDynamicCluster(t *testing.T) *dynamicCluster {
	g := &dynamicCluster{t: t, net: newFaultNet(1), nodes: map[uint64]*Node{}}
	g.net.election = dynamicElectionTimeout
	return g
}

// start opens a member, either with a first membership, or joining one whose servers it gets as
// peers.
func (g *dynamicCluster) start(id uint64, first, peers *conclavepb.Configuration) *Node {
	g.t.Helper()
	reg := prometheus.NewRegistry()
	mesh := g.net.startMesh(id, zerolog.Nop())
	if peers != nil {
		mesh.SetPeers(peerURLs(encodeConfiguration(peers), id))
	}

	node, err := Open(Config{
		Dir: g.t.TempDir(), Self: id, Mesh: mesh, Machine: &toyMachine{}, Bootstrap: first, Join: first == nil,
		OpenTerm:        func(uint64) []byte { return []byte("open") },
		ElectionTimeout: dynamicElectionTimeout, RequestTimeout: testTimeout,
		PreVote: true, Log: zerolog.Nop(), Registry: reg,
	})
	if err != nil {
		g.t.Fatal(err)
	}

	g.t.Cleanup(func() { node.Close(); mesh.Close() })
	g.nodes[id] = node
	return node
}

// newDynamicCluster starts members 1 to n.
func newDynamicCluster(t *testing.T, n int) *dynamicCluster {
	g := emptyDynamicCluster(t)
	conf := &conclavepb.Configuration{}
	for id := range uint64(n) {
		conf.Servers = append(conf.Servers, &conclavepb.Server{Id: id + 1, PeerUrls: []string{memURL(id + 1)}})
	}
	for _, s := range conf.Servers {
		g.start(s.Id, conf, nil)
	}
	return g
}

// leader waits for a leader whose term is open and whose id is not in the given ones.
func (g *dynamicCluster) leader(except ...uint64) *Node {
	g.t.Helper()
	var all []*Node
	for id, n := range g.nodes {
		skip := false
		for _, e := range except {
			skip = skip || e == id
		}
		if !skip {
			all = append(all, n)
		}
	}
	return leaderAmong(g.t, all, 0)
}

// change makes a change through the current leader, based on the newest membership.
func (g *dynamicCluster) change(c Change) {
	g.t.Helper()
	testkit.Until(g.t, fmt.Sprintf("change %+v", c), func() bool {
		leader := g.leader()
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		index, _ := leader.Membership()
		_, err := leader.Change(ctx, index, c)
		if err != nil && !errors.Is(err, ErrNotLeader) && !errors.Is(err, ErrMembershipChanged) {
			g.t.Fatal(err)
		}
		return err == nil
	})
}

func (g *dynamicCluster) propose(text string) {
	g.t.Helper()
	leader := g.leader()
	propose(g.t, leader, leader.Term(), text)
}

func server(n *Node, id uint64) *conclavepb.Server {
	_, conf := n.Membership()
	return serverOf(conf, id)
}

// A voter can be added before it runs. The other members continue, and it gets its vote when it is
// up to date. If it had its vote at once, a cluster of one member would stop.
func TestNode_addedVoterWaitsForItsVote(t *testing.T) { synctest.Test(t, addedVoterWaitsForItsVote) }

func addedVoterWaitsForItsVote(t *testing.T) {
	g := newDynamicCluster(t, 1)
	g.propose("before")
	g.change(Change{Op: OpAdd, ID: 2, PeerURLs: []string{memURL(2)}})
	if s := server(g.nodes[1], 2); s == nil || !s.Pending || s.Learner {
		t.Fatalf("added as %v", s)
	}

	for i := range 20 {
		g.propose(fmt.Sprint("while it is away ", i))
	}
	if s := server(g.nodes[1], 2); !s.Pending {
		t.Fatal("a member that never ran has a vote")
	}

	_, conf := g.nodes[1].Membership()
	g.start(2, nil, conf)
	testkit.Until(t, "a vote for the added member", func() bool {
		s := server(g.nodes[1], 2)
		return !s.Pending && !s.Learner
	})
	testkit.Until(t, "everything on the added member", func() bool {
		return len(g.nodes[2].cfg.Machine.(*toyMachine).all()) == 21
	})
	g.propose("by two")
}

// An added voter that runs and is up to date still gets no vote while the others of the new
// majority do not answer.
func TestNode_pendingNeedsTheNewMajority(t *testing.T) {
	g := newDynamicCluster(t, 3)
	leader := g.leader()
	conf := &conclavepb.Configuration{Servers: []*conclavepb.Server{
		{Id: 1}, {Id: 2}, {Id: 3}, {Id: 8, Pending: true}, {Id: 9, Learner: true},
	}}
	if leader.readyToPromote(conf, 8) {
		t.Fatal("a member that does not answer would get a vote")
	}

	for id, n := range g.nodes {
		if n != leader {
			n.cfg.Mesh.Close()
			conf.Servers[3].Id = id // caught up until a moment ago
		}
	}
	if leader.readyToPromote(conf, conf.Servers[3].Id) {
		t.Fatal("a vote would be given without a majority of the new membership")
	}
}

func TestNode_learnerPromotedOnRequest(t *testing.T) { synctest.Test(t, learnerPromotedOnRequest) }

func learnerPromotedOnRequest(t *testing.T) {
	g := newDynamicCluster(t, 1)
	g.change(Change{Op: OpAddLearner, ID: 2, PeerURLs: []string{memURL(2)}})
	_, conf := g.nodes[1].Membership()
	g.start(2, nil, conf)
	g.propose("x")
	testkit.Until(t, "a caught-up learner", func() bool {
		return g.nodes[1].caughtUp(context.Background(), 2, g.nodes[1].CommitIndex())
	})

	if s := server(g.nodes[1], 2); !s.Learner {
		t.Fatal("a learner was promoted automatically")
	}
	if err := g.nodes[1].MoveLeader(context.Background(), 2); !errors.Is(err, ErrBadTransferee) {
		t.Fatalf("leadership to a learner: %v", err)
	}

	g.change(Change{Op: OpPromote, ID: 2})
	if s := server(g.nodes[1], 2); s.Learner || s.Pending {
		t.Fatalf("promoted to %v", s)
	}
}

func TestNode_updateKeepsSuffrage(t *testing.T) {
	g := newDynamicCluster(t, 1)
	g.change(Change{Op: OpAdd, ID: 2, PeerURLs: []string{"http://127.0.0.1:1"}})
	g.change(Change{Op: OpAddLearner, ID: 3, PeerURLs: []string{"http://127.0.0.1:2"}})
	for id := range uint64(3) {
		g.change(Change{Op: OpUpdate, ID: id + 1, PeerURLs: []string{fmt.Sprintf("http://127.0.0.1:1%d", id+1)}})
	}

	_, conf := g.nodes[1].Membership()
	want := "1 [http://127.0.0.1:11] false false, 2 [http://127.0.0.1:12] true false, 3 [http://127.0.0.1:13] false true, "
	got := ""
	for _, s := range conf.Servers {
		got += fmt.Sprintf("%d %v %v %v, ", s.Id, s.PeerUrls, s.Pending, s.Learner)
	}
	if got != want {
		t.Fatalf("membership %s, want %s", got, want)
	}
}

// Each change is made to the membership that its caller read, or not at all.
func TestNode_changeOfOldMembership(t *testing.T) {
	g := newDynamicCluster(t, 1)
	leader := g.leader()
	old, _ := leader.Membership()
	g.change(Change{Op: OpAddLearner, ID: 2, PeerURLs: []string{"http://127.0.0.1:1"}})
	_, err := leader.Change(context.Background(), old, Change{Op: OpAddLearner, ID: 3, PeerURLs: []string{"http://127.0.0.1:2"}})
	if !errors.Is(err, ErrMembershipChanged) {
		t.Fatalf("got %v", err)
	}
	// The same holds if raft finds the difference, because the entry came after the caller had
	// read.
	leader.members.mu.Lock()
	leader.members.index = old
	leader.members.mu.Unlock()
	_, err = leader.Change(context.Background(), old, Change{Op: OpAddLearner, ID: 3, PeerURLs: []string{"http://127.0.0.1:2"}})
	if !errors.Is(err, ErrMembershipChanged) {
		t.Fatalf("from raft: %v", err)
	}
}

func TestNode_removedMemberLeaves(t *testing.T) {
	for _, role := range []string{"leader", "follower"} {
		t.Run(role, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { removedMemberLeaves(t, role) })
		})
	}
}

func removedMemberLeaves(t *testing.T, role string) {
	g := newDynamicCluster(t, 3)
	leader := g.leader()
	target := leader
	for _, n := range g.nodes {
		if role == "follower" && n != leader {
			target = n
		}
	}

	g.change(Change{Op: OpRemove, ID: target.cfg.Self})
	if role == "leader" {
		select {
		case <-target.Gone():
		case <-time.After(testTimeout):
			t.Fatal("the leader did not notice its removal")
		}
	}

	newLeader := g.leader(target.cfg.Self)
	propose(t, newLeader, newLeader.Term(), "without it")
	for id, n := range g.nodes {
		if id != target.cfg.Self {
			select {
			case <-n.Gone():
				t.Errorf("member %d considers itself removed", id)
			default:
			}
		}
	}
}

func TestNode_moveLeader(t *testing.T) { synctest.Test(t, moveLeader) }

func moveLeader(t *testing.T) {
	g := newDynamicCluster(t, 3)
	leader := g.leader()
	term := leader.Term()
	var to *Node
	for _, n := range g.nodes {
		if n != leader {
			to = n
		}
	}

	if err := to.MoveLeader(context.Background(), leader.cfg.Self); !errors.Is(err, ErrNotLeader) {
		t.Fatalf("request to a follower: %v", err)
	}
	if err := leader.MoveLeader(context.Background(), 77); !errors.Is(err, ErrBadTransferee) {
		t.Fatalf("to a stranger: %v", err)
	}

	testkit.Until(t, "a caught-up voter", func() bool {
		return leader.caughtUp(context.Background(), to.cfg.Self, leader.CommitIndex())
	})
	if err := leader.MoveLeader(context.Background(), to.cfg.Self); err != nil {
		t.Fatal(err)
	}
	if got := g.leader(); got != to || got.Term() != term+1 {
		t.Fatalf("member %d leads term %d, want member %d and term %d", got.cfg.Self, got.Term(), to.cfg.Self, term+1)
	}
}

// A stopping leader hands leadership over. The new leader is there quickly, and only one term
// later.
func TestNode_closeHandsOver(t *testing.T) { synctest.Test(t, closeHandsOver) }

func closeHandsOver(t *testing.T) {
	g := newDynamicCluster(t, 3)
	leader := g.leader()
	term := leader.Term()
	began := time.Now()
	leader.Close()
	next := g.leader(leader.cfg.Self)
	if next.Term() != term+1 {
		t.Errorf("the term went from %d to %d", term, next.Term())
	}
	if took := time.Since(began); took > 5*time.Second {
		t.Errorf("took %v", took)
	}
}

func TestNode_countsUnplannedElections(t *testing.T) { synctest.Test(t, countsUnplannedElections) }

func countsUnplannedElections(t *testing.T) {
	g := newDynamicCluster(t, 5)
	want := func(after string, elections uint64) {
		t.Helper()
		g.propose(after)
		synctest.Wait()

		var sum uint64
		for _, n := range g.nodes {
			sum += n.UnplannedElections()
		}
		if sum != elections {
			t.Fatalf("%d unplanned elections after %s, want %d", sum, after, elections)
		}
	}
	want("the formation", 0)

	first := g.leader()
	first.Close()
	second := g.leader(first.cfg.Self)
	delete(g.nodes, first.cfg.Self)
	want("a shutdown", 0)

	testkit.Must(t, second.restart("test", nil))
	want("the loss of the leader", 1)
}

// If raft is restarted, it continues with the same state and log.
func TestNode_restart(t *testing.T) { synctest.Test(t, restartKeepsState) }

func restartKeepsState(t *testing.T) {
	g := newDynamicCluster(t, 3)
	for i := range 3 {
		leader := g.leader()
		propose(t, leader, leader.Term(), fmt.Sprint(i))
		if err := leader.restart("test", nil); err != nil {
			t.Fatal(err)
		}
	}
	g.propose("last")
	for _, n := range g.nodes {
		testkit.Until(t, "everything, once", func() bool {
			return fmt.Sprint(n.cfg.Machine.(*toyMachine).all()) == "[0 1 2 last]"
		})
	}
}

// Propose never succeeds for a proposal that was not applied because raft was stopped.
func TestNode_proposeDuringRestart(t *testing.T) {
	g := newDynamicCluster(t, 1)
	leader := g.leader()

	done := make(chan struct{})
	acked := 0
	go func() {
		defer close(done)
		for i := 0; i < 5000 && acked < 300; i++ {
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			if leader.Propose(ctx, leader.Term(), []byte("x")) == nil {
				acked++
			}
			cancel()
		}
	}()

	for range 3 {
		if err := leader.restart("test", nil); err != nil {
			t.Fatal(err)
		}
		g.leader()
	}

	<-done
	if got := len(leader.cfg.Machine.(*toyMachine).all()); got < acked {
		t.Fatalf("%d acknowledged, %d applied", acked, got)
	}
}

// A transfer that never ends is noticed by the proposals refused because of it, and only if no
// other outcome comes in between.
func TestTransferWatch_stuck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = time.Second
		var w transferWatch
		for range 3 { // each transfer ends
			if w.stuck(raft.ErrLeadershipTransferInProgress, limit) {
				t.Fatal("reported as stuck at the first refusal")
			}
			time.Sleep(limit)
			if w.stuck(raft.ErrLeadershipTransferInProgress, limit) {
				t.Fatal("reported as stuck exactly at the limit")
			}
			if w.stuck(nil, limit) {
				t.Fatal("at a success")
			}
		}

		w.stuck(raft.ErrLeadershipTransferInProgress, limit)
		time.Sleep(limit + time.Millisecond)
		if !w.stuck(raft.ErrLeadershipTransferInProgress, limit) {
			t.Fatal("not noticed")
		}
	})
}

// After a transfer that never ends, raft is restarted. The cluster does not stay without a
// leader.
func TestNode_stuckTransferRestartsRaft(t *testing.T) {
	synctest.Test(t, testStuckTransferRestartsRaft)
}

func testStuckTransferRestartsRaft(t *testing.T) {
	g := newDynamicCluster(t, 3)
	leader := g.leader()
	before := leader.raft()
	testkit.Until(t, "raft restarted", func() bool {
		leader.checkStuckTransfer(raft.ErrLeadershipTransferInProgress)
		return leader.raft() != before
	})
	g.propose("after")
}

// A joining member keeps the peers that it was started with, while it applies memberships from
// before it was added.
func TestMembership_joinerKeepsItsPeers(t *testing.T) {
	g := emptyDynamicCluster(t)
	current := &conclavepb.Configuration{Servers: []*conclavepb.Server{
		{Id: 1, PeerUrls: []string{memURL(1)}}, {Id: 2, PeerUrls: []string{memURL(2)}}, {Id: 3, PeerUrls: []string{memURL(3)}, Pending: true},
	}}
	joiner := g.start(3, nil, current)

	listed := func() (ids []uint64) {
		for _, p := range joiner.cfg.Mesh.Peers() {
			ids = append(ids, p.ID)
		}
		return ids
	}

	joiner.onMembership(1, &conclavepb.Configuration{Servers: current.Servers[:1]})
	if got := listed(); len(got) != 2 {
		t.Fatalf("after a membership from before its addition, the member dials %v", got)
	}

	joiner.onMembership(2, &conclavepb.Configuration{Servers: current.Servers[1:]})
	if got := listed(); len(got) != 1 || got[0] != 2 {
		t.Fatalf("after its own membership it dials %v", got)
	}
}
