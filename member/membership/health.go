package membership

import (
	"slices"
	"time"

	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// checkChange implements --strict-reconfig-check. As in etcd, the member that received the request decides,
// based on the members that have started and are connected to it.
func (m *Manager) checkChange(c raftstore.Change, members *fsm.Members) error {
	if !m.cfg.StrictReconfig {
		return nil
	}
	voting := voters(members)
	switch c.Op {
	case raftstore.OpAdd, raftstore.OpAddLearner:
		return m.checkAdd(c.Op, voting)
	case raftstore.OpRemove:
		if e, found := members.Get(c.ID); found && e.Learner {
			return nil
		}
		return m.checkRemove(c.ID, voting)
	}
	return nil
}

func (m *Manager) checkAdd(op raftstore.ChangeOp, voting []fsm.Member) error {
	newSize := len(voting) + 1
	startedVoters := countStarted(voting)
	secondMember := startedVoters == 1 && newSize == 2 // a restored cluster grows from one member
	if op == raftstore.OpAdd && startedVoters < majority(newSize) && !secondMember {
		return ErrNotEnoughStarted
	}
	// The new member counts as unavailable.
	if len(voting) > 1 && m.countHealthy(voting) < majority(newSize) {
		return ErrUnhealthy
	}
	return nil
}

func (m *Manager) checkRemove(id uint64, voting []fsm.Member) error {
	remaining := slices.DeleteFunc(slices.Clone(voting), func(e fsm.Member) bool { return e.ID == id })
	if countStarted(remaining) < majority(len(remaining)) {
		return ErrNotEnoughStarted
	}
	// Removing a member that is down does not weaken the quorum.
	if _, up := m.host.ConnectedSince(id); id != m.cfg.ID && !up {
		return nil
	}
	if m.countHealthy(voting)-1 < majority(len(voting)-1) {
		return ErrUnhealthy
	}
	return nil
}

// checkPromotion is the part of the strict check that only the leader makes. The learner counts
// as started.
func (m *Manager) checkPromotion(members *fsm.Members) error {
	voting := voters(members)
	if m.cfg.StrictReconfig && countStarted(voting)+1 < majority(len(voting)+1) {
		return ErrNotEnoughStarted
	}
	return nil
}

// countHealthy counts the members that have been connected for Config.HealthInterval. This one
// always counts.
func (m *Manager) countHealthy(voting []fsm.Member) int {
	count := 0
	for _, e := range voting {
		since, up := m.host.ConnectedSince(e.ID)
		stable := up && time.Since(since) > m.cfg.HealthInterval
		if e.ID == m.cfg.ID || stable {
			count++
		}
	}
	return count
}

// voters returns the members that are not learners. As in etcd, that includes an added voter
// without a vote.
func voters(members *fsm.Members) []fsm.Member {
	return slices.DeleteFunc(slices.Clone(members.All()), func(e fsm.Member) bool { return e.Learner })
}

// countStarted counts the members that have published a name.
func countStarted(members []fsm.Member) int {
	count := 0
	for _, e := range members {
		if e.Name != "" {
			count++
		}
	}
	return count
}

func majority(n int) int { return n/2 + 1 }
