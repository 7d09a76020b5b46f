package kv

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/testkit"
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
	predicted, err := view.reclaimable(revisions, func() error { return nil })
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

// announcedPages records the IDs that a reader announces.
type announcedPages struct {
	countedPages
	ids []string
}

func (p *announcedPages) ReadAhead(_ *bbolt.Tx, n int, id func(i int) []byte) {
	for i := range n {
		p.ids = append(p.ids, string(id(i)))
	}
}

func TestReclaimable_readsAhead(t *testing.T) {
	pages := &announcedPages{}
	f := newFixture(t, Options{Pages: pages})
	var written []string
	var view *View
	for range 20 {
		view = f.put("k", "v")
		written = append(written, string(appendRevKey(nil, revision{main: view.Rev()})))
	}
	f.settle()
	pages.ids = nil

	if _, err := view.reclaimable([]int64{view.Rev()}, func() error { return nil }); err != nil {
		t.Fatal(err)
	}
	if replaced := written[:len(written)-1]; !slices.Equal(pages.ids, replaced) {
		t.Errorf("announced %x, want %x", pages.ids, replaced)
	}
}

func TestEstimateReclaimable_isCloseToExact(t *testing.T) {
	testkit.SkipUnlessLong(t)
	testkit.SkipIfShort(t, "it only computes, in one goroutine")
	const records, perBatch = 120_000, 100
	for _, c := range []struct {
		name       string
		size       func(i int, random *rand.Rand) int
		maxLookups int
	}{
		{"equal", func(int, *rand.Rand) int { return 100 }, records / 25},
		{"mixed", func(_ int, random *rand.Rand) int { return random.IntN(400) }, records / 5},
		{"periodic", func(i int, _ *rand.Rand) int { return 200 * (i % 2) }, records / 5},
		{"large at first", func(i int, _ *rand.Rand) int { return 400 / (1 + i/10_000) }, records / 5},
		{"rarely huge", func(i int, _ *rand.Rand) int { return 100_000 * (i % 499 / 498) }, 2 * records},
	} {
		t.Run(c.name, func(t *testing.T) {
			pages := &announcedPages{}
			f := newFixture(t, Options{Pages: pages})
			random := rand.New(rand.NewPCG(1, 2))
			var view *View
			var revisions []int64
			for first := 0; first < records; first += perBatch {
				var pairs []string
				for i := first; i < first+perBatch; i++ {
					pairs = append(pairs, fmt.Sprint(i%1000), strings.Repeat("x", c.size(i, random)))
				}
				view = f.put(pairs...)
				revisions = append(revisions, view.Rev())
			}
			f.settle()

			noPause := func() error { return nil }
			exact, err := view.reclaimable(revisions, noPause)
			if err != nil {
				t.Fatal(err)
			}
			pages.ids = nil
			estimate, err := view.EstimateReclaimable(revisions, noPause)
			if err != nil {
				t.Fatal(err)
			}

			if len(pages.ids) > c.maxLookups {
				t.Errorf("looked up %d records, want at most %d", len(pages.ids), c.maxLookups)
			}
			tolerance := int64(3 * maxSampleError * float64(exact[len(exact)-1])) // three standard errors
			for i, rev := range revisions {
				if difference := estimate[i] - exact[i]; max(difference, -difference) > tolerance {
					t.Fatalf("revision %d: estimated %d bytes, want %d within %d", rev, estimate[i], exact[i], tolerance)
				}
			}
		})
	}
}

func TestEstimateReclaimable_isExactForFewRecords(t *testing.T) {
	f := newFixture(t, Options{})
	noPause := func() error { return nil }
	for range 100 {
		view := f.put("k", "v")
		f.settle()

		revisions := []int64{view.Rev()}
		exact, err := view.reclaimable(revisions, noPause)
		if err != nil {
			t.Fatal(err)
		}
		estimate, err := view.EstimateReclaimable(revisions, noPause)
		if err != nil || !slices.Equal(estimate, exact) {
			t.Fatalf("revision %d: got %v, %v; want %v", view.Rev(), estimate, err, exact)
		}
	}
}
