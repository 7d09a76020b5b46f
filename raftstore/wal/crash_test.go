package wal

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// tornCopy copies the directory from and simulates a torn write: a random subset of the sectors in its
// segments is taken from the directory later.
func tornCopy(t *testing.T, rng *rand.Rand, from, later string) string {
	t.Helper()
	dir := t.TempDir()
	copyTree(t, from, dir)

	names, err := filepath.Glob(filepath.Join(from, "*.wal"))
	must(t, err)
	for _, name := range names {
		b, err := os.ReadFile(name)
		after, missing := os.ReadFile(filepath.Join(later, filepath.Base(name)))
		if err != nil || missing != nil {
			continue // it was removed later
		}

		b = append(b, make([]byte, max(0, len(after)-len(b)))...)
		all := rng.IntN(4) == 0
		for at := 0; at < len(after); at += sectorSize {
			if end := min(at+sectorSize, len(after)); all || rng.IntN(2) == 0 {
				copy(b[at:end], after[at:end])
			}
		}
		must(t, os.WriteFile(filepath.Join(dir, filepath.Base(name)), b, 0o600))
	}
	return dir
}

// playAndCompare plays a script line in a log and in the reference model, checks that they match, and returns their contents.
func playAndCompare(t *testing.T, s player, want *naiveLog, line string) string {
	t.Helper()
	contents, err := play(want, line)
	must(t, err)
	if got, err := play(s, line); err != nil || got != contents {
		t.Fatalf("%s: %v; the log is\n%s, want\n%s", line, err, got, contents)
	}
	return contents
}

// playUntilCrash plays some lines in the log in dir. It returns a directory as a crash during the last
// line leaves it, and its contents.
func playUntilCrash(t *testing.T, rng *rand.Rand, dir string, want *naiveLog) (string, *naiveLog) {
	t.Helper()
	var copies []string
	record := func(string) {
		copies = append(copies, t.TempDir())
		copyTree(t, dir, copies[len(copies)-1])
	}
	var step func(string)
	s, err := Open(dir, Options{SegmentBytes: smallSegment, Step: func(name string) {
		if step != nil {
			step(name)
		}
	}})
	must(t, err)
	defer s.Close()

	for range rng.IntN(5) {
		playAndCompare(t, s, want, want.randomOp(rng))
	}
	rotation := &s.disk.(*files).rotation
	rotation.Wait()

	// Copy the directory before one more line, at each of its steps, and after it.
	modelBefore := want.clone()
	before := playAndCompare(t, s, want, "")
	record("")
	step = record
	line := want.randomOp(rng)
	after := playAndCompare(t, s, want, line)
	rotation.Wait()
	record("")

	// Crash at a random copy. Unless it is the last one, either the old or the new contents are valid.
	at := rng.IntN(len(copies))
	crashDir := copies[at]
	last := at == len(copies)-1
	if !last {
		crashDir = tornCopy(t, rng, crashDir, copies[at+1])
	}

	reopened, err := Open(crashDir, Options{ReadOnly: true})
	if err != nil {
		t.Fatalf("after a crash in %q, at %d of %d: %v", line, at, len(copies), err)
	}
	defer reopened.Close()
	switch got, err := play(reopened, ""); {
	case err == nil && got == after:
		return crashDir, want
	case err == nil && got == before && !last:
		return crashDir, modelBefore
	default:
		t.Fatalf("after a crash in %q, at %d of %d: %v; the log is\n%s, before\n%s", line, at, len(copies), err, got, before)
		return "", nil
	}
}

// A crash may come at any step of any change, with any part of the last write on the disk. The
// log then has its state from before or after the change, and can continue.
func TestLog_crashAnywhere(t *testing.T) {
	t.Parallel()
	rounds := testkit.Cases[uint64](2, 10)
	for seed := range rounds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 1))
			dir := t.TempDir()
			want := newNaiveLog()
			for range 25 {
				dir, want = playUntilCrash(t, rng, dir, want)
			}
		})
	}
}
