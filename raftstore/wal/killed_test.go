//go:build interop

package wal

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/test/faultdisk/faultdisktest"
)

// copyDurably copies the files of a directory.
func copyDurably(t *testing.T, from, to string) {
	t.Helper()
	must(t, durable.MkdirAll(to, 0o700))
	names, err := os.ReadDir(from)
	must(t, err)
	for _, n := range names {
		b, err := os.ReadFile(filepath.Join(from, n.Name()))
		if err == nil {
			err = durable.WriteFile(filepath.Join(to, n.Name()), b, 0o600)
		}
		must(t, err)
	}
}

// If a process is killed between a write and its sync, the write is only in the kernel's cache,
// and the next process finds it there. All entries that this process reports as durable survive
// a power cut.
func TestCheck_killedBeforeSync(t *testing.T) {
	disk := faultdisktest.Forgetful(t, filepath.Join("..", ".."))
	for name, size := range map[string]int{"in a segment": 100, "seals it": 3000} {
		t.Run(name, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(12, 12))
			s := tearLog(t, [][]*raft.Log{randomEntries(rng, 1, 3, 500)}, randomEntries(rng, 4, 4, size))
			dir := filepath.Join(disk.Path, name)
			copyDurably(t, s.dir, dir)

			file, err := os.OpenFile(filepath.Join(dir, s.file), os.O_RDWR, 0)
			must(t, err)
			used := len(bytes.TrimRight(s.after, "\x00"))
			if _, err := file.WriteAt(s.after[s.from:used], int64(s.from)); err != nil {
				t.Fatal(err)
			}
			must(t, file.Close())

			logs := mustOpenSmall(t, dir)
			reportedDurable := logs.Durable()
			if err := logs.Flush(logs.last.Load(), nil); err != nil || reportedDurable != 4 {
				t.Fatalf("durable up to %d: %v", reportedDurable, err)
			}

			faultdisktest.LosePower(t, disk)
			if last, _ := mustOpenSmall(t, dir).LastIndex(); last < reportedDurable {
				t.Errorf("the log ends at %d, and %d was said to be durable", last, reportedDurable)
			}
		})
	}
}

// The same for the seal of a segment that a conflict cuts, although all of its
// entries were on the disk.
func TestCheck_killedBeforeSyncOfSeal(t *testing.T) {
	disk := faultdisktest.Forgetful(t, filepath.Join("..", ".."))
	live := t.TempDir()
	dir := filepath.Join(disk.Path, "wal")
	rng := rand.New(rand.NewPCG(13, 13))
	s := mustOpenSmall(t, live)
	must(t, errors.Join(s.StoreLogs(randomEntries(rng, 1, 6, 300)), s.Close()))
	copyDurably(t, live, dir)

	tail := tailOf(t, live)
	name := tail.fileName()
	must(t, mustOpenSmall(t, live).DeleteRange(5, 6))
	sealed, err := os.ReadFile(filepath.Join(live, name))
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, name), sealed, 0)
	}
	must(t, err)

	mustOpenSmall(t, dir) // seals it in the list of segments, too
	faultdisktest.LosePower(t, disk)
	if last, _ := mustOpenSmall(t, dir).LastIndex(); last != 6 {
		t.Errorf("the log ends at %d", last)
	}
}

// The same for a vote.
func TestLogMeta_killedBeforeSync(t *testing.T) {
	disk := faultdisktest.Forgetful(t, filepath.Join("..", ".."))
	live := t.TempDir()
	dir := filepath.Join(disk.Path, "wal")
	s := mustOpenSmall(t, live)
	copyDurably(t, live, dir)

	must(t, s.SetUint64(keyLastVoteTerm, 7))
	b, err := os.ReadFile(filepath.Join(live, listName))
	must(t, err)
	faultdisktest.ReplaceUnsynced(t, filepath.Join(dir, listName), b)
	if voted, err := mustOpenSmall(t, dir).GetUint64(keyLastVoteTerm); err != nil || voted != 7 {
		t.Fatalf("voted in %d: %v", voted, err)
	}

	faultdisktest.LosePower(t, disk)
	if voted, err := mustOpenSmall(t, dir).GetUint64(keyLastVoteTerm); err != nil || voted != 7 {
		t.Errorf("voted in %d after a power cut: %v", voted, err)
	}
}

// Entries and votes survive a power loss as soon as the call that stores them has returned.
func TestLog_powerLoss(t *testing.T) {
	disk := faultdisktest.Forgetful(t, filepath.Join("..", ".."))
	dir := filepath.Join(disk.Path, "wal")
	must(t, mustOpenSmall(t, dir).StoreLogs(entries(1, 3, 1)))
	faultdisktest.LosePower(t, disk)
	s := mustOpenSmall(t, dir)
	if last, err := s.LastIndex(); err != nil || last != 3 {
		t.Errorf("the log ends at %d, want 3: %v", last, err)
	}

	must(t, s.SetUint64(keyLastVoteTerm, 7))
	faultdisktest.LosePower(t, disk)
	if voted, err := mustOpenSmall(t, dir).GetUint64(keyLastVoteTerm); err != nil || voted != 7 {
		t.Errorf("voted in term %d, want 7: %v", voted, err)
	}
}
