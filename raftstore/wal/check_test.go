package wal

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// If any byte of any file changes, the log either refuses to open or has exactly the entries
// that were on stable storage. A change of any used byte is noticed.
func TestCheck_anyByte(t *testing.T) {
	t.Parallel()
	s := sampleLog(t, false)
	rng := rand.New(rand.NewPCG(2, 2))
	step := testkit.Cases(240, 24)

	for _, file := range s.files {
		used := s.used(t, file)
		tried := 0
		refused := 0
		// Sample offsets up to a little beyond the used part. Trying every byte takes minutes.
		for offset := 0; offset < used+600; offset += 1 + rng.IntN(step) {
			tried++
			original := byte(0)
			change := func(b []byte) []byte {
				if offset >= len(b) {
					return b
				}
				original = b[offset]
				switch rng.IntN(4) {
				case 0:
					b[offset] = 0
				case 1:
					b[offset] = 0xff
				default:
					b[offset] ^= 1 << rng.IntN(8)
				}
				if b[offset] == original {
					b[offset]++
				}
				return b
			}

			s.withModifiedFile(t, file, change, func() {
				description := fmt.Sprintf("%s, byte %d of %d, was %02x", file, offset, used, original)
				if s.openAndVerify(t, description, file) != nil {
					refused++
				} else if offset < used {
					t.Errorf("%s: not noticed", description)
				}
			})
		}

		t.Logf("%s: %d changes, %d refused", file, tried, refused)
	}
}

// Damage is noticed when a sector turned into zeros, unless it belongs to the very last batch,
// and when a file is shorter or missing.
func TestCheck_sectorsAndFiles(t *testing.T) {
	s := sampleLog(t, false)
	last := s.lastBatch(t)
	for _, file := range s.files {
		used := s.used(t, file)
		for offset := 0; offset < used; offset += sectorSize {
			s.withModifiedFile(t, file, func(b []byte) []byte {
				clear(b[offset:min(offset+sectorSize, len(b))])
				return b
			}, func() {
				if file == s.tailName() && offset+sectorSize > last {
					return // this looks like a torn write; see TestCheck_lastBatch
				}
				if s.openAndVerify(t, fmt.Sprintf("%s without the sector at %d", file, offset), file) == nil {
					t.Errorf("%s: the zeroed sector at %d was not detected", file, offset)
				}
			})
		}

		for _, size := range []int{0, 1, 31, 32, 511, used / 2, used - 1, used} {
			s.withModifiedFile(t, file, func(b []byte) []byte { return b[:size] }, func() {
				intact := s.openAndVerify(t, fmt.Sprintf("%s cut to %d", file, size), file) == nil
				if sealedOrMeta := file != s.tailName(); intact != (sealedOrMeta && size == used) {
					t.Errorf("%s truncated to %d of %d: intact %v", file, size, used, intact)
				}
			})
		}

		s.withModifiedFile(t, file, func([]byte) []byte { return nil }, func() {
			if s.openAndVerify(t, file+" missing", file) == nil {
				t.Errorf("the loss of %s was not detected", file)
			}
		})
	}
}

// Damage to the last batch that looks like a torn write is noticed if the log was closed in
// order, or the vote was written, after that batch.
func TestCheck_lastBatch(t *testing.T) {
	s := sampleLog(t, true)
	from := s.lastBatch(t)
	s.withModifiedFile(t, s.tailName(), func(b []byte) []byte {
		clear(b[from:])
		return b
	}, func() {
		if s.openAndVerify(t, "without the last batch", s.tailName()) == nil {
			t.Error("the loss of the last batch was not detected")
		}
	})
}

// If a crash came after a segment was sealed and before the next one was created, the log
// continues in a new segment.
func TestCheck_sealedBeforeRotation(t *testing.T) {
	dir := t.TempDir()
	s := mustOpenSmall(t, dir)
	rng := rand.New(rand.NewPCG(5, 5))
	must(t, s.StoreLogs(randomEntries(rng, 1, 2, 1000)))
	copied := t.TempDir()
	copyTree(t, dir, copied)

	must(t, s.StoreLogs(randomEntries(rng, 3, 5, 1000)))
	segments, err := filepath.Glob(filepath.Join(copied, "*.wal"))
	if err != nil || len(segments) != 1 {
		t.Fatalf("%v: %v", segments, err)
	}
	sealed, err := os.ReadFile(filepath.Join(dir, filepath.Base(segments[0])))
	if err == nil {
		err = os.WriteFile(segments[0], sealed, 0o600)
	}
	must(t, err)

	reopened := mustOpenSmall(t, copied)
	must(t, reopened.StoreLogs(randomEntries(rng, 6, 7, 1000)))
	for i := uint64(1); i <= 7; i++ {
		var l raft.Log
		if err := reopened.disk.GetLog(i, &l); err != nil || l.Index != i {
			t.Errorf("entry %d: %v", i, err)
		}
	}
}

// An older list of segments does not fit later segments.
func TestCheck_oldMeta(t *testing.T) {
	dir := t.TempDir()
	s := mustOpenSmall(t, dir)
	beginSegment(t, s, 1)
	old, err := os.ReadFile(filepath.Join(dir, listName))
	must(t, err)

	rng := rand.New(rand.NewPCG(6, 6))
	for i := uint64(1); i < 10; i++ {
		must(t, s.StoreLogs(randomEntries(rng, i, i, 1500)))
	}

	must(t, errors.Join(s.Close(), os.WriteFile(filepath.Join(dir, listName), old, 0o600)))
	if _, err := openSmall(t, dir); !errors.Is(err, ErrCorrupt) {
		t.Errorf("got %v", err)
	}
}

// A log of a build before the first release is refused and not changed.
func TestCheck_oldForm(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{oldListName, "00000000000000000001-0000000000000000.wal"} {
		must(t, os.WriteFile(filepath.Join(dir, name), []byte("something"), 0o600))
	}
	_, err := Open(dir, Options{})
	if !errors.Is(err, errOldFormat) || !strings.Contains(err.Error(), oldListName) {
		t.Errorf("got %v", err)
	}
	names, _ := os.ReadDir(dir)
	if len(names) != 2 {
		t.Errorf("now there are %v", names)
	}
}

// Open learns what the log contains without reading it twice.
func TestCheck_contents(t *testing.T) {
	s := sampleLog(t, false)
	logs := mustOpenSmall(t, s.dir)
	first, last, size := logs.Span()
	want := int64(0)
	for _, l := range s.logs {
		want += int64(Size(l))
	}
	if first != 6 || last != s.logs[len(s.logs)-1].Index || size != want || logs.committed != last-1 {
		t.Errorf("%d to %d, %d of %d bytes, committed %d", first, last, size, want, logs.committed)
	}
	if s.files[len(s.files)-1] != listName || !slices.IsSorted(s.files) {
		t.Errorf("files are %v", s.files)
	}
}
