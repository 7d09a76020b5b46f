package fsm

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"

	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/kv"
)

// countMajorFaults evicts the state file from the page cache, and returns how often read then needs a page that is
// neither cached nor being read ahead.
func countMajorFaults(t *testing.T, m *Machine, read func() error) int64 {
	t.Helper()
	file, err := os.Open(m.Path())
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	// Page faults are counted per thread.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var before, after unix.Rusage
	err = errors.Join(
		m.file.Load().view(boltfile.Unmap),
		unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED),
		unix.Getrusage(unix.RUSAGE_THREAD, &before), read(), unix.Getrusage(unix.RUSAGE_THREAD, &after))
	if err != nil {
		t.Fatal(err)
	}
	return after.Majflt - before.Majflt
}

// Readers of all records do not wait for the disk at each page.
func TestMachine_readsAhead(t *testing.T) {
	m := openWithCompression(t, filepath.Join(t.TempDir(), "db"), false, PackedLevel)
	defer closeMachine(t, m)
	putObjects(t, m, 1, 3000)

	baseline := countMajorFaults(t, m, func() error {
		return m.file.Load().view(func(tx *bbolt.Tx) error {
			return tx.Bucket(kv.BucketKey).ForEach(func(_, _ []byte) error { return nil })
		})
	})
	if baseline < 1000 {
		testkit.SkipHost(t, "the temporary directory keeps files in memory: %d waits for the disk", baseline)
	}

	for name, read := range map[string]func() error{
		"hash of the file": func() error { _, err := m.Hash(); return err },
		"hash of the keys": func() error { _, err := m.HashKV(0); return err },
		"load": func() error {
			return m.file.Load().view(func(tx *bbolt.Tx) error { _, err := kv.Open(tx.DB(), tx, kv.Options{}); return err })
		},
		"defragmentation": func() error {
			d, err := m.Defragment()
			if err != nil {
				return err
			}
			for more := true; more && err == nil; {
				_, more, err = d.Step()
			}
			return errors.Join(err, d.Abort())
		},
	} {
		if waits := countMajorFaults(t, m, read); waits > baseline/2 {
			t.Errorf("%s: %d waits for the disk, and %d without reading ahead", name, waits, baseline)
		}
	}
}
