package wal

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
)

// A crash or a full disk between the creation of a segment and its first entry may leave the
// file without its full size. The log continues in that file, and opens again afterwards.
func TestCheck_newSegmentWithoutItsSize(t *testing.T) {
	for _, size := range []int64{0, 1, 31, 512, 1000} {
		dir := t.TempDir()
		rng := rand.New(rand.NewPCG(5, 5))
		s := mustOpenSmall(t, dir)
		if err := s.StoreLogs(randomEntries(rng, 1, 3, 1500)); err != nil { // seals the first segment
			t.Fatal(err)
		}
		beginSegment(t, s, 4)
		must(t, s.Close())

		tail := tailOf(t, dir)
		if tail.BaseIndex != 4 {
			t.Fatalf("the last segment begins with %d", tail.BaseIndex)
		}
		must(t, os.Truncate(filepath.Join(dir, tail.fileName()), size))

		for last := uint64(4); last < 7; last++ {
			s, err := openSmall(t, dir)
			if err != nil {
				t.Fatalf("%d bytes, %d entries: %v", size, last-1, err)
			}
			must(t, errors.Join(s.StoreLogs(randomEntries(rng, last, last, 100)), s.Close()))
		}
	}
}
