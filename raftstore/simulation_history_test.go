package raftstore

import (
	"fmt"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// history records what all members and clients of one simulation observe, and checks each new
// observation against it. The first failure is kept and ends the schedule.
type history struct {
	sim *simulation

	mu           sync.Mutex
	committed    map[uint64]simEntry // committed entries, by index
	nextIndex    map[uint64]uint64   // for each index, the index of the next applied entry
	indexOf      map[string]uint64   // the index of a value
	newest       uint64
	refused      map[string]uint64 // rejected proposals, with the member that rejected them
	acked        map[string]uint64 // proposals that are committed, with their index
	openers      map[uint64]string // the opening command of each term
	minReadIndex uint64            // a read that begins now sees at least this index
	reads        int
	changes      int // acknowledged membership changes
	installs     int
	disabled     bool // see mute
	failed       error
	failing      chan struct{} // closed when failed is set
}

func newHistory(s *simulation) *history {
	return &history{
		sim: s, committed: map[uint64]simEntry{}, nextIndex: map[uint64]uint64{}, indexOf: map[string]uint64{},
		refused: map[string]uint64{}, acked: map[string]uint64{}, openers: map[uint64]string{},
		failing: make(chan struct{}),
	}
}

func (h *history) fail(format string, args ...any) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.failLocked(format, args...)
}

func (h *history) failLocked(format string, args ...any) {
	if h.failed == nil && !h.disabled {
		h.failed = fmt.Errorf(format, args...)
		close(h.failing)
	}
}

// disableChecks turns the checks off, for tests that break Raft's assumptions on purpose.
func (h *history) disableChecks() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.disabled = true
}

func (h *history) failure() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.failed
}

// recordApply is called for each entry before it is published. before is the last entry that the
// same machine has applied.
func (h *history) recordApply(run *simRun, before uint64, e simEntry) {
	if run.crashed.Load() {
		return
	}

	durable := h.sim.durable(e.index, e.term)
	h.mu.Lock()
	defer h.mu.Unlock()

	event := fmt.Sprintf("member %d applied %q at %d of term %d", run.id, e.value, e.index, e.term)
	// All members must apply the same entries in the same order.
	if next, ok := h.nextIndex[before]; ok && next != e.index {
		h.failLocked("%s after %d, where another applied %d", event, before, next)
	}
	h.nextIndex[before] = e.index

	if old, ok := h.committed[e.index]; ok {
		if old.term != e.term || old.value != e.value || (old.conf == nil) != (e.conf == nil) {
			h.failLocked("%s, where another applied %q of term %d", event, old.value, old.term)
		}
		return
	}

	// This member is the first to apply the entry, which must be durable by now.
	h.committed[e.index] = e
	h.newest = max(h.newest, e.index)
	if onOwnDisk := run.disk.hasEntry(e.index, e.term); !onOwnDisk && !run.crashed.Load() {
		h.failLocked("%s, and it is not on its disk", event)
	}
	if !durable {
		h.failLocked("%s, and no majority has it on disk", event)
	}

	if e.conf != nil {
		h.checkMembership(event, e)
		return
	}

	var term, id uint64
	if n, _ := fmt.Sscanf(e.value, "open %d by %d", &term, &id); n == 2 {
		// A leader that got no response may propose the same value again.
		if old, ok := h.openers[e.term]; (ok && old != e.value) || term != e.term {
			h.failLocked("%s, and the term was opened by %q", event, old)
		}
		h.openers[e.term] = e.value
		if !isVoter(h.membershipAt(e.index), id) {
			h.failLocked("%s, and it has no vote", event)
		}
		return
	}

	// A client's value is committed at most once, and never after it was refused.
	if earlierIndex, ok := h.indexOf[e.value]; ok {
		h.failLocked("%s, and it was committed at %d", event, earlierIndex)
	}
	h.indexOf[e.value] = e.index
	if refusedBy, ok := h.refused[e.value]; ok {
		h.failLocked("%s, and member %d had refused it", event, refusedBy)
	}
}

// membershipAt returns the last membership that was committed before index.
func (h *history) membershipAt(index uint64) *conclavepb.Configuration {
	for at := index - 1; at > 0; at-- {
		if e, ok := h.committed[at]; ok && e.conf != nil {
			return e.conf
		}
	}
	return h.sim.firstMembership()
}

// checkMembership checks a committed membership: its quorums overlap with those of the one before,
// because they differ by one voter at most.
func (h *history) checkMembership(event string, e simEntry) {
	before := h.membershipAt(e.index)
	changedVoters := 0
	for id := range uint64(len(h.sim.members)) {
		if isVoter(before, id+1) != isVoter(e.conf, id+1) {
			changedVoters++
		}
	}
	if changedVoters > 1 {
		h.failLocked("%s: %d votes were given or taken at once", event, changedVoters)
	}
	if len(encodeConfiguration(e.conf).Servers) == 0 {
		h.failLocked("%s: a membership without members", event)
	}
}

// recordChange records the response to a change of the membership.
func (h *history) recordChange(run *simRun, c Change, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if err == nil && !run.crashed.Load() {
		h.changes++
	}
}

func isVoter(conf *conclavepb.Configuration, id uint64) bool {
	for _, s := range conf.Servers {
		if s.Id == id {
			return !s.Learner && !s.Pending
		}
	}
	return false
}

// recordInstall is called for each state that replaces another.
func (h *history) recordInstall(run *simRun, oldIndex, newIndex uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if run.crashed.Load() {
		return
	}
	h.installs++
	if newIndex < oldIndex {
		h.failLocked("member %d installed a state at %d over one at %d", run.id, newIndex, oldIndex)
	}
}

// recordProposal records the response to a proposal.
func (h *history) recordProposal(run *simRun, value string, definite bool, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if run.crashed.Load() {
		return // nobody got the response
	}
	index, found := h.indexOf[value]
	switch {
	case err == nil && !found:
		h.failLocked("member %d acknowledged %q, which nobody applied", run.id, value)
	case err == nil:
		h.acked[value] = index
		h.minReadIndex = max(h.minReadIndex, index)
	case definite && found:
		h.failLocked("member %d refused %q (%v), which was applied at %d", run.id, value, err, index)
	case definite:
		h.refused[value] = run.id
	}
}

// beginRead returns the index that a read beginning now must see.
func (h *history) beginRead() uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.minReadIndex
}

// endRead records the index that a read saw.
func (h *history) endRead(run *simRun, floor, saw uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if run.crashed.Load() {
		return
	}
	h.reads++
	if saw < floor {
		h.failLocked("stale read on member %d: it saw up to %d, but up to %d was acknowledged or read before it began", run.id, saw, floor)
	}
	h.minReadIndex = max(h.minReadIndex, saw)
}

func (h *history) countAcked() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.acked)
}

// checkSentCommit checks a message that leaves a member: the entry at its commit index is committed, and on
// the sender's disk.
func (h *history) checkSentCommit(run *simRun, m *raft.AppendEntriesRequest) {
	commit := m.LeaderCommitIndex
	d := run.disk
	d.mu.Lock()
	last := d.end()
	d.mu.Unlock()
	if commit > last && !run.crashed.Load() {
		h.fail("member %d sent commit index %d, and its disk ends at %d", run.id, commit, last)
	}
}
