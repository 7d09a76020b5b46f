package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
)

// smallPages returns a file with a branch, an overflow page, an inline bucket and a freelist.
func smallPages(t testing.TB) []byte {
	path, size := filepath.Join(t.TempDir(), "db"), int64(0)
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{PageSize: minPage, NoSync: true})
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
	good, path := smallPages(f), filepath.Join(f.TempDir(), "db")
	f.Add([]byte{})
	f.Add([]byte{0, 0, 24, 1})    // a page size that only bbolt accepts
	f.Add([]byte{0, 0, 25, 0x0c}) // two different page sizes
	for page := range byte(len(good) / minPage) {
		if p := good[int(page)*minPage:][:minPage]; binary.NativeEndian.Uint16(p[8:]) == flagBranch {
			at := bytes.LastIndexByte(p, 'y')
			f.Add([]byte{page, byte(at >> 8), byte(at), 1}) // a lower key that is still in order
		}
		f.Add([]byte{page, 0, 10, 1})
		f.Add([]byte{page, 0, 24, 1, page, 0, 40, 0})
	}
	f.Fuzz(func(t *testing.T, edits []byte) {
		data := testfuzz.Edit(good, minPage, edits)
		for page := range 2 { // correct the checksums of the meta pages
			m, h := data[page*minPage+pageHeader:], fnv.New64a()
			h.Write(m[:metaSize-8])
			binary.NativeEndian.PutUint64(m[metaSize-8:], h.Sum64())
		}
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := checkFile(path, pageCheck{}); err != nil {
			if !errors.Is(err, ErrCorrupt) || bytes.Equal(data, good) {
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
		if _, err := checkFile(path, pageCheck{}); err != nil {
			t.Errorf("after a write: %v", err)
		}
	})
}
