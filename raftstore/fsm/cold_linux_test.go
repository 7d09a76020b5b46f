package fsm

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sys/unix"

	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/kv"
)

// evict removes the state file from the page cache.
func evict(m *Machine) error {
	file, err := os.Open(m.Path())
	if err != nil {
		return err
	}
	defer file.Close()
	return errors.Join(m.file.Load().view(boltfile.Unmap), unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED))
}

// readCold evicts the state file, and calls read. It returns how often that needed a page that was neither cached nor
// being read ahead, and how many bytes it read from the disk.
func readCold(t *testing.T, m *Machine, read func() error) (waits, bytes int64) {
	t.Helper()
	// The kernel counts both per thread.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()

	var before, after unix.Rusage
	must(t, evict(m))
	must(t, unix.Getrusage(unix.RUSAGE_THREAD, &before))
	must(t, read())
	must(t, unix.Getrusage(unix.RUSAGE_THREAD, &after))
	return after.Majflt - before.Majflt, (after.Inblock - before.Inblock) * 512
}

func countMajorFaults(t *testing.T, m *Machine, read func() error) int64 {
	t.Helper()
	waits, _ := readCold(t, m, read)
	return waits
}

// Readers of all records do not wait for the disk at each page.
func TestMachine_readsAhead(t *testing.T) {
	m := openWithCompression(t, filepath.Join(t.TempDir(), "db"), false)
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
		"scrub":            func() error { return m.Scrub(noPause) },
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

// A file that is larger than the memory has left the page cache again when the next step of a job begins. The job must
// not read it again then. 100 transactions of 100 keys are all in one block of digests.
func TestMachine_jobsReadTheFileOnce(t *testing.T) {
	m := newChecksummedMachine(t)
	for i := range 100 {
		txn := &pb.TxnRequest{}
		for k := range 100 {
			put := &pb.PutRequest{Key: fmt.Appendf(nil, "%d/%d", i, k), Value: make([]byte, 4000)}
			txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
		}
		applyNext(m, entryOf(t, m.View().Term, 0, KindTxn, txn))
	}
	m.Publish()
	must(t, m.Commit())
	size, _, err := m.Size()
	must(t, err)

	for name, job := range map[string]func() error{
		"scrub": func() error { return m.Scrub(func(int) error { return evict(m) }) },
		"defragmentation": func() error {
			d, err := m.Defragment()
			if err != nil {
				return err
			}
			for more := true; more && err == nil; {
				if _, more, err = d.Step(); err == nil {
					err = evict(m)
				}
			}
			return errors.Join(err, d.Abort())
		},
	} {
		_, read := readCold(t, m, job)
		if read < size/2 {
			testkit.SkipHost(t, "the temporary directory keeps files in memory: %d bytes were read from the disk", read)
		}
		// The eviction also discards what was read ahead, which is up to twice a step.
		if read > 6*size {
			t.Errorf("%s has read %d bytes of a file of %d", name, read, size)
		}
	}
}

// The scrub reads from the disk again what is cached. It must not fill the cache with the rest, or be paced for it.
func TestScrub_countsAnUncachedFileOnce(t *testing.T) {
	m := newScrubbedMachine(t)
	_, inUse, err := m.Size()
	must(t, err)
	if _, read := readCold(t, m, func() error { return m.Scrub(noPause) }); read < inUse/2 {
		testkit.SkipHost(t, "the temporary directory keeps files in memory: %d bytes were read from the disk", read)
	}

	var cached, uncached int64
	must(t, m.Scrub(func(bytes int) error { cached += int64(bytes); return nil }))
	must(t, evict(m))
	must(t, m.Scrub(func(bytes int) error { uncached += int64(bytes); return nil }))
	if uncached > inUse*3/2 || cached < uncached+inUse/2 {
		t.Errorf("of %d bytes, the scrub has counted %d if they were cached, and otherwise %d", inUse, cached, uncached)
	}
}
