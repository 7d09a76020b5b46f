package raftstore

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/mesh"
)

// delayTo delays all frames to a member, and keeps their order.
func (n *faultNet) delayTo(to uint64, delay time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.filter = func(from, recipient uint64, raw []byte) bool {
		if recipient != to {
			return true
		}
		inject := n.injectors[[2]uint64{from, recipient}]
		frame := slices.Clone(raw)
		if inject == nil {
			return true
		}
		time.AfterFunc(delay, func() { inject(frame) })
		return false
	}
}

// Responses to messages that were sent before a read began do not confirm the read. They may be on
// their way while the members that sent them elect another leader. Raft's own VerifyLeader
// counts them.
func TestNode_oldAnswersConfirmNothing(t *testing.T) {
	reads := 0
	for attempt := range uint64(12) {
		runScenarioWith(t, schedule{seed: attempt, members: 3}, func(t *testing.T, s *simulation) {
			old, term := s.leader(t)
			propose(t, old.node, term, "before")
			s.awaitApplied(t, s.runs(), "before")

			defer old.proposeInBackground(term)()
			for tenths := range 9 { // gradually, so that the leader keeps getting responses
				s.net.delayTo(old.id, time.Duration(tenths)*simElection/10)
				time.Sleep(simElection / 5)
			}

			for _, run := range s.others(old) {
				s.net.set(old.id, run.id, linkFault{cut: true})
			}
			next := s.awaitNewLeader(t, old, term)
			lead, _ := next.node.Leadership()
			propose(t, next.node, lead.Term, "acknowledged")
			if leadership, _ := old.node.Leadership(); leadership.Leader != old.id {
				return // too late for this attempt
			}

			ctx, cancel := context.WithTimeout(context.Background(), simElection)
			defer cancel()
			if reads++; old.node.ReadIndex(ctx) == nil && !old.machine.has("acknowledged") {
				t.Error("stale read")
			}
			if old.node.ConfirmTerm(ctx, term) == nil {
				t.Error("the term of a replaced leader was confirmed")
			}
		})
	}

	if reads == 0 {
		t.Fatal("ineffective test: the old leader always stepped down before the read")
	}
	t.Logf("%d reads", reads)
}

// A follower without clients learns of a commit later, but a read on it does not wait for that.
func TestNode_delayedCommitDelaysNoRead(t *testing.T) {
	runScenarioWith(t, schedule{seed: 1, members: 3}, func(t *testing.T, s *simulation) {
		leader, term := s.leader(t)
		propose(t, leader.node, term, "first")
		s.awaitApplied(t, s.runs(), "first")
		others := s.others(leader)
		idle := others[slices.IndexFunc(others, func(run *simRun) bool { return !run.node.cfg.CommitAwaited() })]
		time.Sleep(2 * commitDelay)

		propose(t, leader.node, term, "second")
		time.Sleep(commitDelay / 4)
		if idle.machine.has("second") {
			t.Fatal("the commit was pushed to a follower that can wait")
		}
		ctx, cancel := context.WithTimeout(t.Context(), commitDelay/2)
		defer cancel()
		if err := idle.node.ReadIndex(ctx); err != nil || !idle.machine.has("second") {
			t.Errorf("the read waited for the delayed commit: %v", err)
		}
	})
}

// awaitNewLeader waits for another leader whose term is open.
func (s *simulation) awaitNewLeader(t *testing.T, old *simRun, term uint64) (next *simRun) {
	t.Helper()
	eventually(t, "another leader", func() bool {
		for _, run := range s.others(old) {
			leadership, _ := run.node.Leadership()
			if leadership.Leader == run.id && leadership.Term > term && run.node.openTerm.Load() == leadership.Term {
				next = run
			}
		}
		return next != nil
	})
	return next
}

// proposeInBackground proposes in short intervals without waiting for the responses, until the returned
// function is called.
func (r *simRun) proposeInBackground(term uint64) (end func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		for i := 0; ctx.Err() == nil; i++ {
			r.clients.Go(func() { _ = r.node.Propose(ctx, term, fmt.Append(nil, "on ", i)) })
			wait.For(ctx, simElection/20)
		}
	}()
	return func() { cancel(); <-done }
}

// A voter that asks the leader for a read index also confirms the leader's term, if it is in the
// same term. So no third member is needed. The leader's own reads need a response.
func TestNode_requesterConfirmsTerm(t *testing.T) {
	runScenario(t, 3, func(t *testing.T, s *simulation) {
		lead, term := s.leader(t)
		follower := s.others(lead)[0]
		s.net.filterConfirms(func(uint64) bool { return false })

		withTimeout := func(read func(ctx context.Context) error) error {
			ctx, cancel := context.WithTimeout(context.Background(), 2*simElection)
			defer cancel()
			return read(ctx)
		}

		if err := withTimeout(follower.node.ReadIndex); err != nil {
			t.Errorf("a follower reads: %v", err)
		}
		if withTimeout(lead.node.ReadIndex) == nil {
			t.Error("the leader reads though nobody has confirmed its term")
		}

		for _, claim := range [][]byte{nil, encodeConfirm(term - 1), encodeConfirm(term + 1)} {
			if withTimeout(func(ctx context.Context) error {
				_, err := follower.node.cfg.Mesh.Call(ctx, lead.id, kindReadIndex, claim)
				return err
			}) == nil {
				t.Errorf("the term was confirmed by a request with %x", claim)
			}
		}
	})
}

// filterConfirms drops the kindConfirm requests for whose recipient keep returns false.
func (n *faultNet) filterConfirms(keep func(to uint64) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.filter = func(_, to uint64, raw []byte) bool {
		f, ok := mesh.Peek(raw)
		return !ok || f.Kind != kindConfirm || keep(to)
	}
}

// A leader asks one of its two followers. If that one does not answer, the leader asks the other
// a moment later, and from then on asks the other first.
func TestNode_prefersResponsiveVoter(t *testing.T) {
	runScenario(t, 3, func(t *testing.T, s *simulation) {
		lead, _ := s.leader(t)
		requests := map[uint64]int{}
		var silent uint64
		s.net.filterConfirms(func(to uint64) bool {
			requests[to]++
			if silent == 0 {
				silent = to
			}
			return to != silent
		})

		for i, maxDuration := range []time.Duration{simElection / 50, 0, 0} {
			began := time.Now()
			if err := lead.node.ReadIndex(t.Context()); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(began); took > maxDuration {
				t.Errorf("read %d took %v", i, took)
			}
		}

		s.net.mu.Lock()
		defer s.net.mu.Unlock()
		if requests[silent] != 1 || len(requests) != 2 {
			t.Errorf("requests per member: %v; member %d does not respond", requests, silent)
		}
	})
}

// A follower in an earlier term gets no read index. It could not tell whether its entries up to that
// index are the leader's, which they are not if the others were rolled back.
func TestNode_readIndexOnlyInTheSameTerm(t *testing.T) {
	runScenario(t, 3, func(t *testing.T, s *simulation) {
		lead, term := s.awaitCaughtUp(t)
		for claim, want := range map[uint64]bool{term: true, term - 1: false} {
			_, err := s.others(lead)[0].node.cfg.Mesh.Call(context.Background(), lead.id, kindReadIndex, encodeConfirm(claim))
			if (err == nil) != want {
				t.Errorf("asked in term %d of %d: %v", claim, term, err)
			}
		}
	})
}
