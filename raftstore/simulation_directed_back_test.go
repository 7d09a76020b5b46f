package raftstore

import (
	"fmt"
	"testing"
	"time"
)

// A member continues after its responses were lost while the others committed entries, even if it
// has truncated its log meanwhile.
func TestNode_logCutBehindLostAnswers(t *testing.T) {
	runScenarioWith(t, schedule{seed: 1, members: 3, installs: true}, func(t *testing.T, s *simulation) {
		lead, term := s.awaitCaughtUp(t)
		follower := s.others(lead)[0]
		s.net.set(follower.id, lead.id, linkFault{cut: true}) // its responses are lost
		for i := range 30 {
			propose(t, lead.node, term, fmt.Sprint("n", i))
		}
		s.awaitApplied(t, []*simRun{follower}, "n29")

		follower.machine.commit()
		eventually(t, "a shorter log", func() bool { first, _, _ := follower.node.logs.Span(); return first > 10 })
		time.Sleep(6 * time.Second)

		s.net.heal()
		s.net.reset(0, 0)
		lead, term = s.leader(t)
		propose(t, lead.node, term, "new")
		s.awaitApplied(t, []*simRun{follower}, "new")
	})
}

// isolateTemporarily cuts a member off for a minute, and calls meanwhile before the member may return. Then
// it waits until the leader and the member are connected again.
func (s *simulation) isolateTemporarily(t *testing.T, lead, away *simRun, meanwhile func()) {
	t.Helper()
	s.isolate(away.id)
	s.net.reset(away.id, 0)
	time.Sleep(time.Minute)
	meanwhile()
	s.net.heal()
	eventually(t, "connected, and it hears of the leader", func() bool {
		p := statusOf(lead.mesh, away.id)
		leadership, _ := away.node.Leadership()
		return p.Inbound && p.Outbound && leadership.Leader == lead.id
	})
}

// A member that was away for a while gets the missing entries as soon as it is back.
func TestNode_rejoinsAfterPartition(t *testing.T) {
	runScenario(t, 3, func(t *testing.T, s *simulation) {
		lead, term := s.awaitCaughtUp(t)
		away := s.others(lead)[0]
		s.isolateTemporarily(t, lead, away, func() { propose(t, lead.node, term, "y") })
		began := time.Now()
		s.awaitApplied(t, []*simRun{away}, "y")
		if took := time.Since(began); took > 2*simElection {
			t.Errorf("the member is connected to the leader, but got no entries for %v", took)
		}
	})
}

// If a member comes back just before another one is lost, writes continue.
func TestNode_rejoinsAsAnotherFails(t *testing.T) {
	runScenario(t, 3, func(t *testing.T, s *simulation) {
		lead, term := s.awaitCaughtUp(t)
		away, lost := s.others(lead)[0], s.others(lead)[1]
		s.isolateTemporarily(t, lead, away, func() {})
		time.Sleep(simElection)

		s.isolate(lost.id)
		began := time.Now()
		propose(t, lead.node, term, "z")
		if took := time.Since(began); took > 2*simElection {
			t.Errorf("two of three are connected and one leads, and nothing is committed for %v", took)
		}
	})
}
