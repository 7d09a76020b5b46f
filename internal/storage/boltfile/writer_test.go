package boltfile

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"
)

// Any number of records of any size make a valid file.
func TestWriter_sizes(t *testing.T) {
	for _, n := range []int{0, 1, 2, 3, 30, 200, 5000} {
		for _, longest := range []int{1, 50, 3000, 20_000} {
			rng := rand.New(rand.NewPCG(uint64(n), uint64(longest)))
			var keys, values [][]byte
			for i := range n {
				keys = append(keys, append(fmt.Appendf(nil, "%05d", i), make([]byte, rng.IntN(min(longest, 4000)))...))
				values = append(values, make([]byte, rng.IntN(min(longest, 1+10_000_000/n))))
			}

			w := NewWriter(4096)
			writeAll := func() {
				for i := range keys {
					w.Record(keys[i], values[i], len(values[i]))
				}
				w.EndBucket([]byte("b"), 0)
				w.Finish()
			}

			// The first pass determines the file's size, and the second one writes it.
			writeAll()
			size := w.Rewind(5)
			writeAll()

			path := filepath.Join(t.TempDir(), "db")
			if err := os.WriteFile(path, w.Out.Bytes(), 0o600); err != nil || int64(w.Out.Len()) != size {
				t.Fatalf("%d bytes, announced %d, %v", w.Out.Len(), size, err)
			}
			if _, err := Check(path, CheckOptions{}); err != nil {
				t.Fatalf("%d records up to %d bytes: %v", n, longest, err)
			}

			db, err := bbolt.Open(path, 0o600, nil)
			if err != nil {
				t.Fatal(err)
			}
			err = db.Update(func(tx *bbolt.Tx) error {
				for err := range tx.Check() {
					t.Error(err)
				}

				c := tx.Bucket([]byte("b")).Cursor()
				i := 0
				for k, v := c.First(); k != nil; k, v = c.Next() {
					if !bytes.Equal(k, keys[i]) || len(v) != len(values[i]) {
						t.Fatalf("record %d of %d differs", i, n)
					}
					i++
				}
				if i != n {
					t.Errorf("%d of %d records", i, n)
				}

				for i := range keys { // merges pages until none is left
					// Stepping by a prime visits each key once, in scattered order.
					if err := tx.Bucket([]byte("b")).Delete(keys[(i*7919)%n]); err != nil {
						return err
					}
				}
				return nil
			})
			if err = errors.Join(err, db.Close()); err != nil {
				t.Error(err)
			}
		}
	}
}
