package raftstore

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// observeAppends calls see for each append with entries that is sent to a member.
func (n *faultNet) observeAppends(id uint64, see func(*raft.AppendEntriesRequest)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.filter = func(_, to uint64, raw []byte) bool {
		if m := appendIn(raw); to == id && m != nil && len(m.Entries) > 0 {
			see(m)
		}
		return true
	}
}

func TestNode_catchesUpWithFullAppends(t *testing.T) {
	runScenario(t, 3, func(t *testing.T, s *simulation) {
		lead, term := s.awaitCaughtUp(t)
		late := s.others(lead)[0]
		s.crash(late, false)
		for i := range 1000 {
			propose(t, lead.node, term, fmt.Sprint(i, strings.Repeat("x", 10_000)))
		}
		propose(t, lead.node, term, "last")

		var appends atomic.Int64
		s.net.observeAppends(late.id, func(m *raft.AppendEntriesRequest) {
			appends.Add(1)
			if size := entriesSize(m.Entries); size > maxAppendBytes {
				t.Errorf("an append has %d bytes", size)
			}
		})
		s.start(late.id)
		s.awaitApplied(t, s.runs(), "last")

		if n := appends.Load(); n > 6 {
			t.Errorf("10 MB took %d appends", n)
		}
	})
}

func TestNode_skipsConflictingEntriesAtOnce(t *testing.T) {
	runScenario(t, 3, func(t *testing.T, s *simulation) {
		const conflicts = 50
		old, term := s.awaitCaughtUp(t)
		s.isolate(old.id)
		var proposals sync.WaitGroup
		for i := range conflicts {
			proposals.Go(func() { _ = old.tryPropose(term, fmt.Sprint("lost ", i)) })
		}
		proposals.Wait()

		// The third leader first tries the end of its log, which is beyond all conflicts.
		second := s.awaitNewLeader(t, old, term)
		term = second.node.Term()
		for i := range conflicts {
			s.proposeMarker(t, i, second, term)
		}
		third := slices.DeleteFunc(s.others(old), func(r *simRun) bool { return r == second })[0]
		eventually(t, "a transfer", func() bool { return second.node.MoveLeader(context.Background(), third.id) == nil })
		propose(t, s.awaitNewLeader(t, second, term).node, third.node.Term(), "last")

		var appends atomic.Int64
		s.net.observeAppends(old.id, func(*raft.AppendEntriesRequest) { appends.Add(1) })
		s.net.heal()
		s.awaitApplied(t, s.runs(), "last")

		if n := appends.Load(); n > 10 {
			t.Errorf("%d conflicting entries took %d appends", conflicts, n)
		}
	})
}

func TestNode_leaderWhoseEntriesAreLostIsReplaced(t *testing.T) {
	runScenario(t, 3, func(t *testing.T, s *simulation) {
		old, term := s.awaitCaughtUp(t)
		s.net.setFilter(func(m *raft.AppendEntriesRequest) bool {
			return isHeartbeat(m) || string(m.ID) != memberText(old.id) // in TCP, nothing passes a lost entry
		})

		began := time.Now()
		if old.tryPropose(term, "lost") == nil {
			t.Fatal("the entry was committed")
		}
		next := s.awaitNewLeader(t, old, term)

		if took := time.Since(began); took > (undeliveredTimeouts+2)*simElection {
			t.Errorf("replaced after %v", took)
		}
		propose(t, next.node, next.node.Term(), "after")
	})
}

// A membership entry is written on raft's main loop, which then handles no heartbeats.
func TestNode_leaderWaitsForFollowersThatAreSyncing(t *testing.T) {
	runScenario(t, 3, func(t *testing.T, s *simulation) {
		lead, term := s.awaitCaughtUp(t)
		for _, run := range s.others(lead) {
			run.disk.hang()
			time.AfterFunc(3*simElection, run.disk.release)
		}

		index, _ := lead.node.Membership()
		if _, err := lead.node.Change(t.Context(), index, Change{Op: OpRemove, ID: s.others(lead)[0].id}); err != nil {
			t.Fatal(err)
		}
		propose(t, lead.node, term, "in the same term")
	})
}

func TestNode_electionWritesOnceOnEachMember(t *testing.T) {
	runScenario(t, 3, func(t *testing.T, s *simulation) {
		old, term := s.awaitCaughtUp(t)
		var writes atomic.Int64
		for _, run := range s.runs() {
			run.disk.mu.Lock()
			run.disk.onPoint = func(name string) {
				if strings.HasPrefix(name, "after storing") {
					writes.Add(1)
				}
			}
			run.disk.mu.Unlock()
		}

		next := s.others(old)[0]
		if err := old.node.MoveLeader(t.Context(), next.id); err != nil {
			t.Fatal(err)
		}
		time.Sleep(simElection)

		if n := writes.Load(); n != 3 {
			t.Errorf("three members stored their term and vote with %d writes", n)
		}
		for _, run := range s.runs() {
			if id, in := votedFor(run.node.logs); id != hexID(next.id) || in != term+1 {
				t.Errorf("member %d has stored a vote for %s in term %d", run.id, id, in)
			}
		}
	})
}
