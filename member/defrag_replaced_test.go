package member

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// holdsDeletedFile reports whether this process has a deleted file open that was below a directory.
func holdsDeletedFile(t *testing.T, dir string) bool {
	t.Helper()
	entries, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		testkit.SkipHost(t, "this system does not tell which files are open")
	}
	for _, e := range entries {
		name, err := os.Readlink(filepath.Join("/proc/self/fd", e.Name()))
		if err == nil && strings.HasPrefix(name, dir) && strings.HasSuffix(name, " (deleted)") {
			return true
		}
	}
	return false
}

// A snapshot that is read slowly during a defragmentation is aborted after a while, which frees the disk space
// of the old file.
func TestDefragment_oldFileIsKeptForAWhile(t *testing.T) {
	t.Parallel()
	f := newFixtures(t, 1)[0]
	f.keepReplaced = 100 * time.Millisecond
	f.start(t)
	fragment(t, []*fixture{f})

	s, err := f.Snapshot(testContext(t))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if err := f.Defragment(testContext(t)); err != nil {
		t.Fatal(err)
	}

	dir := filepath.Dir(f.machine.Path())
	if !holdsDeletedFile(t, dir) { // it is kept for a second at least
		t.Error("the old file is gone while it is read")
	}

	testkit.Until(t, "the old file is gone", func() bool { return !holdsDeletedFile(t, dir) })
	if _, err := s.Read(make([]byte, 1)); !errors.Is(err, fsm.ErrBackupEnded) || !strings.Contains(err.Error(), "was defragmented 100ms ago") {
		t.Errorf("the snapshot: %v", err)
	}
}

// The next defragmentation need not wait for a snapshot that is still being read, and the
// snapshot is complete. Such a snapshot does not delay the stop of the member either.
func TestDefragment_againBesideAReader(t *testing.T) {
	parallelUnlessShort(t)
	f := startCluster(t, 1)[0]
	fragment(t, []*fixture{f})

	var readers []Snapshot
	for range 2 {
		s, err := f.Snapshot(testContext(t))
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		readers = append(readers, s)
		if err := f.Defragment(testContext(t)); err != nil {
			t.Fatal(err)
		}
	}

	if n, err := io.Copy(io.Discard, readers[0]); err != nil || n != readers[0].Size() {
		t.Errorf("%d bytes of %d, %v", n, readers[0].Size(), err)
	}

	stopped, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	go func() {
		f.Stop()
		cancel()
	}()
	<-stopped.Done()
	if errors.Is(stopped.Err(), context.DeadlineExceeded) {
		t.Fatal("the member does not stop while a snapshot is read of the old file")
	}
}
