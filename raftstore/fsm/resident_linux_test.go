package fsm

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/internal/testkit"
)

// bigSnapshot writes a file of 64 KiB values.
func bigSnapshot(t *testing.T, records int) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "db")
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true, NoFreelistSync: true})
	if err != nil {
		t.Fatal(err)
	}

	value := make([]byte, 64<<10)
	err = db.Update(func(tx *bbolt.Tx) error {
		if _, err := tx.CreateBucket([]byte("meta")); err != nil {
			return err
		}
		keys, err := tx.CreateBucket([]byte("key"))
		if err != nil {
			return err
		}

		for i := range records {
			rec, err := proto.Marshal(&mvccpb.KeyValue{Key: fmt.Append(nil, i), Value: value, CreateRevision: int64(i + 2), ModRevision: int64(i + 2), Version: 1})
			if err == nil {
				err = keys.Put(recordKeyOf(uint64(i+2), 0, false), rec)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	return path
}

// peakRSS returns the peak resident memory of this process since the last call, in bytes.
func peakRSS(t *testing.T) int {
	t.Helper()
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		t.Fatal(err)
	}
	// Writing 5 resets VmHWM, the peak resident set size.
	if err := os.WriteFile("/proc/self/clear_refs", []byte("5"), 0); err != nil {
		testkit.SkipHost(t, "cannot reset the peak resident set size: %v", err)
	}
	for line := range strings.Lines(string(status)) {
		var kib int
		if n, _ := fmt.Sscanf(line, "VmHWM: %d kB", &kib); n == 1 {
			return kib << 10
		}
	}
	t.Fatal("/proc/self/status has no VmHWM")
	return 0
}

// These jobs read all of a snapshot. Besides the keys, they have no more of it in memory than a few steps read.
func TestSnapshotJobs_takeLittleMemory(t *testing.T) {
	testkit.SkipUnlessLong(t)
	testkit.SkipIfShort(t, "measures memory, which means nothing under the race detector")
	const records = 3000 // 200 MiB
	path := bigSnapshot(t, records)
	defer debug.SetGCPercent(debug.SetGCPercent(100))

	for name, job := range map[string]func() error{
		"inspect": func() error {
			s, err := InspectSnapshot(path)
			if err == nil && s.Keys != records {
				return fmt.Errorf("%d keys", s.Keys)
			}
			return err
		},
		"load and hash": func() error { _, err := HashSnapshot(path, 0); return err },
	} {
		debug.FreeOSMemory() // garbage from creating the file
		peakRSS(t)           // resets the peak
		before := peakRSS(t)
		if err := job(); err != nil {
			t.Fatalf("%s: %v", name, err)
		}

		if grown := peakRSS(t) - before; grown > boltfile.UnmapInterval+64<<20 {
			t.Errorf("%s took %d MiB for a file of 200 MiB", name, grown>>20)
		}
	}
}
