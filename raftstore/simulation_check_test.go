package raftstore

import (
	"slices"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// durable reports whether some active membership around an entry has a
// majority with the entry on disk.
func (s *simulation) durable(index, term uint64) bool {
	disks := s.disks()
	onDisk := map[uint64]bool{}
	for i, d := range disks {
		onDisk[uint64(i+1)] = d.hasEntry(index, term)
	}

	for _, conf := range s.memberships(index, disks) {
		holders := 0
		voterCount := 0
		for _, v := range conf.Servers {
			if v.Learner || v.Pending {
				continue
			}
			voterCount++
			if onDisk[v.Id] {
				holders++
			}
		}
		if holders > voterCount/2 {
			return true
		}
	}
	return false
}

// committedMembership returns the newest committed membership.
func (s *simulation) committedMembership() *conclavepb.Configuration {
	s.history.mu.Lock()
	defer s.history.mu.Unlock()
	return s.history.membershipAt(s.history.newest + 1)
}

// memberships returns the last membership that was committed before index, and all later ones in
// any log.
func (s *simulation) memberships(index uint64, disks []*simDisk) []*conclavepb.Configuration {
	s.history.mu.Lock()
	out := []*conclavepb.Configuration{s.history.membershipAt(index)}
	s.history.mu.Unlock()

	for _, d := range disks {
		d.mu.Lock()
		for _, l := range slices.Backward(d.logs) {
			if l.Index < index {
				break
			}
			if l.Type != raft.LogConfiguration {
				continue
			}
			if conf, err := decodeConfiguration(raft.DecodeConfiguration(l.Data)); err == nil {
				out = append(out, conf)
			}
		}
		d.mu.Unlock()
	}
	return out
}

// check compares the state of all members while all goroutines wait.
func (s *simulation) check() {
	s.checkLeaders()
	disks := s.disks()
	for i, d := range disks {
		if d.files.installing() {
			continue // Recover would do the remaining steps
		}

		d.mu.Lock()
		if stateIndex, last := d.state.position.index, d.end(); stateIndex > last {
			s.history.fail("member %d: the state file is at %d and the log ends at %d", i+1, stateIndex, last)
		}
		if first, _ := d.span(); first > d.state.position.index+1 {
			s.history.fail("member %d: the state file is at %d and the log begins at %d", i+1, d.state.position.index, first)
		}
		d.mu.Unlock()

		for j := range i {
			s.checkLogs(j, i, disks[j], d)
		}
	}
}

// checkLeaders checks that no term has two leaders.
func (s *simulation) checkLeaders() {
	leaderOfTerm := map[uint64]uint64{}
	for _, run := range s.runs() {
		lead, _ := run.node.Leadership()
		if lead.Leader != run.id {
			continue
		}
		if rival, ok := leaderOfTerm[lead.Term]; ok {
			s.history.fail("members %d and %d both lead term %d", rival, run.id, lead.Term)
		}
		leaderOfTerm[lead.Term] = run.id
	}
}

// checkLogs checks that logs with the same entry at an index are equal before it (section 5.3 of
// the Raft paper).
func (s *simulation) checkLogs(i, j int, a, b *simDisk) {
	a.mu.Lock()
	x := a.logs
	a.mu.Unlock()
	b.mu.Lock()
	y := b.logs
	b.mu.Unlock()
	if len(x) == 0 || len(y) == 0 {
		return
	}

	first := max(x[0].Index, y[0].Index)
	last := min(x[len(x)-1].Index, y[len(y)-1].Index)
	matchedLater := false
	// Walk backwards: once the terms match at one index, they must match at every earlier one.
	for index := last; index >= first && index > 0; index-- {
		l, r := x[index-x[0].Index], y[index-y[0].Index]
		sameTerm := l.Term == r.Term
		dataConflict := sameTerm && string(l.Data) != string(r.Data)
		if dataConflict || (matchedLater && !sameTerm) {
			s.history.fail("the logs of members %d and %d agree after entry %d and differ in it", i+1, j+1, index)
			return
		}
		matchedLater = matchedLater || sameTerm
	}
}
