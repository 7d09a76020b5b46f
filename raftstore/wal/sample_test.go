package wal

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/internal/testkit"
)

var must = testkit.Must

const smallSegment = 4 << 10

// Two of raft's settings.
var (
	keyCurrentTerm  = []byte("CurrentTerm")
	keyLastVoteTerm = []byte("LastVoteTerm")
)

// openSmall opens a log in small segments.
func openSmall(t *testing.T, dir string) (*Log, error) {
	t.Helper()
	s, err := Open(dir, Options{SegmentBytes: smallSegment})
	if err == nil {
		t.Cleanup(func() { s.Close() })
	}
	return s, err
}

func mustOpenSmall(t *testing.T, dir string) *Log {
	t.Helper()
	s, err := openSmall(t, dir)
	must(t, err)
	return s
}

// tailOf returns the segment that is being written, as the list has it.
func tailOf(t *testing.T, dir string) segmentInfo {
	t.Helper()
	l, err := readList(dir)
	must(t, err)
	tail := l.stored.Segments[len(l.stored.Segments)-1]
	if !tail.SealTime.IsZero() {
		t.Fatalf("the list ends with %+v", tail)
	}
	return tail
}

// beginSegment creates the segment for the next entry. A log does so when that entry comes, or before.
func beginSegment(t *testing.T, s *Log, next uint64) {
	t.Helper()
	f := s.disk.(*files)
	f.writeMu.Lock()
	defer f.writeMu.Unlock()
	if _, err := f.tail(next); err != nil {
		t.Fatal(err)
	}
}

// randomEntries makes entries whose data has no zeros.
func randomEntries(rng *rand.Rand, first, last uint64, size int) []*raft.Log {
	logs := entries(first, last, 3)
	for _, l := range logs {
		l.Data = make([]byte, size)
		for i := range l.Data {
			l.Data[i] = 1 + byte(rng.IntN(255))
		}
		l.Extensions = RecordCommit(l.Index - 1)
	}
	return logs
}

// sample is a log that a process left without closing it.
type sample struct {
	dir   string
	logs  []*raft.Log
	files []string // its files

	content map[string][]byte // of the files
	opened  bool              // outcome has opened the log successfully
}

// sampleLog makes a log of several segments. A conflict has cut one of them, and the first one
// begins after removed entries. The vote is set before the last batches, so that the list of
// segments does not have them, or after them if late is set.
func sampleLog(t *testing.T, late bool) *sample {
	t.Helper()
	live := t.TempDir()
	s := mustOpenSmall(t, live)
	rng := rand.New(rand.NewPCG(1, 1))
	store := func(logs []*raft.Log) {
		t.Helper()
		must(t, s.StoreLogs(logs))
	}

	must(t, s.SetUint64(keyCurrentTerm, 3))
	next := uint64(1)
	for _, n := range []uint64{1, 3, 2, 4, 1, 3, 2, 3, 4, 2} {
		store(randomEntries(rng, next, next+n-1, 300))
		next += n
	}
	must(t, errors.Join(s.DeleteRange(next-2, next-1), s.DeleteRange(1, 5)))

	vote := func() {
		t.Helper()
		must(t, s.Set([]byte("LastVoteCand"), []byte("candidate")))
	}

	vote()
	next -= 2
	for _, n := range []uint64{1, 2, 2, 3} {
		store(randomEntries(rng, next, next+n-1, 250))
		next += n
	}
	if late {
		vote()
	}

	sample := &sample{dir: t.TempDir()}
	for i := uint64(6); i < next; i++ {
		l := new(raft.Log)
		must(t, s.GetLog(i, l))
		sample.logs = append(sample.logs, l)
	}

	copyTree(t, live, sample.dir)
	names, err := os.ReadDir(live)
	must(t, err)
	for _, n := range names {
		sample.files = append(sample.files, n.Name())
	}
	if len(sample.files) < 4 {
		t.Fatalf("only %v", sample.files)
	}
	return sample
}

// tailName is the segment that is written to.
func (s *sample) tailName() string { return s.files[len(s.files)-2] }

// openAndVerify opens the log in its current state. It returns nil if everything is there, and
// ErrCorrupt if the log was refused with the name of the file. Any other result fails the test.
func (s *sample) openAndVerify(t *testing.T, description, file string) error {
	t.Helper()
	logs, err := openSmall(t, s.dir)
	if err != nil {
		path := filepath.Join(s.dir, file)
		if !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), path+" at byte") || !strings.Contains(err.Error(), "--initial-cluster-state existing") {
			t.Errorf("%s: %v", description, err)
		}
		return ErrCorrupt
	}
	defer logs.Close()
	s.opened = true

	first, last, _ := logs.Span()
	if first != s.logs[0].Index || last != s.logs[len(s.logs)-1].Index {
		t.Fatalf("%s: the log is %d to %d", description, first, last)
	}

	for _, want := range s.logs {
		var got raft.Log
		if err := logs.GetLog(want.Index, &got); err != nil || !sameEntry(&got, want) {
			t.Fatalf("%s: entry %d is %v: %v", description, want.Index, got, err)
		}
	}

	if vote, err := logs.Get([]byte("LastVoteCand")); string(vote) != "candidate" {
		t.Fatalf("%s: voted for %q: %v", description, vote, err)
	}
	return nil
}

// withModifiedFile changes a file, calls run, and restores everything. A change to nil removes the file.
func (s *sample) withModifiedFile(t *testing.T, file string, change func(b []byte) []byte, run func()) {
	t.Helper()
	if s.content == nil {
		s.content = map[string][]byte{}
		for _, p := range s.files {
			b, err := os.ReadFile(filepath.Join(s.dir, p))
			must(t, err)
			s.content[p] = b
		}
	}

	path := filepath.Join(s.dir, file)
	if b := change(bytes.Clone(s.content[file])); b == nil {
		os.Remove(path)
	} else if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}

	s.opened = false
	run()

	for p, b := range s.content {
		if !s.opened && p != file {
			continue // nothing was changed
		}
		must(t, os.WriteFile(filepath.Join(s.dir, p), b, 0o600))
	}
}

// used returns the length of a file without its trailing zeros.
func (s *sample) used(t *testing.T, file string) int {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(s.dir, file))
	must(t, err)
	return len(bytes.TrimRight(b, "\x00"))
}

// lastBatch returns the offset of the last batch in the last segment.
func (s *sample) lastBatch(t *testing.T) int {
	t.Helper()
	var last, before int64
	s.scan(t, func(scan *segmentScan) { before, last = last, scan.offset })
	if before == 0 || last < before {
		t.Fatalf("batches end at %d and %d", before, last)
	}
	return int(before)
}

// scan visits the last segment after each of its batches.
func (s *sample) scan(t *testing.T, batch func(*segmentScan)) {
	t.Helper()
	path := filepath.Join(s.dir, s.tailName())
	f, err := os.Open(path)
	must(t, err)
	defer f.Close()

	var scan *segmentScan
	end := int64(-1)
	scan = newSegmentScan(path, f, tailOf(t, s.dir), func(scannedEntry) {
		if scan.offset != end {
			end = scan.offset
			batch(scan)
		}
	})
	if _, _, err := scan.run(); err != nil {
		t.Fatal(err)
	}
}

// checkOpens opens a log, changing nothing.
func checkOpens(dir string) error {
	s, err := Open(dir, Options{ReadOnly: true})
	if err != nil {
		return err
	}
	return s.Close()
}
