package raftstore

import (
	"sync"
	"sync/atomic"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// simEntry is one entry that a simMachine applied.
type simEntry struct {
	index, term uint64
	value       string // empty for a membership
	conf        *conclavepb.Configuration
}

// simState is the content of a state file. It does not change after it is written.
type simState struct {
	position toyPosition
	entries  []simEntry
}

// simMachine keeps everything that it applied, and reports it to the history.
type simMachine struct {
	run *simRun

	mu           sync.Mutex
	entries      []simEntry
	at           toyPosition
	published    toyPosition
	numPublished int // entries that the published state has
	state        *simState

	removedIDs atomic.Pointer[map[uint64]bool] // see removed
}

// newSimMachine loads the state file.
func newSimMachine(run *simRun, state *simState) *simMachine {
	m := &simMachine{
		run: run, state: state, entries: state.entries[:len(state.entries):len(state.entries)],
		at: state.position, published: state.position, numPublished: len(state.entries),
	}
	m.noteRemoved()
	return m
}

func (m *simMachine) Command(index, term uint64, _ int64, data []byte) {
	m.add(simEntry{index: index, term: term, value: string(data)})
}

func (m *simMachine) Configure(index, term uint64, conf *conclavepb.Configuration) {
	m.add(simEntry{index: index, term: term, conf: conf})
}

func (m *simMachine) add(e simEntry) {
	m.mu.Lock()
	before := m.at.index
	m.at.index = e.index
	m.at.term = e.term
	if e.conf != nil {
		m.at.confIndex = e.index
		m.at.conf = e.conf
	}
	m.entries = append(m.entries, e)
	m.mu.Unlock()
	m.run.sim.history.recordApply(m.run, before, e)
}

func (*simMachine) Halted() error         { return nil }
func (*simMachine) CommitDue() error      { return nil }
func (*simMachine) MayRevoke([]byte) bool { return false }

func (m *simMachine) Publish() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.published.confIndex != m.at.confIndex {
		defer m.noteRemoved()
	}
	m.published = m.at
	m.numPublished = len(m.entries)
}

func (m *simMachine) Applied() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.published.index
}

func (m *simMachine) Synced() Synced {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state.position
}

// commit writes the state file up to some published entry.
func (m *simMachine) commit() {
	if m.writeState() {
		m.run.crashPoint("after writing the state file")
	}
}

// writeState reports whether it has changed the state file.
func (m *simMachine) writeState() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.published.index == m.state.position.index {
		return false
	}

	d := m.run.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.files != nil && d.files.read().position.index != m.state.position.index {
		return false // it is being replaced, and this would go to the old file
	}

	m.state = &simState{position: m.published, entries: m.entries[:m.numPublished:m.numPublished]}
	d.state = m.state
	if d.files != nil {
		d.files.write(m.state)
	}
	return true
}

// removed reports whether a published membership removed a member. It takes no lock, because the
// mesh calls it with its own.
func (m *simMachine) removed(id uint64) bool { return (*m.removedIDs.Load())[id] }

// noteRemoved finds the members that are not in the published membership, and were in an earlier
// one. m.mu is held.
func (m *simMachine) noteRemoved() {
	removed := map[uint64]bool{}
	for _, e := range m.entries[:m.numPublished] {
		for _, s := range e.conf.GetServers() {
			removed[s.Id] = serverOf(m.published.conf, s.Id) == nil
		}
	}
	m.removedIDs.Store(&removed)
}

// has reports whether a value is published.
func (m *simMachine) has(value string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, e := range m.entries[:m.numPublished] {
		if e.value == value {
			return true
		}
	}
	return false
}
