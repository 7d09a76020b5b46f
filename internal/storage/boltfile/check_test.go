package boltfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
)

// smallPages returns a file with a branch, an overflow page, an inline bucket and a freelist.
func smallPages(t testing.TB) []byte {
	path := filepath.Join(t.TempDir(), "db")
	size := int64(0)
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{PageSize: minPageSize, NoSync: true})
	if err != nil {
		t.Fatal(err)
	}

	err = db.Update(func(tx *bbolt.Tx) error {
		for _, b := range []struct {
			name       string
			keys, size int
		}{{"inline", 2, 5}, {"key", 30, 60}, {"large", 1, 1500}} {
			bucket, err := tx.CreateBucket([]byte(b.name))
			for i := 0; i < b.keys && err == nil; i++ {
				err = bucket.Put(fmt.Appendf(nil, "%02d-key", 3*i), make([]byte, b.size))
			}
			if err != nil {
				return err
			}
		}
		return nil
	})

	err = errors.Join(err, db.View(func(tx *bbolt.Tx) error { size = tx.Size(); return nil }), db.Close())
	data, errRead := os.ReadFile(path)
	if err := errors.Join(err, errRead); err != nil {
		t.Fatal(err)
	}
	return data[:size]
}

// rewriteAll checks that a lookup finds each record that a cursor does, and writes it again.
func rewriteAll(tx *bbolt.Tx) error {
	return tx.ForEach(func(_ []byte, b *bbolt.Bucket) error {
		if b == nil {
			return nil
		}

		var keys [][]byte
		err := b.ForEach(func(k, v []byte) error {
			if !bytes.Equal(b.Get(k), v) {
				return fmt.Errorf("a lookup does not find key %q", k)
			}
			if v != nil {
				keys = append(keys, bytes.Clone(k))
			}
			return nil
		})

		for i := 0; i < len(keys) && err == nil; i++ {
			err = b.Put(keys[i], bytes.Clone(b.Get(keys[i])))
		}
		return err
	})
}

// bbolt can read and write each file that passes the check of its pages, and the result passes too.
func FuzzCheckPages(tf *testing.F) {
	f := testfuzz.New(tf, 200)
	good := smallPages(f)
	path := filepath.Join(f.TempDir(), "db")

	f.Add([]byte{})
	f.Add([]byte{0, 0, 24, 1})    // a page size that only bbolt accepts
	f.Add([]byte{0, 0, 25, 0x0c}) // two different page sizes
	for page := range byte(len(good) / minPageSize) {
		if p := good[int(page)*minPageSize:][:minPageSize]; Page(p).Type() == Branch {
			at := bytes.LastIndexByte(p, 'y')
			f.Add([]byte{page, byte(at >> 8), byte(at), 1}) // a lower key that is still in order
		}
		f.Add([]byte{page, 0, 10, 1})
		f.Add([]byte{page, 0, 24, 1, page, 0, 40, 0})
	}

	f.Fuzz(func(t *testing.T, edits []byte) {
		data := testfuzz.Edit(good, minPageSize, edits)
		for page := range 2 { // correct the checksums of the meta pages
			m := data[page*minPageSize+HeaderSize:]
			native.PutUint64(m[metaSize-8:], metaSum(m))
		}
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}

		if _, err := Check(path, CheckOptions{}); err != nil {
			if !IsDamage(err) || bytes.Equal(data, good) {
				t.Error(err)
			}
			return
		}

		db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true, NoGrowSync: true})
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close()
		if err := errors.Join(db.Update(rewriteAll), db.Close()); err != nil {
			t.Fatal(err)
		}

		if _, err := Check(path, CheckOptions{}); err != nil {
			t.Errorf("after a write: %v", err)
		}
	})
}

// fragmented returns a file whose key bucket has several levels, leaves with overflow, and free pages.
func fragmented(t *testing.T) (path string) {
	path = filepath.Join(t.TempDir(), "db")
	db, err := Open(path, bbolt.Options{PageSize: minPageSize, NoSync: true})
	for i := uint64(0); i < 500 && err == nil; i++ {
		err = Update(db, func(tx *bbolt.Tx) error {
			b, _ := tx.CreateBucketIfNotExists([]byte("key"))
			// Multiplying by a prime inserts the 500 keys in a scattered order.
			return b.Put(binary.BigEndian.AppendUint64(nil, i*7919%500), make([]byte, i%7*100))
		})
	}
	if err != nil || db.Close() != nil {
		t.Fatal(err)
	}
	return path
}

// A check that skips leaves finds the same free pages as one that reads them.
func TestCheck_skip(t *testing.T) {
	f, err := os.Open(fragmented(t))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()

	free := func(skip string) (ids []uint64) {
		err := walkFile(f, skip, func(w *walk) error {
			err := w.measureLeaves()
			if ids = w.free(); (len(w.skipped) > 0) != (skip != "") {
				t.Errorf("skipped %d leaves of bucket %q", len(w.skipped), skip)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		return ids
	}

	if got, want := free("key"), free(""); !slices.Equal(got, want) || len(want) == 0 {
		t.Errorf("free pages %v, want %v", got, want)
	}
}

func TestImage_leafOf(t *testing.T) {
	db, err := OpenReadOnly(fragmented(t), func(tx *bbolt.Tx) error {
		w := imageOf(tx)
		keys := tx.Bucket([]byte("key"))
		root := uint64(keys.Root())
		height := w.height(root)
		if height < 2 {
			t.Errorf("%d levels of branches", height)
		}

		err := keys.ForEach(func(k, _ []byte) error {
			leaf := w.leafOf(root, height, k)
			if leaf == nil || !bytes.Contains(leaf[:leaf.contentEnd()], k) {
				return fmt.Errorf("the leaf of %x does not have it", k)
			}
			return nil
		})

		// Each field of the root and of its first element may be damaged.
		rootOffset := int64(root) * w.PageSize
		w.data = slices.Clone(w.data)
		for i := rootOffset; i < rootOffset+HeaderSize+ElementSize; i += 2 {
			intact := native.Uint16(w.data[i:])
			for _, damaged := range []uint16{0, uint16(root), 0xFFFF} {
				native.PutUint16(w.data[i:], damaged)
				if leaf := w.leafOf(root, height, nil); leaf != nil && int64(len(leaf)) != w.PageSize {
					t.Errorf("%#x at %d: a leaf of %d bytes", damaged, i-rootOffset, len(leaf))
				}
			}
			native.PutUint16(w.data[i:], intact)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	db.Close()
}

func TestPlaceFreelist_rows(t *testing.T) {
	before := Meta{PageSize: 4096, Pages: 2000, Txn: 7}
	apart := make([]uint64, 0, 600)
	for id := uint64(2); len(apart) < 600; id += 2 {
		apart = append(apart, id)
	}

	for name, c := range map[string]struct {
		free     []uint64
		at, left uint64
		pages    uint64
	}{
		"none":     {nil, 2000, 0, 2001},
		"one":      {[]uint64{9}, 9, 0, 2000},
		"apart":    {apart, 2000, 600, 2002}, // 600 numbers take two pages
		"in a row": {append(append([]uint64{}, apart...), 1500, 1501), 1500, 600, 2000},
	} {
		m, page := before.placeFreelist(c.free)
		count := uint64(page.Count())
		if m.Freelist != c.at || m.Pages != c.pages || m.Txn != 7+FreelistTxStep || count != c.left {
			t.Errorf("%s: the list of %d lies at %d of %d pages", name, count, m.Freelist, m.Pages)
		}
	}
}

// A child process that is being started has a copy of every file descriptor. It must not keep a lock.
func TestLock_releasedWhileProcessesStart(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "db")
	reopen := func() error {
		db, err := Open(path, bbolt.Options{NoSync: true})
		if err != nil {
			return err
		}
		return db.Close()
	}

	var children sync.WaitGroup
	defer children.Wait()
	var started atomic.Int32
	children.Go(func() {
		for ; started.Load() < 100; started.Add(1) {
			if err := exec.Command("true").Run(); err != nil {
				t.Error(err)
			}
		}
	})

	for started.Load() < 100 {
		if err := reopen(); err != nil {
			t.Fatal(err)
		}
		if _, err := Check(path, CheckOptions{}); err != nil {
			t.Fatal(err)
		}

		db, err := OpenReadOnly(path, func(*bbolt.Tx) error { return nil })
		if err != nil {
			t.Fatal(err)
		}
		if err := db.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
