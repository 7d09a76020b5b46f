package kv

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"go.etcd.io/bbolt"
)

// A store that begins with a saved index reads only what came later, and comes to the same state as
// one that reads the whole file: after more puts, deletions and compactions, finished or not.
func TestSaveIndex_older(t *testing.T) {
	for seed := range uint64(20) {
		f := newFixture(t, Options{MaxInline: 20, PruneStep: 5})
		rng := rand.New(rand.NewPCG(seed, 0))
		randomOps := func(n int) {
			for range n {
				key := fmt.Sprint(rng.IntN(60))
				switch rng.IntN(12) {
				case 0:
					f.del(key, "")
				case 1:
					if v := f.s.View(); v.rev > v.compactRev+3 {
						f.compact(v.compactRev + 2 + rng.Int64N(v.rev-v.compactRev-1))
					}
				default:
					f.put(key, fmt.Sprint(rng.Int64()))
				}
			}
		}

		randomOps(200)
		f.flushAll()
		f.save()
		indexedRev := f.s.View().rev

		f.saves = 2 // the next writes save no newer one
		randomOps(int(seed) * 10)
		f.flushAll() // the last compaction may not be finished
		want := f.s.View()

		f.open()
		if f.s.Loaded > 1+int(f.s.View().rev-indexedRev) {
			t.Errorf("read %d records, and %d are newer than the index", f.s.Loaded, f.s.View().rev-indexedRev)
		}
		if got := f.s.View(); got.rev != want.rev || got.compactRev != want.compactRev || got.Len() != want.Len() {
			t.Errorf("revision %d, compacted %d, %d keys; want %d, %d, %d", got.rev, got.compactRev, got.Len(), want.rev, want.compactRev, want.Len())
		}

		f.check()
		f.settle()
		f.check()
	}
}

// Any changed byte or truncation of a saved index is detected.
func TestOpen_damagedIndex(t *testing.T) {
	f := newFixture(t, Options{})
	for i := range 50 {
		f.put(fmt.Sprint(i), "value")
	}
	f.flushAll()
	f.save()
	savedLen := len(f.index)

	// Compacting a key away appends a block of removed keys to the saved index.
	f.del("7", "")
	f.compact(f.s.View().rev)
	f.put("more", "")
	f.compact(f.s.View().rev)
	f.saves = 2
	f.settle()
	good := f.index
	removalsLen := len(good) - savedLen
	if removalsLen == 0 {
		t.Fatal("no key was removed")
	}

	openWith := func(index []byte) error {
		return f.db.View(func(tx *bbolt.Tx) error {
			_, err := Open(f.db, tx, Options{Index: bytes.NewReader(index)})
			return err
		})
	}
	if err := openWith(good); err != nil {
		t.Fatal(err)
	}

	for i := range good {
		if i == len(good)-removalsLen { // the index is valid without that block
			continue
		}
		bad := bytes.Clone(good)
		bad[i] ^= 1 << (i % 8)
		if err := openWith(bad); !errors.Is(err, ErrIndex) {
			t.Fatalf("byte %d of %d was changed: %v", i, len(good), err)
		}
		if err := openWith(good[:i]); !errors.Is(err, ErrIndex) {
			t.Fatalf("cut at %d: %v", i, err)
		}
	}
}
