package raftstore

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// runScenario runs a cluster without clients in a bubble. Tests use it for steps that random
// schedules seldom or never take. All observations are checked as in a schedule.
func runScenario(t *testing.T, members int, test func(t *testing.T, s *simulation)) {
	t.Helper()
	runScenarioWith(t, schedule{seed: 1, members: members}, test)
}

func runScenarioWith(t *testing.T, sch schedule, test func(t *testing.T, s *simulation)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := newSimulation(sch, zerolog.Nop())
		s.noClients = true
		defer s.watchFatal()()
		for _, m := range s.members {
			s.start(m.id)
		}
		time.Sleep(simElection) // until members have one connection for each direction
		defer func() {
			s.terminateAll()
			if err := s.history.failure(); err != nil {
				t.Error(err)
			}
		}()
		test(t, s)
	})
}

// leader waits for a process that leads an open term.
func (s *simulation) leader(t *testing.T) (run *simRun, term uint64) {
	t.Helper()
	eventually(t, "a leader", func() bool {
		for _, run = range s.runs() {
			leadership, _ := run.node.Leadership()
			if term = leadership.Term; leadership.Leader == run.id && run.node.openTerm.Load() == term {
				return true
			}
		}
		return false
	})
	return run, term
}

// others returns all processes except one.
func (s *simulation) others(one *simRun) []*simRun {
	return slices.DeleteFunc(s.runs(), func(r *simRun) bool { return r == one })
}

// isolate cuts a member off.
func (s *simulation) isolate(id uint64) {
	for _, m := range s.members {
		s.net.isolate(id, m.id)
	}
}

// awaitApplied waits until every process has applied a value.
func (s *simulation) awaitApplied(t *testing.T, runs []*simRun, value string) {
	t.Helper()
	for _, run := range runs {
		eventually(t, value+" everywhere", func() bool { return run.machine.has(value) })
	}
}

// setFilter drops the appends and commit messages for which keep returns false.
func (n *faultNet) setFilter(keep func(m *raft.AppendEntriesRequest) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.filter = nil
	if keep != nil {
		n.filter = func(_, _ uint64, raw []byte) bool {
			m := appendIn(raw)
			return m == nil || keep(m)
		}
	}
}

// dropEntriesTo drops the appends to one member that have entries.
func (n *faultNet) dropEntriesTo(id uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.filter = func(_, to uint64, raw []byte) bool {
		m := appendIn(raw)
		return to != id || m == nil || len(m.Entries) == 0
	}
}

// A new leader has every acknowledged entry in its log, but may not know yet that they are
// committed. Until it knows, it answers no read, even if a majority confirms its term.
func TestNode_noReadBeforeTermIsOpen(t *testing.T) {
	runScenario(t, 3, func(t *testing.T, s *simulation) {
		old, term := s.leader(t)
		propose(t, old.node, term, "before")
		s.awaitApplied(t, s.runs(), "before")
		knownCommit := old.node.CommitIndex()

		// No follower learns that the next entry is committed.
		s.net.setFilter(func(m *raft.AppendEntriesRequest) bool { return m.LeaderCommitIndex <= knownCommit })
		propose(t, old.node, term, "acknowledged")
		last := old.node.LastIndex()
		for _, run := range s.runs() {
			eventually(t, "the entry in every log", func() bool { return run.node.LastIndex() >= last })
		}

		// The leader is gone, and entries of the next leader reach nobody. Only its heartbeats,
		// votes and confirmations arrive.
		s.isolate(old.id)
		s.net.setFilter(func(m *raft.AppendEntriesRequest) bool {
			return len(m.Entries) == 0 && m.LeaderCommitIndex <= knownCommit
		})

		var next *simRun
		eventually(t, "the next leader", func() bool {
			for _, run := range s.others(old) {
				if leadership, _ := run.node.Leadership(); leadership.Leader == run.id && leadership.Term > term {
					next = run
				}
			}
			return next != nil
		})

		for _, run := range s.others(old) { // the leader, and the member that asks it
			ctx, cancel := context.WithTimeout(context.Background(), simElection)
			if err := run.node.ReadIndex(ctx); err == nil && !run.machine.has("acknowledged") {
				t.Errorf("stale read on member %d", run.id)
			}
			cancel()
		}

		s.net.setFilter(nil)
		// Lost frames are noticed only after some seconds.
		eventually(t, "a read", func() bool { return next.node.ReadIndex(context.Background()) == nil })
		if !next.machine.has("acknowledged") {
			t.Fatal("a read misses what was acknowledged")
		}
	})
}

// A leader that is cut off confirms no read, although it still considers itself the leader.
func TestNode_cutOffLeaderConfirmsNothing(t *testing.T) {
	runScenario(t, 3, func(t *testing.T, s *simulation) {
		run, term := s.leader(t)
		propose(t, run.node, term, "x")
		s.isolate(run.id)
		ctx, cancel := context.WithTimeout(context.Background(), simElection/4)
		defer cancel()
		if leadership, _ := run.node.Leadership(); leadership.Leader != run.id {
			t.Fatal("the member does not consider itself the leader")
		}
		if err := run.node.ReadIndex(ctx); err == nil {
			t.Fatal("a leader without a majority confirmed a read")
		}
	})
}

// eventually waits for a condition in the simulation's fake time.
var eventually = testkit.Until
