package wal

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
)

// survey examines the sample, checks that nothing in the result is wrong, and counts the damaged entries.
func (s *sample) survey(t *testing.T, scenario string) (v *Survey, lost int) {
	t.Helper()
	v, err := Examine(s.dir)
	if err != nil {
		t.Fatalf("%s: %v", scenario, err)
	}
	if last := s.logs[len(s.logs)-1].Index; v.Last > last || (v.Complete && v.Last != last) {
		t.Fatalf("%s: the log ends at %d, not %d (complete: %v)", scenario, v.Last, last, v.Complete)
	}
	for _, want := range s.logs {
		var got raft.Log
		if err := v.GetLog(want.Index, &got); errors.Is(err, raft.ErrLogNotFound) {
			lost++
		} else if err != nil || !sameEntry(&got, want) {
			t.Fatalf("%s: entry %d is %v: %v", scenario, want.Index, got, err)
		}
	}
	return v, lost
}

// A flipped bit in a log that was not closed costs at most the rest of one batch, and almost never
// hides where the log ends.
func TestExamine_flippedBit(t *testing.T) {
	t.Parallel()
	s := sampleLog(t, false)
	rng := rand.New(rand.NewPCG(7, 7))
	lastBatchStart := s.lastBatch(t)

	for _, file := range s.files {
		used := s.used(t, file)
		for offset := 0; offset < used+100; offset += 1 + rng.IntN(48) {
			s.withModifiedFile(t, file, func(b []byte) []byte {
				b[min(offset, len(b)-1)] ^= 1 << rng.IntN(8)
				return b
			}, func() {
				scenario := fmt.Sprintf("%s, byte %d of %d", file, offset, used)
				v, lost := s.survey(t, scenario)

				inLastBatch := file == s.tailName() && offset >= lastBatchStart && offset < used
				wronglyIncomplete := !v.Complete && !inLastBatch
				lostToUnusedByte := offset >= used && lost > 0
				if lost > 4 || wronglyIncomplete || v.ListLost != (file == listName) || lostToUnusedByte {
					t.Errorf("%s: %d entries lost, complete %v, list lost %v", scenario, lost, v.Complete, v.ListLost)
				}
			})
		}
	}
}

// Entries after a zeroed sector are found again. A log that was closed knows its end whatever is damaged.
func TestExamine_sectorsAndFiles(t *testing.T) {
	s := sampleLog(t, false)
	must(t, mustOpenSmall(t, s.dir).Close())
	for _, file := range s.files[:len(s.files)-1] {
		check := func(scenario string, maxLost int) func() {
			return func() {
				if v, lost := s.survey(t, scenario); v.Damage == nil || !v.Complete || lost > maxLost {
					t.Errorf("%s: %d entries lost, complete %v: %v", scenario, lost, v.Complete, v.Damage)
				}
			}
		}

		for offset := 0; offset < s.used(t, file); offset += sectorSize {
			s.withModifiedFile(t, file, func(b []byte) []byte {
				clear(b[offset:min(offset+sectorSize, len(b))])
				return b
			}, check(fmt.Sprintf("%s without the sector at %d", file, offset), 7))
		}

		s.withModifiedFile(t, file, func(b []byte) []byte { return b[:700] }, check(file+" truncated", 14))
		s.withModifiedFile(t, file, func([]byte) []byte { return nil }, check(file+" missing", 14))
	}
}

// A log that was closed, opened again and then killed does not claim to know its end.
func TestExamine_closedOnlyUntilTheNextEntry(t *testing.T) {
	live := t.TempDir()
	dir := t.TempDir()
	rng := rand.New(rand.NewPCG(1, 2))
	s := mustOpenSmall(t, live)
	must(t, errors.Join(s.StoreLogs(randomEntries(rng, 1, 2, 100)), s.Close()))
	must(t, mustOpenSmall(t, live).StoreLogs(randomEntries(rng, 3, 3, 100)))
	copyTree(t, live, dir)
	must(t, os.Remove(filepath.Join(dir, tailOf(t, dir).fileName())))
	if v, err := Examine(dir); err != nil || v.Complete {
		t.Fatalf("%+v: %v", v, err)
	}
}

// Client data that looks like a batch is not taken for entries when the frame around it is destroyed.
func TestExamine_dataLikeFrames(t *testing.T) {
	rng := rand.New(rand.NewPCG(2, 3))
	forged, err := (&segment{segmentInfo: segmentInfo{SizeLimit: 1 << 20}, end: 8}).encode(nil, []*raft.Log{{Index: 3, Term: 3, Data: []byte("forged")}}, false)
	must(t, err)

	// Try each alignment of the forged batch relative to the real frames.
	for shift := range frameHeaderLen {
		s := &sample{dir: t.TempDir(), logs: randomEntries(rng, 1, 4, 20)}
		s.logs[1].Data = append(bytes.Repeat([]byte{1}, sectorSize+shift), forged.bytes...)
		logs := mustOpenSmall(t, s.dir)
		for _, l := range s.logs {
			must(t, logs.StoreLog(l))
		}

		s.files = []string{tailOf(t, s.dir).fileName()}
		s.withModifiedFile(t, s.files[0], func(b []byte) []byte {
			clear(b[:sectorSize])
			return b
		}, func() {
			if v, lost := s.survey(t, "forged"); lost != 2 || !v.Complete {
				t.Errorf("%d entries lost, complete %v", lost, v.Complete)
			}
		})
	}
}

// A rewritten log opens with its entries and settings. An interrupted rewrite loses nothing.
func TestSurvey_Rewrite(t *testing.T) {
	s := sampleLog(t, false)
	flip(t, filepath.Join(s.dir, s.files[1]), 200)
	first, last := s.logs[0].Index, s.logs[len(s.logs)-1].Index

	v, lost := s.survey(t, "damaged")
	if _, err := v.Rewrite(first, last, v.GetLog); err == nil || lost != 1 {
		t.Fatalf("rewritten without %d entries: %v", lost, err)
	}
	if v, lost = s.survey(t, "interrupted"); v.Damage == nil || v.ListLost || lost != 1 {
		t.Fatalf("%d entries lost: %+v", lost, v)
	}

	aside, err := v.Rewrite(first, last, func(index uint64, l *raft.Log) error {
		*l = *s.logs[index-first]
		return nil
	})
	if err != nil || s.openAndVerify(t, "rewritten", "") != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(aside, s.files[1])); err != nil {
		t.Error(err)
	}
}

// flip changes one bit of a file in place.
func flip(t *testing.T, path string, at int) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err == nil {
		b[at] ^= 4
		err = os.WriteFile(path, b, 0o600)
	}
	must(t, err)
}
