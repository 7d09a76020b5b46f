package raftstore

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"

	"github.com/hashicorp/raft"
	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

// damagedSuffix ends the name of the newest state file that was replaced because it was damaged.
const damagedSuffix = ".damaged"

// LogExtent describes the log of a member whose raft does not run.
type LogExtent struct {
	// A state fits the log if its index is from After to Last. With After 0 the log has all entries.
	After, Last uint64
	// Memberships are those in the log, committed or not, by index.
	Memberships map[uint64]*conclavepb.Configuration
}

// Extent reads the log in dir without changing it. It returns ErrDiverged for a log that has diverged.
func Extent(dir, state string) (e LogExtent, err error) {
	logs, err := wal.Open(dir, wal.Options{ReadOnly: true})
	if err != nil {
		return e, err
	}
	defer func() { err = errors.Join(err, logs.Close()) }()
	if err := checkNotDiverged(logs, state); err != nil {
		return e, err
	}

	_, last, _ := logs.Span()
	e = LogExtent{After: logs.Begin() - 1, Last: max(last, logs.Start()), Memberships: map[uint64]*conclavepb.Configuration{}}
	for index := e.After + 1; index <= e.Last; index++ {
		var entry raft.Log
		if err := logs.GetLog(index, &entry); err != nil {
			return e, err
		}
		if entry.Type != raft.LogConfiguration {
			continue
		}
		if e.Memberships[index], err = decodeConfiguration(raft.DecodeConfiguration(entry.Data)); err != nil {
			return e, err
		}
	}
	return e, nil
}

func checkNotDiverged(logs *wal.Log, state string) error {
	d, err := readDivergence(logs)
	if d != nil {
		return d.explain(state)
	}
	return err
}

// Adopt replaces the state file of a member whose raft does not run, and returns where it keeps the
// previous file, "" if there was none. The log in dir stays if it has the last entry of r. Otherwise
// it is emptied, as by an install. Votes always stay. After a crash, Recover leaves either the
// previous state or the new one.
//
// Adopt changes nothing if r does not continue the entries that this member has committed.
func Adopt(dir, state string, r *Replacement, log zerolog.Logger) (damagedPath string, err error) {
	logs, err := wal.Open(dir, wal.Options{Logger: log})
	if err != nil {
		return "", err
	}
	damagedPath, err = adopt(logs, state, r, nil)
	return damagedPath, errors.Join(err, logs.Close())
}

// adopt is Adopt for an open log. It passes afterStep to perform.
func adopt(logs *wal.Log, state string, r *Replacement, afterStep func(string)) (damagedPath string, err error) {
	history := r.history.merge(termHistory{entrySpan(r.Index, r.Term)})
	if err := errors.Join(checkNotDiverged(logs, state), checkStateFitsLog(logs, r.Index, history)); err != nil {
		return "", err
	}

	s := &swap{state: state, log: logs, term: r.Term, intent: intent{Index: r.Index, Term: r.Term}}
	steps := []step{
		{"stage the file", func() error { return os.Rename(r.Path, state+stagedSuffix) }},
		{"keep the damaged file", func() (err error) { damagedPath, err = keepDamaged(state); return err }},
	}
	if r.Index+1 == logs.Begin() || termAt(logs, r.Index) == r.Term {
		steps = append(steps, s.steps()[:2]...) // only the file is replaced
	} else {
		steps = append(steps, step{"measure the file", s.checksumStaged})
		steps = append(append(steps, s.prepareSteps()...), s.steps()...)
	}

	if err := runSteps(steps, afterStep); err != nil {
		return "", fmt.Errorf("replace %s: %w", state, err)
	}
	return damagedPath, storeHistory(logs, r.Index, history)
}

// checkStateFitsLog returns an error unless a state at index with the given history can take the place of the
// state that the log continues. See commitGuard.
func checkStateFitsLog(logs *wal.Log, index uint64, theirs termHistory) error {
	if index+1 < logs.Begin() {
		return fmt.Errorf("%w: state at index %d, log from %d", ErrLogAheadOfState, index, logs.Begin())
	}

	_, last, _ := logs.Span()
	own, err := readHistory(logs, min(logs.Committed(), last))
	if err != nil {
		return err
	}
	// Entries with the same index and term are the same, committed or not.
	if span, ok := spanEndingAt(logs, index); ok && span.Term == theirs[len(theirs)-1].Term {
		own = append(own, span)
	}

	for _, a := range own {
		for _, b := range theirs {
			if a.conflicts(b) {
				return fmt.Errorf("the other database does not continue this member's log: this member has entry %d in term %d, but the other has entry %d in term %d; "+
					"members were probably started from older copies of their data", a.Last, a.Term, b.Last, b.Term)
			}
		}
	}
	return nil
}

// checksumStaged completes the intent with the size and checksum of the staged file.
func (s *swap) checksumStaged() error {
	f, err := os.Open(s.state + stagedSuffix)
	if err != nil {
		return err
	}
	sum := crc32.New(castagnoli)
	s.intent.Size, err = io.Copy(sum, f)
	s.intent.Sum = sum.Sum32()
	return errors.Join(err, f.Sync(), f.Close())
}

// keepDamaged gives the state file a second name, in place of an earlier damaged file. It returns that
// name, or "" if there is nothing to keep.
func keepDamaged(state string) (damagedPath string, err error) {
	info, err := os.Stat(state)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	if info.Size() == 0 {
		return "", nil
	}

	damagedPath = state + damagedSuffix
	if err := durable.Remove(damagedPath); err != nil {
		return "", err
	}
	if os.Link(state, damagedPath) == nil {
		return damagedPath, nil
	}
	return damagedPath, os.Rename(state, damagedPath) // no hard links; after a crash, the missing file is repaired
}

// SetAside removes a damaged state file whose log has all entries, so that the next start replays them.
// It returns where it keeps the file, "" if there was none.
func SetAside(state string) (damagedPath string, err error) {
	if damagedPath, err = keepDamaged(state); err != nil {
		return "", err
	}
	return damagedPath, errors.Join(durable.Remove(state), (&swap{state: state}).syncDir())
}
