package kv

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
)

func TestReclaimable_predictsEachCompaction(t *testing.T) {
	f := newFixture(t, Options{})
	random := rand.New(rand.NewPCG(1, 2))
	var view *View
	for range 2000 {
		key := fmt.Sprint(random.IntN(1 + random.IntN(300)))
		if random.IntN(4) == 0 {
			view = f.del(key, "")
		} else {
			view = f.put(key, strings.Repeat("x", random.IntN(500)))
		}
	}
	f.settle()

	stored := func() (bytes int64) {
		err := f.db.View(func(tx *bbolt.Tx) error {
			return tx.Bucket(bucketKey).ForEach(func(_, record []byte) error {
				bytes += int64(recordOverhead + len(record))
				return nil
			})
		})
		if err != nil {
			t.Fatal(err)
		}
		return bytes
	}
	before := stored()

	var revisions []int64
	for rev := int64(1); rev <= view.Rev(); rev += 41 {
		revisions = append(revisions, rev)
	}
	predicted, err := view.Reclaimable(revisions, func() error { return nil })
	if err != nil {
		t.Fatal(err)
	}

	for i, rev := range revisions {
		f.compact(rev)
		f.settle()
		if freed := before - stored(); freed != predicted[i] {
			t.Fatalf("the compaction at %d freed %d bytes, want %d", rev, freed, predicted[i])
		}
	}
}
