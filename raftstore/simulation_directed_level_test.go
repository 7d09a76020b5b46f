package raftstore

import (
	"fmt"
	"sync"
	"testing"
	"time"
)

// A follower that lacks many entries gets them soon, even if no new ones come and an append to
// it was lost.
func TestNode_followerCatchesUpQuickly(t *testing.T) {
	t.Parallel()
	const entries = 3000
	runScenario(t, 3, func(t *testing.T, s *simulation) {
		lead, term := s.leader(t)
		propose(t, lead.node, term, "before")
		s.awaitApplied(t, s.runs(), "before")

		late := s.others(lead)[0]
		s.isolate(late.id)
		var work sync.WaitGroup
		for w := range 10 {
			work.Go(func() {
				for i := range entries / 10 {
					propose(t, lead.node, term, fmt.Sprintf("%d of %d", i, w))
				}
			})
		}
		work.Wait()
		propose(t, lead.node, term, "last")

		// The first append with entries that reaches the follower is lost.
		seen := 0
		s.net.mu.Lock()
		s.net.filter = func(_, to uint64, raw []byte) bool {
			m := appendIn(raw)
			if to != late.id || m == nil || len(m.Entries) == 0 {
				return true
			}
			seen++
			return seen != 1
		}
		s.net.mu.Unlock()

		s.net.heal()
		began := time.Now()
		s.awaitApplied(t, []*simRun{late}, "last")
		took := time.Since(began)

		s.net.mu.Lock()
		defer s.net.mu.Unlock()
		t.Logf("caught up after %v and %d appends with entries", took, seen)
		if seen < 2 {
			t.Fatal("ineffective test: no append was lost")
		}
		if most := appendTimeout + 10*simElection; took > most {
			t.Errorf("caught up after %v, want at most %v", took, most)
		}
	})
}
