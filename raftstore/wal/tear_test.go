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

	"github.com/conclave-kv/conclave/internal/testkit"
)

// tornSample is a log whose last batch may be on the disk with any combination of its sectors.
type tornSample struct {
	dir           string // before the batch
	file          string
	before, after []byte
	from          int    // first byte of the batch
	last, end     uint64 // last entry before it, and of it
}

// tearLog appends batch to a log of earlier batches, first deleting conflicting entries. It captures the last segment
// before and after the append.
func tearLog(t *testing.T, before [][]*raft.Log, batch []*raft.Log) *tornSample {
	t.Helper()
	live := t.TempDir()
	s := mustOpenSmall(t, live)
	for _, logs := range before {
		must(t, s.StoreLogs(logs))
	}
	if last, _ := s.LastIndex(); last >= batch[0].Index {
		must(t, s.DeleteRange(batch[0].Index, last))
	}
	beginSegment(t, s, batch[0].Index)

	sample := &tornSample{dir: t.TempDir(), last: batch[0].Index - 1, end: batch[len(batch)-1].Index}
	copyTree(t, live, sample.dir)
	tail := tailOf(t, sample.dir)
	sample.file = tail.fileName()

	read := func() []byte {
		b, err := os.ReadFile(filepath.Join(live, sample.file))
		must(t, err)
		return b
	}
	sample.before = read()
	must(t, s.StoreLogs(batch))
	sample.after = read()

	// The batch starts at the first changed byte, rounded down to a frame boundary.
	for sample.from = 0; sample.from < len(sample.before) && sample.before[sample.from] == sample.after[sample.from]; {
		sample.from++
	}
	sample.from &^= frameHeaderLen - 1
	return sample
}

// After a crash any combination of the sectors of the last batch may be on the disk. The log
// opens with the earlier entries, accepts others, and opens again with those.
func TestCheck_tornWrite(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(3, 3))
	maxCombinations := testkit.Cases(6, 64) // per test case
	zeros := randomEntries(rng, 4, 6, 500)
	clear(zeros[1].Data)

	for name, c := range map[string]struct{ before, batch []*raft.Log }{
		"first of the log":     {nil, randomEntries(rng, 1, 3, 600)},
		"one small entry":      {randomEntries(rng, 1, 3, 100), randomEntries(rng, 4, 4, 20)},
		"several sectors":      {randomEntries(rng, 1, 3, 100), randomEntries(rng, 4, 6, 700)},
		"zeros in the data":    {randomEntries(rng, 1, 3, 100), zeros},
		"seals its segment":    {randomEntries(rng, 1, 3, 700), randomEntries(rng, 4, 6, 700)},
		"first of a segment":   {randomEntries(rng, 1, 3, 1500), randomEntries(rng, 4, 7, 500)},
		"beyond the file":      {randomEntries(rng, 1, 3, 100), randomEntries(rng, 4, 4, 5000)},
		"after a conflict":     {randomEntries(rng, 1, 9, 100), randomEntries(rng, 4, 6, 700)},
		"headers, data behind": {randomEntries(rng, 1, 3, 157), randomEntries(rng, 4, 9, 504)},
	} {
		t.Run(name, func(t *testing.T) {
			var before [][]*raft.Log
			if c.before != nil {
				before = [][]*raft.Log{c.before}
			}
			s := tearLog(t, before, c.batch)
			sectors := (len(bytes.TrimRight(s.after, "\x00"))+sectorSize-1)/sectorSize - s.from/sectorSize

			// Bit i of the mask is set if sector i reached the disk. If there are too many combinations, try a random sample.
			for combination := range min(1<<sectors, maxCombinations) {
				writtenMask := uint64(combination)
				if 1<<sectors > maxCombinations && combination > 1 {
					writtenMask = rng.Uint64()
				}

				torn := make([]byte, max(len(s.before), len(s.after)))
				copy(torn, s.before)
				for i := range sectors {
					at := (s.from/sectorSize + i) * sectorSize
					if end := min(at+sectorSize, len(s.after)); writtenMask>>i&1 == 1 {
						copy(torn[at:end], s.after[at:end])
					}
				}
				s.check(t, torn, fmt.Sprintf("sectors %0*b of %d", sectors, writtenMask&(1<<sectors-1), sectors))
			}
		})
	}
}

// check opens a log whose last segment is torn.
func (s *tornSample) check(t *testing.T, torn []byte, scenario string) {
	t.Helper()
	dir := t.TempDir()
	copyTree(t, s.dir, dir)
	must(t, os.WriteFile(filepath.Join(dir, s.file), torn, 0o600))

	want := s.last
	if bytes.Equal(torn, s.after) {
		want = s.end
	}
	// The second round checks that the entry appended after recovery survives a reopen.
	for range 2 {
		logs, err := openSmall(t, dir)
		if err != nil {
			t.Fatalf("%s: %v", scenario, err)
		}
		if _, last, _ := logs.Span(); last != want {
			t.Fatalf("%s: the log ends at %d, not %d", scenario, last, want)
		}

		want++
		appended := &raft.Log{Index: want, Term: 9, Data: []byte("other")}
		if err := logs.StoreLog(appended); err != nil {
			t.Fatalf("%s: %v", scenario, err)
		}
		var got raft.Log
		if err := logs.disk.GetLog(want, &got); err != nil || !sameEntry(&got, appended) {
			t.Fatalf("%s: entry %d is %v: %v", scenario, want, got, err)
		}
		must(t, logs.Close())
	}
}

// The rest of a torn write is not found again after a shorter batch, even if it looks like a batch.
func TestCheck_leftovers(t *testing.T) {
	rng := rand.New(rand.NewPCG(4, 4))
	inner := tearLog(t, [][]*raft.Log{randomEntries(rng, 1, 2, 100)}, randomEntries(rng, 3, 4, 40))
	forged := inner.after[inner.from:len(bytes.TrimRight(inner.after, "\x00"))]

	batch := randomEntries(rng, 3, 3, 2000)
	// Embed eight copies of the forged batch, each padded to a multiple of 8 bytes, in the entry's data.
	copy(batch[0].Data[500:], bytes.Repeat(append(forged, 0, 0, 0, 0, 0, 0, 0)[:len(forged)&^7+8], 8))
	s := tearLog(t, [][]*raft.Log{randomEntries(rng, 1, 2, 100)}, batch)

	torn := bytes.Clone(s.after)
	clear(torn[s.from : s.from+sectorSize-s.from%sectorSize])
	clear(torn[len(bytes.TrimRight(torn, "\x00"))-9:]) // the commit frame
	must(t, os.WriteFile(filepath.Join(s.dir, s.file), torn, 0o600))

	logs, err := openSmall(t, s.dir)
	if errors.Is(err, ErrCorrupt) {
		return // mistaken for a batch, and rejected
	}
	must(t, err)
	if _, last, _ := logs.Span(); last != 2 {
		t.Fatalf("the log ends at %d", last)
	}

	must(t, errors.Join(logs.StoreLogs(randomEntries(rng, 3, 3, 40)), logs.Close()))
	if _, last, _ := mustOpenSmall(t, s.dir).Span(); last != 3 {
		t.Fatalf("the log ends at %d", last)
	}
}

// A flipped bit in the last batch is not taken for a torn write, even if the batch has sectors of zeros.
func TestCheck_lastBatchWithZeros(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(8, 8))
	batch := randomEntries(rng, 4, 6, 300)
	batch[1].Data = make([]byte, 2000)
	s := tearLog(t, [][]*raft.Log{randomEntries(rng, 1, 3, 100)}, batch)

	first := s.from
	second := first + frameHeaderLen + paddedSize(t, batch[0])
	third := second + frameHeaderLen + paddedSize(t, batch[1])
	used := len(bytes.TrimRight(s.after, "\x00"))
	if s.after[second] != 1 || s.after[third] != 1 {
		t.Fatal("the entries are not where they should be")
	}

	refused := func(change func(b []byte)) bool {
		b := bytes.Clone(s.after)
		change(b)
		must(t, os.WriteFile(filepath.Join(s.dir, s.file), b, 0o600))
		err := checkOpens(s.dir)
		if err != nil && !errors.Is(err, ErrCorrupt) {
			t.Fatal(err)
		}
		return err != nil
	}

	for at := first; at < used; at++ {
		if at >= second && at < third && (at < second+entryTypeOffset || at%37 != 0) {
			continue // a sample of the large entry, whose length is not tested here
		}
		if !refused(func(b []byte) { b[at] ^= 1 << rng.IntN(8) }) {
			t.Errorf("byte %d, of %d to %d, is not noticed", at, first, used)
		}
	}

	for _, at := range []int{first, third} {
		if !refused(func(b []byte) { clear(b[at : at+frameHeaderLen]) }) {
			t.Errorf("the zeroed header at %d was not detected", at)
		}
	}
}

// Damage to the last batch does not hide damage to the one before.
func TestCheck_lastTwoBatches(t *testing.T) {
	rng := rand.New(rand.NewPCG(9, 9))
	zeroed := randomEntries(rng, 4, 4, 2000)
	clear(zeroed[0].Data[100:])
	s := tearLog(t, [][]*raft.Log{randomEntries(rng, 1, 3, 100), zeroed}, randomEntries(rng, 5, 5, 100))
	b := bytes.Clone(s.after)
	b[s.from-1000]++
	b[s.from+60]++
	must(t, os.WriteFile(filepath.Join(s.dir, s.file), b, 0o600))
	if err := checkOpens(s.dir); !errors.Is(err, ErrCorrupt) {
		t.Errorf("got %v", err)
	}
}

// A wrong length is noticed, even if a sector ends right after the header that has it.
func TestCheck_lengthAtSectorEnd(t *testing.T) {
	t.Parallel()
	for size := 200; size < 200+sectorSize; size += frameHeaderLen {
		rng := rand.New(rand.NewPCG(10, 10))
		batch := randomEntries(rng, 4, 5, size)
		s := tearLog(t, [][]*raft.Log{randomEntries(rng, 1, 3, 100)}, batch)
		second := s.from + frameHeaderLen + paddedSize(t, batch[0])
		if second%sectorSize != sectorSize-frameHeaderLen {
			continue
		}

		b := bytes.Clone(s.after)
		b[second+6]++ // 64 KiB more
		must(t, os.WriteFile(filepath.Join(s.dir, s.file), b, 0o600))
		if err := checkOpens(s.dir); !errors.Is(err, ErrCorrupt) {
			t.Errorf("got %v", err)
		}

		b[second+6]--
		clear(b[second+frameHeaderLen:]) // torn there
		s.check(t, b, "the sectors behind the header")
		return
	}
	t.Fatal("no header is at the end of a sector")
}

// paddedSize returns the size of an encoded entry with its padding, excluding the frame header.
func paddedSize(t *testing.T, l *raft.Log) int {
	return (len(appendEntry(nil, l, 0)) + frameHeaderLen - 1) / frameHeaderLen * frameHeaderLen
}
