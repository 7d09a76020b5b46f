package raftstore

import (
	"context"
	"testing"
	"time"
)

// awaitCaughtUp waits until the leader and the others have applied a value.
func (s *simulation) awaitCaughtUp(t *testing.T) (lead *simRun, term uint64) {
	t.Helper()
	lead, term = s.leader(t)
	propose(t, lead.node, term, "x")
	s.awaitApplied(t, s.runs(), "x")
	return lead, term
}

// removeUncommitted makes a leader begin to remove a member. The change is never committed.
func (s *simulation) removeUncommitted(t *testing.T, lead *simRun, id uint64) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), simElection/5)
	defer cancel()
	index, _ := lead.node.Membership()
	if _, err := lead.node.Change(ctx, index, Change{Op: OpRemove, ID: id}); err == nil {
		t.Fatal("it was committed")
	}
}

// A voter votes for a member that is missing in its newest, uncommitted membership. Otherwise no
// member could win.
func TestNode_votesWhateverItsMembership(t *testing.T) {
	runScenario(t, 3, func(t *testing.T, s *simulation) {
		old, term := s.awaitCaughtUp(t)
		next, third := s.others(old)[0], s.others(old)[1]

		s.isolate(old.id)
		s.removeUncommitted(t, old, next.id)
		if lead := s.awaitNewLeader(t, old, term); lead != next {
			eventually(t, "a caught-up voter", func() bool {
				return lead.node.MoveLeader(context.Background(), next.id) == nil
			})
		}
		eventually(t, "it leads", func() bool { term = next.node.openTerm.Load(); return next.node.Term() == term })
		propose(t, next.node, term, "y")

		s.isolate(next.id)
		eventually(t, "it leads no more", func() bool {
			now, _ := next.node.Leadership()
			return now.Leader != next.id
		})

		// An append from the term that the member led may still wait for a connection. It would
		// remove the entry that this test needs.
		if err := next.node.restart("a test", nil); err != nil {
			t.Fatal(err)
		}

		s.net.heal()
		s.isolate(third.id)
		s.net.reset(0, 0)
		lead := s.awaitNewLeader(t, old, term)
		if lead != next {
			t.Errorf("member %d leads without the newest entries", lead.id)
		}
		propose(t, lead.node, lead.node.Term(), "z")
	})
}

// A leader of four was cut off while it removed itself, and one member is down. The other two
// lack the entry that the old leader has.
func TestNode_leaderRemovedInItsOwnLog(t *testing.T) {
	runScenario(t, 4, func(t *testing.T, s *simulation) {
		old, term := s.awaitCaughtUp(t)
		down := s.others(old)[2]
		s.isolate(down.id)
		time.Sleep(simElection)

		s.isolate(old.id)
		s.removeUncommitted(t, old, old.id)
		time.Sleep(2 * simElection)

		s.net.heal()
		s.isolate(down.id)
		s.net.reset(0, 0)
		if lead := s.awaitNewLeader(t, down, term); lead == old {
			t.Error("a leader that its own log removes has opened a term")
		}
	})
}

// A follower is removed. It is the only one that gets the entry about that before the leader is
// lost for good.
func TestNode_followerRemovedInItsOwnLog(t *testing.T) {
	runScenario(t, 4, func(t *testing.T, s *simulation) {
		old, term := s.awaitCaughtUp(t)
		removed := s.others(old)[0]
		s.net.mu.Lock()
		s.net.filter = func(_, to uint64, raw []byte) bool {
			m := appendIn(raw)
			return to == removed.id || m == nil || len(m.Entries) == 0
		}
		s.net.mu.Unlock()

		s.removeUncommitted(t, old, removed.id)
		s.isolate(old.id)
		s.net.setFilter(nil)
		s.awaitNewLeader(t, old, term)
	})
}

// A candidate that stood at once accepts the leader that it heard of meanwhile.
func TestNode_candidateForgetsASilentLeader(t *testing.T) {
	runScenario(t, 3, func(t *testing.T, s *simulation) {
		old, term := s.awaitCaughtUp(t)
		behind, caughtUp := s.others(old)[0], s.others(old)[1]
		s.net.dropEntriesTo(behind.id)
		propose(t, old.node, term, "y")
		s.awaitApplied(t, []*simRun{caughtUp}, "y")

		// Its connection breaks for a moment, so it stands for election, and nobody gets its
		// messages.
		s.net.isolate(behind.id, old.id, caughtUp.id)
		behind.node.raft().transport.standForElection()
		time.Sleep(simElection / 50)

		// The other two enter the next term as well.
		eventually(t, "transfer", func() bool { return old.node.MoveLeader(context.Background(), caughtUp.id) == nil })
		next := s.awaitNewLeader(t, old, term)
		if next != caughtUp || next.node.Term() != behind.node.Term() {
			t.Fatalf("member %d leads term %d", next.id, next.node.Term())
		}
		propose(t, next.node, next.node.Term(), "z")
		s.awaitApplied(t, []*simRun{old}, "z")

		s.net.heal()
		eventually(t, "a heartbeat", func() bool { l, _ := behind.node.Leadership(); return l.Leader == next.id })

		s.isolate(next.id)
		s.net.setFilter(nil)
		if lead := s.awaitNewLeader(t, next, next.node.Term()); lead != old {
			t.Errorf("member %d leads without the newest entries", lead.id)
		}
	})
}
