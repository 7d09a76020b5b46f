package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	bolt "go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/raftstore/wal"
)

// crashes is the number of disk crashes in each of these tests.
const crashes = 30

// bbolt reads its file through mmap, but writes it with system calls. After each crash, with any seed,
// the database opens, is consistent, and has everything that was committed.
func TestRootBolt_survivesEveryCrash(t *testing.T) {
	d := mountDisk(t, "-forget")
	path := filepath.Join(d.Path, "db")
	committed := 0

	for seed := range crashes {
		db, err := bolt.Open(path, 0o600, nil)
		if err != nil {
			t.Fatalf("crash %d: %v", seed, err)
		}
		checkBolt(t, db, committed)
		if seed == 0 {
			syncDir(t, d, ".") // bbolt does not sync the directory itself
		}

		for range 5 {
			must(t, db.Update(func(tx *bolt.Tx) error { return putBolt(tx, committed) }))
			committed++
		}

		// The data of an uncommitted transaction may be lost.
		tx, err := db.Begin(true)
		must(t, err)
		must(t, putBolt(tx, committed))
		must(t, tx.Rollback())
		must(t, db.Close())

		do(t, d, "crash", seed)
	}
}

// Without syncs the same data is lost, so the test above can fail.
func TestRootBolt_withoutSyncIsLost(t *testing.T) {
	d := mountDisk(t, "-forget")
	path := filepath.Join(d.Path, "db")
	db, err := bolt.Open(path, 0o600, nil)
	must(t, err)
	syncDir(t, d, ".")

	db.NoSync = true
	db.NoGrowSync = true
	for n := range 10 {
		must(t, db.Update(func(tx *bolt.Tx) error { return putBolt(tx, n) }))
	}
	must(t, db.Close())
	do(t, d, "crash", "all")

	db, err = bolt.Open(path, 0o600, nil)
	must(t, err)
	defer db.Close()
	must(t, db.View(func(tx *bolt.Tx) error {
		if tx.Bucket([]byte("b")) != nil {
			t.Error("unsynced data survived the crash")
		}
		return nil
	}))
}

func putBolt(tx *bolt.Tx, n int) error {
	b, err := tx.CreateBucketIfNotExists([]byte("b"))
	if err != nil {
		return err
	}
	return b.Put(fmt.Appendf(nil, "%06d", n), make([]byte, 3000))
}

func checkBolt(t *testing.T, db *bolt.DB, committed int) {
	t.Helper()
	must(t, db.View(func(tx *bolt.Tx) error {
		var errs []error
		for err := range tx.Check() {
			errs = append(errs, err)
		}
		for n := range committed {
			if tx.Bucket([]byte("b")).Get(fmt.Appendf(nil, "%06d", n)) == nil {
				errs = append(errs, fmt.Errorf("commit %d of %d is lost", n, committed))
			}
		}
		return errors.Join(errs...)
	}))
}

// The raft log has its stored entries after a crash, in order and without a gap, whatever was
// in the disk's caches.
func TestRootWAL_survivesEveryCrash(t *testing.T) {
	d := mountDisk(t, "-forget")
	dir := filepath.Join(d.Path, "wal")
	must(t, os.Mkdir(dir, 0o700))
	syncDir(t, d, ".")

	var stored, first uint64 = 0, 1
	for seed := range crashes {
		log, err := wal.Open(dir, wal.Options{SegmentBytes: 64 << 10})
		if err != nil {
			t.Fatalf("crash %d: %v", seed, err)
		}
		checkWAL(t, log, first, stored)

		// The last entry is too small to fill a segment. A full one is rotated in the background,
		// and in an abandoned log that would continue after the crash.
		for _, size := range append(slices.Repeat([]int{3000}, 10), 8) {
			must(t, log.StoreLog(entry(stored+1, size)))
			stored++
		}

		if seed%5 == 4 {
			first = max(first, stored-5)
			must(t, log.DeleteRange(1, first-1)) // durable, like the stored entries
		}

		if seed%2 == 0 {
			must(t, log.Close())
		} else {
			defer log.Close() //nolint:errcheck // its process was killed
		}
		do(t, d, "crash", seed)
	}
}

func entry(index uint64, size int) *raft.Log {
	data := make([]byte, size)
	binary.BigEndian.PutUint64(data, index)
	return &raft.Log{Index: index, Term: 1, Data: data}
}

func checkWAL(t *testing.T, log *wal.Log, first, last uint64) {
	t.Helper()
	gotLast, err := log.LastIndex()
	must(t, err)
	if gotLast != last {
		t.Fatalf("the log ends at %d, and %d was stored", gotLast, last)
	}
	for index := first; index <= last; index++ {
		var got raft.Log
		if err := log.GetLog(index, &got); err != nil || binary.BigEndian.Uint64(got.Data) != index {
			t.Fatalf("entry %d of %d: %v", index, last, err)
		}
	}
}
