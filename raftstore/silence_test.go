package raftstore

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// A silent leader is replaced when the first follower notices, after 0.87 election timeouts in
// the mean. It takes 1.5 if the other followers support the leader until their own timers end.
func TestNode_silentLeaderIsReplacedByTheFirstToNotice(t *testing.T) {
	runScenario(t, 3, func(t *testing.T, s *simulation) {
		const rounds = 40
		var total time.Duration
		for range rounds {
			old, term := s.leader(t)
			began := time.Now()
			s.isolate(old.id)
			s.awaitNewLeader(t, old, term)
			total += time.Since(began)

			s.net.heal()
			testkit.Until(t, "the old leader follows", func() bool {
				now, _ := old.node.Leadership()
				return now.Leader != 0 && now.Leader != old.id && old.node.Term() == now.Term
			})
			time.Sleep(simElection) // fake time: heartbeats reach everybody again
		}

		if mean := total / rounds; mean > simElection*11/10 {
			t.Fatalf("a silent leader is replaced after %v on average", mean)
		}
	})
}

// No read waits for a disk: not for the member's own, not for those of the voters that confirm
// it, and not for entries that are being written. Only a member that lacks a committed entry must wait.
func TestNode_readsDoNotWaitForTheDisk(t *testing.T) {
	runScenario(t, 3, func(t *testing.T, s *simulation) {
		lead, term := s.leader(t)
		propose(t, lead.node, term, "before")
		s.awaitApplied(t, s.runs(), "before")

		const slow = 200 * time.Millisecond
		for _, run := range s.runs() {
			run.disk.mu.Lock()
			run.disk.delay = slow
			run.disk.mu.Unlock()
		}

		ctx, stop := context.WithCancel(t.Context())
		written := make(chan struct{})
		defer func() { // also after a failure: a writer that is refused spins, and fake time stops
			stop()
			<-written
		}()
		go func() {
			defer close(written)
			for i := 0; ctx.Err() == nil; i++ {
				_ = lead.node.Propose(ctx, term, fmt.Append(nil, i))
			}
		}()

		for range 20 {
			for _, run := range s.runs() {
				began := time.Now()
				durable := run.node.logs.Durable()
				if err := run.node.ReadIndex(t.Context()); err != nil {
					t.Fatal(err)
				}
				if took := time.Since(began); took > slow/10 && durable >= lead.node.CommitIndex() {
					t.Fatalf("a read on member %d took %v", run.id, took)
				}
			}
			time.Sleep(7 * time.Millisecond) // fake time
		}
	})
}
