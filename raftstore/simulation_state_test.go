package raftstore

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

// In schedules with installs the log is truncated after so few entries that it happens in short
// schedules too.
const (
	simTruncate = 8
	simCatchUp  = 4
)

// simStates holds the contents of all state files. A file has only the number of its content, so
// that it is small and quickly sent.
type simStates struct {
	root string

	mu     sync.Mutex
	all    []*simState
	number map[*simState]int
	dirs   int
}

func newSimStates() *simStates {
	base := "/dev/shm" // syncs cost nothing there
	if _, err := os.Stat(base); err != nil {
		base = ""
	}
	root, err := os.MkdirTemp(base, "simulation-")
	if err != nil {
		panic(err)
	}
	return &simStates{root: root, number: map[*simState]int{}}
}

func (s *simStates) remove() {
	if s != nil {
		os.RemoveAll(s.root)
	}
}

// file returns the file content that stands for a state.
func (s *simStates) file(state *simState) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	n, ok := s.number[state]
	if !ok {
		n = len(s.all)
		s.all = append(s.all, state)
		s.number[state] = n
	}
	return fmt.Appendf(nil, "state %d\n", n)
}

// lookup returns the state that a file's content stands for.
func (s *simStates) lookup(file []byte) (*simState, error) {
	var n int
	if _, err := fmt.Sscanf(string(file), "state %d\n", &n); err != nil {
		return nil, errToyFile
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.all[n], nil
}

// directory makes the directory of a disk.
func (s *simStates) directory() *simFiles {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dirs++
	dir := filepath.Join(s.root, fmt.Sprint(s.dirs))
	if err := os.Mkdir(dir, 0o700); err != nil {
		panic(err)
	}
	return &simFiles{states: s, dir: dir}
}

// simFiles are the state file of a member, and the files that installs create beside it.
type simFiles struct {
	states *simStates
	dir    string
}

func (f *simFiles) path() string { return filepath.Join(f.dir, "db") }

// installing reports whether an install is replacing the state and the log.
func (f *simFiles) installing() bool {
	if f == nil {
		return false
	}
	_, err := os.Stat(f.path() + intentSuffix)
	return err == nil
}

// read returns the content of the state file.
func (f *simFiles) read() *simState {
	raw, err := os.ReadFile(f.path())
	if os.IsNotExist(err) {
		return &simState{}
	}
	if err != nil {
		panic(err)
	}
	state, err := f.states.lookup(raw)
	if err != nil {
		panic(err)
	}
	return state
}

func (f *simFiles) write(state *simState) {
	temporary := filepath.Join(f.dir, "commit")
	if err := os.WriteFile(temporary, f.states.file(state), 0o600); err != nil {
		panic(err)
	}
	if err := os.Rename(temporary, f.path()); err != nil {
		panic(err)
	}
}

// crash copies the files for the next process. The old process may still be changing them, so crash
// reads them until two reads are equal. The copy then has the files of one moment.
func (f *simFiles) crash() *simFiles {
	found := f.contents()
	for {
		reread := f.contents()
		if maps.EqualFunc(found, reread, bytes.Equal) {
			break
		}
		found = reread
	}
	next := f.states.directory()
	for name, raw := range found {
		if err := os.WriteFile(filepath.Join(next.dir, name), raw, 0o600); err != nil {
			panic(err)
		}
	}
	return next
}

func (f *simFiles) contents() map[string][]byte {
	out := map[string][]byte{}
	entries, err := os.ReadDir(f.dir)
	if err != nil {
		panic(err)
	}
	for _, e := range entries {
		if raw, err := os.ReadFile(filepath.Join(f.dir, e.Name())); err == nil {
			out[e.Name()] = raw
		}
	}
	return out
}

// recoverInstall finishes or discards an interrupted install. A process calls it before it opens
// its state.
func (s *simulation) recoverInstall(d *simDisk, log zerolog.Logger) error {
	if d.files == nil {
		return nil
	}
	err := recoverInstall(d.files.path(), func() (*wal.Log, error) {
		return wal.New(d, wal.Options{Logger: log})
	}, log)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.state = d.files.read()
	return err
}

// afterStep is called after each step of an install. At the step that the schedule chose, the power
// fails.
func (r *simRun) afterStep(name string) {
	r.disk.mu.Lock()
	r.disk.state = r.disk.files.read()
	r.disk.mu.Unlock()
	r.crashPoint("after the step " + name)
	if r.crashAfterInstallSteps.Load() > 0 && r.crashAfterInstallSteps.Add(-1) == 0 {
		r.sim.crash(r, true)
	}
}

// commit writes the state file from time to time.
func (r *simRun) commit(ctx context.Context) {
	for ctx.Err() == nil {
		r.sim.pause(ctx, 500*time.Millisecond)
		if ctx.Err() == nil && !r.crashed.Load() {
			r.machine.commit()
		}
	}
}

// simSnapshot is a Snapshot, and a Prepared.
type simSnapshot struct {
	state   *simState
	raw     []byte
	machine *simMachine
}

func (s *simSnapshot) Position() (uint64, uint64) { return s.state.position.Position() }
func (s *simSnapshot) Size() int64                { return int64(len(s.raw)) }
func (s *simSnapshot) Close() error               { return nil }

func (s *simSnapshot) WriteTo(w io.Writer) (int64, error) {
	n, err := w.Write(s.raw)
	return int64(n), err
}

// Snapshot fails if the log is never truncated. A leader that was just deposed, and has lost the
// end of its log, may still ask for one.
func (m *simMachine) Snapshot() (Snapshot, error) {
	if m.run.sim.states == nil {
		return nil, errNoRestore
	}
	// A deposed leader may send snapshots again and again, and raft does not pause in between. Time
	// has to pass, or the leader would never get the entries with which it can continue.
	time.Sleep(simDiskDelay)
	m.mu.Lock()
	defer m.mu.Unlock()
	return &simSnapshot{state: m.state, raw: m.run.sim.states.file(m.state)}, nil
}

func (m *simMachine) Prepare(path string) (Prepared, error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	state, err := m.run.sim.states.lookup(raw)
	return &simSnapshot{state: state, machine: m}, err
}

func (s *simSnapshot) Install() func() error {
	m := s.machine
	m.mu.Lock()
	oldIndex := m.published.index
	m.state = s.state
	m.at = s.state.position
	m.published = s.state.position
	m.entries = s.state.entries[:len(s.state.entries):len(s.state.entries)]
	m.numPublished = len(m.entries)
	m.noteRemoved()
	m.mu.Unlock()
	m.run.sim.history.recordInstall(m.run, oldIndex, s.state.position.index)
	return func() error { return nil }
}

func (s *simSnapshot) Membership() (uint64, *conclavepb.Configuration) {
	return s.state.position.Membership()
}
