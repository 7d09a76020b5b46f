package raftstore

import (
	"context"
	"fmt"
	"testing"
	"time"
)

// add adds a spare member, which does not run yet. It returns the index of the membership.
func (s *simulation) add(t *testing.T, lead *simRun, op ChangeOp, id uint64) (index uint64) {
	t.Helper()
	m := s.member(id)
	m.mu.Lock()
	m.spare = false
	m.mu.Unlock()
	prev, _ := lead.node.Membership()
	index, err := lead.node.Change(context.Background(), prev, Change{Op: op, ID: id, PeerURLs: []string{memURL(id)}})
	if err != nil {
		t.Fatal(err)
	}
	return index
}

// dropEntryTo drops the appends to one member that have the entry at index. Without it, the
// member accepts none of the later entries.
func (n *faultNet) dropEntryTo(id, index uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.filter = func(_, to uint64, raw []byte) bool {
		m := appendIn(raw)
		return to != id || m == nil || m.PrevLogEntry >= index || m.PrevLogEntry+uint64(len(m.Entries)) < index
	}
}

// A joining member replays the membership that added it. A member that was added later is not in
// that one, and may be the leader. If their connection ends just then, the leader must be let in
// again: nobody else sends the entry that names it.
func TestNode_joinsUnderALeaderAddedLater(t *testing.T) {
	const joining, later = 4, 5
	runScenarioWith(t, schedule{seed: 1, members: 3, spares: 2}, func(t *testing.T, s *simulation) {
		first, term := s.leader(t)
		s.add(t, first, OpAddLearner, joining)
		for i := range 2 * maxAppendEntries { // no append has both memberships
			propose(t, first.node, term, fmt.Sprint("between", i))
		}

		laterAddedAt := s.add(t, first, OpAdd, later)
		s.start(later)
		eventually(t, "a vote for the later member", func() bool {
			_, conf := first.node.Membership()
			return !serverOf(conf, later).Pending
		})

		if err := first.node.MoveLeader(context.Background(), later); err != nil {
			t.Fatal(err)
		}
		lead, term := s.leader(t)
		if lead.id != later {
			t.Fatalf("member %x leads", lead.id)
		}

		s.net.dropEntryTo(joining, laterAddedAt)
		s.start(joining)
		joined := s.member(joining).run
		eventually(t, "the membership that added it", func() bool {
			_, conf := joined.node.Membership()
			return serverOf(conf, joining) != nil && serverOf(conf, later) == nil
		})

		s.net.reset(joining, later)
		time.Sleep(3 * simElection) // longer than connections of former members last
		s.net.setFilter(nil)

		propose(t, lead.node, term, "x")
		s.awaitApplied(t, []*simRun{joined}, "x")
	})
}
