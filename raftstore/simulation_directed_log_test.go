package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// tryPropose proposes a value. It waits for a response as long as a leader may be without its followers.
func (r *simRun) tryPropose(term uint64, value string) error {
	ctx, cancel := context.WithTimeout(context.Background(), simElection/5)
	defer cancel()
	return r.node.Propose(ctx, term, []byte(value))
}

// A follower answers an append only when the entries are on its disk, because the leader counts
// the response.
func TestNode_followerAcksOnlyDurableEntries(t *testing.T) {
	runScenario(t, 3, func(t *testing.T, s *simulation) {
		lead, term := s.leader(t)
		s.awaitApplied(t, s.runs(), fmt.Sprintf("open %d by %d", term, lead.id))
		others := s.others(lead)
		s.isolate(others[0].id)
		others[1].disk.hang()
		defer others[1].disk.release()
		if err := lead.tryPropose(term, "x"); !errors.Is(err, errUnknownOutcome) {
			t.Fatalf("committed on one disk: %v", err)
		}
	})
}

// hungLeader makes a leader whose disk hangs propose a value that its followers store.
func hungLeader(t *testing.T, s *simulation) (lead *simRun, index uint64) {
	lead, term := s.leader(t)
	propose(t, lead.node, term, "before")
	s.awaitApplied(t, s.runs(), "before")

	lead.disk.hang()
	if err := lead.tryPropose(term, "x"); !errors.Is(err, errUnknownOutcome) {
		t.Fatalf("the leader acknowledged what it has in memory only: %v", err)
	}
	synctest.Wait()
	index = lead.node.LastIndex()
	for _, run := range s.others(lead) {
		if run.node.LastIndex() < index {
			t.Fatal("ineffective test: the followers do not have the entry")
		}
	}
	return lead, index
}

// Raft counts an entry of the leader as soon as it is stored, even if it is only in memory.
// Before the entry is on the leader's disk, it is not applied, no message or entry has its
// commit index, and no read counts it.
func TestNode_leaderSendsOnlyDurableCommit(t *testing.T) {
	runScenario(t, 3, func(t *testing.T, s *simulation) {
		lead, index := hungLeader(t, s)
		if lead.node.raft().CommitIndex() < index {
			t.Fatal("ineffective test: raft does not count the entry")
		}

		if got := lead.node.CommitIndex(); got >= index {
			t.Errorf("commit index %d, and entry %d is in memory only", got, index)
		}
		if lead.machine.has("x") {
			t.Error("applied, and in memory only")
		}
		for _, run := range s.others(lead) {
			if run.machine.has("x") {
				t.Errorf("member %d has applied the entry", run.id)
			}
		}

		lead.disk.release()
		s.awaitApplied(t, s.runs(), "x")
	})
}

// A leader whose disk hangs is replaced. Otherwise it would continue with its heartbeats, and
// nothing would be committed (hashicorp/raft issue 503). It tells the others after half an
// election timeout. Without that they would wait for its silence, 1.1 election timeouts in the
// mean. When its disk works again, it becomes a follower.
func TestNode_hungLeaderIsReplaced(t *testing.T) {
	runScenario(t, 3, func(t *testing.T, s *simulation) {
		const rounds = 20
		var total time.Duration
		for round := range rounds {
			lead, term := s.leader(t)
			value := fmt.Sprint("before ", round)
			propose(t, lead.node, term, value)
			s.awaitApplied(t, s.runs(), value)

			lead.disk.hang()
			began := time.Now()
			stuck := make(chan error, 1)
			go func() { stuck <- lead.tryPropose(term, fmt.Sprint("hung ", round)) }()
			next := s.awaitNewLeader(t, lead, term)
			total += time.Since(began)

			leadership, _ := next.node.Leadership()
			value = fmt.Sprint("by the next ", round)
			propose(t, next.node, leadership.Term, value)
			lead.disk.release()
			s.awaitApplied(t, s.runs(), value)
			<-stuck
		}

		if mean := total / rounds; mean > simElection*7/10 {
			t.Errorf("another leader after %v on average", mean)
		}
	})
}

// The first candidate after the loss of a leader may lack its last entries. A member that
// refuses it for that reason stands for election at once, and does not wait for another timer.
func TestNode_refusedCandidateIsFollowedAtOnce(t *testing.T) {
	runScenario(t, 3, func(t *testing.T, s *simulation) {
		const rounds = 20
		var total time.Duration
		for round := range rounds {
			lead, term := s.leader(t)
			others := s.others(lead)
			slices.SortFunc(others, func(a, b *simRun) int { return cmp.Compare(a.id, b.id) })
			s.awaitApplied(t, s.runs(), s.proposeMarker(t, round, lead, term))

			s.net.dropEntriesTo(others[0].id)
			lead.disk.hang()
			began := time.Now()
			stuck := make(chan error, 1)
			go func() { stuck <- lead.tryPropose(term, fmt.Sprint("hung ", round)) }()
			time.Sleep(simElection / stuckDivisor * 3 / 2) // fake time: no append leaves any more
			s.net.setFilter(nil)

			next := s.awaitNewLeader(t, lead, term)
			total += time.Since(began)
			if next != others[1] {
				t.Errorf("member %d leads, and lacked an entry", next.id)
			}

			lead.disk.release()
			<-stuck
			leadership, _ := next.node.Leadership()
			s.awaitApplied(t, s.runs(), s.proposeMarker(t, rounds+round, next, leadership.Term))
		}

		if mean := total / rounds; mean > simElection*7/10 {
			t.Errorf("another leader after %v on average", mean)
		}
	})
}

// proposeMarker proposes a different value for each number.
func (s *simulation) proposeMarker(t *testing.T, number int, lead *simRun, term uint64) string {
	t.Helper()
	value := fmt.Sprint("mark ", number)
	propose(t, lead.node, term, value)
	return value
}

// Members whose timers end at nearly the same time do not split their votes. That also holds if
// messages take long, and votes take time to be written.
func TestNode_votesDoNotSplit(t *testing.T) {
	testkit.SkipUnlessLong(t)
	t.Parallel()
	testkit.SkipIfShort(t, "a statistic of 300 elections in fake time; TestSimulation has races in elections looked for")

	runScenario(t, 5, func(t *testing.T, s *simulation) {
		for _, run := range s.runs() {
			run.disk.mu.Lock()
			run.disk.delay = simElection / 20
			run.disk.mu.Unlock()
		}
		s.setAllLinks(linkFault{delay: simElection / 15})

		const rounds = 300
		split := 0
		for range rounds {
			old, term := s.leader(t)
			s.isolate(old.id)
			next := s.awaitNewLeader(t, old, term)
			if next.node.Term() > term+1 {
				split++
			}

			s.net.heal()
			s.setAllLinks(linkFault{delay: simElection / 15})
			eventually(t, "the old leader follows", func() bool {
				leadership, _ := old.node.Leadership()
				return leadership.Leader != 0 && leadership.Leader != old.id && old.node.Term() == leadership.Term
			})
			time.Sleep(simElection) // fake time: heartbeats reach everybody again
		}

		if split > 5 { // usually 0 to 3; 6 to 13 without precedence, 18 to 27 without waiting too
			t.Errorf("votes were split in %d elections of %d", split, rounds)
		}
	})
}

// After a start, Open has applied more entries than raft. Raft reads them again, so they must
// stay in the log although the state file has them.
func TestNode_replayedIsNotTruncated(t *testing.T) {
	runScenarioWith(t, schedule{seed: 1, members: 3, installs: true}, func(t *testing.T, s *simulation) {
		lead, term := s.leader(t)
		for i := range 3 * simTruncate {
			propose(t, lead.node, term, fmt.Sprint(i))
		}
		s.awaitApplied(t, s.runs(), fmt.Sprint(3*simTruncate-1))

		for _, run := range s.runs() {
			s.crash(run, false)
		}
		s.start(1)
		alone := s.runs()[0]
		if !alone.machine.has("1") {
			t.Fatal("nothing was replayed")
		}

		alone.machine.commit()
		time.Sleep(3 * truncateInterval)

		s.start(2)
		s.start(3)
		lead, term = s.leader(t)
		propose(t, lead.node, term, "after")
		s.awaitApplied(t, s.runs(), "after")
	})
}
