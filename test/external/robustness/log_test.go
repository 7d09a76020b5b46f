//go:build linux

package robustness

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"github.com/conclave-kv/conclave/raftstore/wal"
)

// A logEntry is an entry of a Raft log.
type logEntry struct {
	index, term uint64
	data        []byte // nil unless it is a command
}

// A logCopy is the intact part of one member's log at one moment.
type logCopy struct {
	name    string
	entries map[uint64]logEntry
	commit  uint64 // its entries up to this index are known to be committed
}

func readConclaveLog(dir string) (logCopy, error) {
	c := logCopy{name: dir, entries: map[uint64]logEntry{}}
	s, err := wal.Examine(dir)
	if err != nil {
		return c, err
	}

	for index := s.First; index <= s.Last; index++ {
		var l raft.Log
		if err := s.GetLog(index, &l); errors.Is(err, raft.ErrLogNotFound) {
			continue // damaged by the fault
		} else if err != nil {
			return c, err
		}

		if l.Type != raft.LogCommand {
			l.Data = nil
		}
		c.entries[index] = logEntry{index, l.Term, l.Data}
		c.commit = max(c.commit, wal.RecordedCommit(&l))
	}
	return c, nil
}

func readEtcdLog(dataDir string) (logCopy, error) {
	state, entries, err := report.ReadWAL(zap.NewNop(), dataDir)
	c := logCopy{name: dataDir, entries: map[uint64]logEntry{}, commit: state.GetCommit()}
	for _, e := range entries {
		if e.GetType() != raftpb.EntryNormal {
			e.Data = nil
		}
		c.entries[e.GetIndex()] = logEntry{e.GetIndex(), e.GetTerm(), e.GetData()}
	}
	return c, err
}

// committedEntries returns the log of the last leader from index 1. The copies may overlap, and may
// end with entries that were never committed. The cluster must have been idle when it stopped.
//
// The newest term at an index is not always the committed one (figure 8 of the Raft paper). So this
// walks back from the last entry: a copy that has an entry also has the right one before it.
func committedEntries(copies []logCopy) ([]logEntry, error) {
	var last logEntry
	for _, c := range copies {
		for _, e := range c.entries {
			if e.term > last.term || (e.term == last.term && e.index > last.index) {
				last = e
			}
		}
	}
	if last.index == 0 {
		return nil, errors.New("the logs are empty")
	}

	log := []logEntry{last}
	for next := last; next.index > 1; {
		var err error
		if next, err = entryBefore(copies, next); err != nil {
			return nil, err
		}
		log = append(log, next)
	}
	slices.Reverse(log)

	// Every copy must agree with that log, except in entries that are not known to be committed.
	for _, c := range copies {
		for index, e := range c.entries {
			switch kept := index <= last.index && log[index-1].term == e.term; {
			case kept && !bytes.Equal(log[index-1].data, e.data):
				return nil, fmt.Errorf("entry %d of term %d in %s differs from another member's", index, e.term, c.name)
			case !kept && index <= c.commit:
				return nil, fmt.Errorf("entry %d of term %d was committed in %s, but the last leader does not have it", index, e.term, c.name)
			}
		}
	}
	return log, nil
}

// entryBefore returns the committed entry before a committed one.
func entryBefore(copies []logCopy, next logEntry) (logEntry, error) {
	var candidate logEntry
	terms := map[uint64]bool{}
	for _, c := range copies {
		e, ok := c.entries[next.index-1]
		if !ok || e.term > next.term {
			continue
		}
		if c.entries[next.index].term == next.term || e.index <= c.commit {
			return e, nil
		}
		candidate = e
		terms[e.term] = true
	}

	// No copy proves which entry was committed, so all candidates must have the same term.
	if len(terms) != 1 {
		return candidate, fmt.Errorf("the logs have %d candidates for entry %d", len(terms), next.index-1)
	}
	return candidate, nil
}

func TestLog_committedBranch(t *testing.T) {
	// from returns a copy with entries of these terms from an index on.
	from := func(first, commit uint64, terms ...uint64) logCopy {
		c := logCopy{entries: map[uint64]logEntry{}, commit: commit}
		for i, term := range terms {
			c.entries[first+uint64(i)] = logEntry{index: first + uint64(i), term: term}
		}
		return c
	}
	different := from(1, 0, 1, 1)
	different.entries[1] = logEntry{1, 1, []byte("other")}

	for name, c := range map[string]struct {
		copies []logCopy
		want   []uint64 // the terms; nil: an error
	}{
		"uncommitted tail":       {[]logCopy{from(1, 1, 1, 1, 1, 1), from(1, 1, 1, 1, 2)}, []uint64{1, 1, 2}},
		"newer term overwritten": {[]logCopy{from(1, 1, 1, 3), from(1, 1, 1, 2, 4)}, []uint64{1, 2, 4}},
		"truncated":              {[]logCopy{from(3, 0, 2, 2), from(1, 0, 1, 1)}, []uint64{1, 1, 2, 2}},
		"decided by commit":      {[]logCopy{from(3, 0, 4), from(1, 0, 1, 3), from(1, 2, 1, 2)}, []uint64{1, 2, 4}},
		"undecided":              {[]logCopy{from(3, 0, 4), from(1, 0, 1, 3), from(1, 0, 1, 2)}, nil},
		"gap":                    {[]logCopy{from(1, 0, 1), from(3, 0, 1)}, nil},
		"committed entry lost":   {[]logCopy{from(1, 1, 1, 2), from(1, 2, 1, 1, 1)}, nil},
		"different contents":     {[]logCopy{from(1, 0, 1, 1), different}, nil},
		"empty":                  {nil, nil},
	} {
		log, err := committedEntries(c.copies)
		var got []uint64
		for _, e := range log {
			got = append(got, e.term)
		}
		if !slices.Equal(got, c.want) || (err != nil) != (c.want == nil) {
			t.Errorf("%s: got terms %v and error %v, want %v", name, got, err, c.want)
		}
	}
}
