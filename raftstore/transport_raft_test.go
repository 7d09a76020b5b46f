package raftstore

import (
	"fmt"
	"io"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// toyFSM keeps the committed entries.
type toyFSM struct {
	mu   sync.Mutex
	data []string
	mesh *Mesh // gets each applied index, on leaders and followers; may be nil
}

func (f *toyFSM) Apply(l *raft.Log) any {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.data = append(f.data, string(l.Data))
	if f.mesh != nil {
		f.mesh.pushCommit(l.Index)
	}
	return nil
}

func (f *toyFSM) Snapshot() (raft.FSMSnapshot, error) { return nil, raft.ErrNothingNewToSnapshot }
func (f *toyFSM) Restore(io.ReadCloser) error         { return nil }

func (f *toyFSM) all() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.data)
}

// toyMember is one hashicorp/raft node on a mesh, with everything in memory.
type toyMember struct {
	id   uint64
	mesh *Mesh
	raft *raft.Raft
	fsm  *toyFSM
	logs *raft.InmemStore
}

// toyCluster starts voters 1 to n, and pushes commits as a Node does.
func toyCluster(t *testing.T, net *faultNet, n int, commitTimeout time.Duration) []*toyMember {
	t.Helper()
	members := clusterWithoutPush(t, net, n, commitTimeout)
	for _, m := range members {
		m.fsm.mu.Lock()
		m.fsm.mesh = m.mesh
		m.fsm.mu.Unlock()
	}
	return members
}

// clusterWithoutPush is a toyCluster that does not push commits automatically.
func clusterWithoutPush(t *testing.T, net *faultNet, n int, commitTimeout time.Duration) []*toyMember {
	t.Helper()
	var conf raft.Configuration
	var ids []uint64
	for id := uint64(1); id <= uint64(n); id++ {
		ids = append(ids, id)
		conf.Servers = append(conf.Servers, raft.Server{
			ID: raft.ServerID(memberText(id)), Address: raft.ServerAddress(memURL(id)),
		})
	}

	var members []*toyMember
	for _, id := range ids {
		m := &toyMember{id: id, mesh: net.startMesh(id, zerolog.Nop()), fsm: &toyFSM{}, logs: raft.NewInmemStore()}
		m.mesh.Handle(kindEcho, echo)
		m.mesh.SetPeers(memPeers(id, ids...))

		cfg := raft.DefaultConfig()
		cfg.LocalID = raft.ServerID(memberText(id))
		cfg.ElectionTimeout = time.Second
		cfg.HeartbeatTimeout = 500 * time.Millisecond
		cfg.LeaderLeaseTimeout = 500 * time.Millisecond
		cfg.CommitTimeout = commitTimeout
		cfg.MaxAppendEntries = 16
		cfg.Logger = hclog.NewNullLogger()

		snaps := raft.NewInmemSnapshotStore()
		trans := servingTransport(m.mesh, allDurable{})
		if err := raft.BootstrapCluster(cfg, m.logs, m.logs, snaps, trans, conf); err != nil {
			t.Fatal(err)
		}
		r, err := raft.NewRaft(cfg, m.fsm, m.logs, m.logs, snaps, trans)
		if err != nil {
			t.Fatal(err)
		}

		m.raft = r
		members = append(members, m)
	}
	return members
}

func stopAll(t *testing.T, members []*toyMember) {
	t.Helper()
	for _, m := range members {
		if err := m.raft.Shutdown().Error(); err != nil {
			t.Error(err)
		}
		m.mesh.Close()
	}
}

// leaderOf waits until a majority of members follows one of them, and returns that one.
func leaderOf(t *testing.T, members []*toyMember) *toyMember {
	t.Helper()
	var lead *toyMember
	testkit.Until(t, "a leader", func() bool {
		lead = nil
		for _, m := range members {
			if m.raft.State() == raft.Leader && m.raft.VerifyLeader().Error() == nil {
				lead = m
			}
		}
		return lead != nil
	})
	return lead
}

func (m *toyMember) apply(t *testing.T, data string) {
	t.Helper()
	if err := m.raft.Apply([]byte(data), 5*time.Second).Error(); err != nil {
		t.Fatalf("%s: %v", data, err)
	}
}

func TestTransport_clusterSurvivesCut(t *testing.T) { synctest.Test(t, clusterSurvivesCut) }

func clusterSurvivesCut(t *testing.T) {
	net := newFaultNet(1)
	members := toyCluster(t, net, 3, 50*time.Millisecond)
	defer stopAll(t, members)
	lead := leaderOf(t, members)

	var futures []raft.ApplyFuture
	var want []string
	for i := range 1000 {
		want = append(want, fmt.Sprint("entry ", i))
		futures = append(futures, lead.raft.Apply([]byte(want[i]), 5*time.Second))
	}
	for _, f := range futures {
		if err := f.Error(); err != nil {
			t.Fatal(err)
		}
	}

	net.isolate(lead.id, 1, 2, 3)
	majority := slices.DeleteFunc(slices.Clone(members), func(m *toyMember) bool { return m == lead })
	next := leaderOf(t, majority)
	next.apply(t, "after the cut")
	want = append(want, "after the cut")

	// The old leader must remove the entries that it accepts while it is cut off.
	lost := lead.raft.Apply([]byte("lost"), time.Second)
	net.heal()
	for _, m := range members {
		testkit.Until(t, "all have the same", func() bool { return slices.Equal(m.fsm.all(), want) })
	}
	if lost.Error() == nil {
		t.Error("an isolated leader committed an entry")
	}

	if addr, id := next.raft.LeaderWithID(); string(addr) != memberText(next.id) || addr != raft.ServerAddress(id) {
		t.Errorf("the leader is known as %q, %q", addr, id)
	}
}

func TestTransport_leadershipTransfer(t *testing.T) { synctest.Test(t, leadershipTransfer) }

func leadershipTransfer(t *testing.T) {
	members := toyCluster(t, newFaultNet(1), 3, 50*time.Millisecond)
	defer stopAll(t, members)
	lead := leaderOf(t, members)
	lead.apply(t, "x")
	if err := lead.raft.LeadershipTransfer().Error(); err != nil {
		t.Fatal(err)
	}
	if next := leaderOf(t, members); next == lead {
		t.Error("still the leader")
	}
}

// Followers must learn of a commit from the push alone, before any fake time passes. The library
// itself would tell them after ten seconds.
func TestTransport_commitIsPushed(t *testing.T) { synctest.Test(t, commitIsPushed) }

func commitIsPushed(t *testing.T) {
	members := clusterWithoutPush(t, newFaultNet(1), 3, 10*time.Second)
	defer stopAll(t, members)
	lead := leaderOf(t, members)

	caughtUp := func() bool {
		for _, m := range members {
			if m.raft.CommitIndex() < lead.raft.CommitIndex() {
				return false
			}
		}
		return true
	}

	for i := range 50 {
		lead.apply(t, fmt.Sprint("entry ", i))
		synctest.Wait()
		if caughtUp() {
			t.Fatal("ineffective test: followers learn of commits without a push")
		}

		start := time.Now()
		lead.mesh.pushCommit(lead.raft.CommitIndex())
		synctest.Wait()
		if !caughtUp() || time.Since(start) > 0 {
			t.Fatalf("entry %d: not pushed at once", i)
		}
	}
}

// A follower that only a deposed leader reaches has uncommitted entries from that leader's term.
// When the deposed leader learns its successor's commit index, it must not send that to the
// follower.
func TestTransport_deposedLeaderPushesNothing(t *testing.T) { synctest.Test(t, deposedLeader) }

func deposedLeader(t *testing.T) {
	net := newFaultNet(1)
	members := toyCluster(t, net, 5, 50*time.Millisecond)
	defer stopAll(t, members)
	lead := leaderOf(t, members)
	lead.apply(t, "before")
	time.Sleep(time.Second)

	majority := slices.DeleteFunc(slices.Clone(members), func(m *toyMember) bool { return m == lead })
	stranded, majority := majority[0], majority[1:]
	for _, m := range majority {
		net.cut(lead.id, m.id)
		net.cut(stranded.id, m.id)
	}

	for range 5 {
		lead.raft.Apply([]byte("never agreed"), time.Second)
	}
	next := leaderOf(t, majority)
	for range 3 {
		next.apply(t, "agreed")
	}
	if stranded.raft.LastIndex() < next.raft.LastIndex() {
		t.Fatal("the follower left behind holds nothing that could be committed by mistake")
	}

	for _, m := range majority {
		net.set(lead.id, m.id, linkFault{})
		net.set(m.id, lead.id, linkFault{})
	}
	want := []string{"before", "agreed", "agreed", "agreed"}
	testkit.Until(t, "the deposed leader follows", func() bool { return slices.Equal(lead.fsm.all(), want) })
	synctest.Wait()
	if got := stranded.fsm.all(); !slices.Equal(got, want[:1]) {
		t.Errorf("the follower left behind applied %q", got)
	}

	net.heal()
	testkit.Until(t, "it catches up", func() bool { return slices.Equal(stranded.fsm.all(), want) })
}
