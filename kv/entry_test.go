package kv

import (
	"bytes"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
)

// An entrySnapshot is an entry with its original content.
type entrySnapshot struct {
	e    *entry
	rev  revision
	old  []oldRev
	enc  []byte
	bits uint32
}

func (s *entrySnapshot) check(t *testing.T) {
	t.Helper()
	if s.e.rev() != s.rev || s.e.bits != s.bits || !slices.Equal(s.e.old(), s.old) || !bytes.Equal(s.e.enc(), s.enc) {
		t.Errorf("entry of %v with %d older revisions became one of %v with %v", s.rev, len(s.old), s.e.rev(), s.e.old())
	}
}

// The entries of one key never change when newer ones follow, however many older revisions they
// have: views use them. Some records are empty, as etcd's restore tool writes one.
func TestEntry_versions(t *testing.T) {
	for seed := range uint64(50) {
		rng := rand.New(rand.NewPCG(seed, 2))
		var seen []entrySnapshot
		var e *entry
		var want []oldRev
		slab := tombstones{remaining: 1000}

		for i := range 200 {
			switch choice := rng.IntN(12); {
			case choice == 0 && len(want) > 0:
				n := rng.IntN(len(want) + 1)
				e = e.withoutOldest(n)
				want = slices.Clone(want[n:])
			default:
				rec := record{value: make([]byte, rng.IntN(40))}
				if rng.IntN(5) > 0 {
					rec.key = []byte("key")
				}
				if e != nil {
					want = append(slices.Clone(want), packRev(e.rev()))
				}

				rev := revision{main: int64(i + 1), sub: rng.Uint32N(maxSub + 1), tomb: rng.IntN(3) == 0}
				alloc := allocateOne
				if rng.IntN(2) == 0 {
					alloc = slab.allocate
				}
				e = nextEntry(e, rev, &rec, alloc)
				seen = append(seen, entrySnapshot{e, rev, want, rec.encode(), e.bits})
			}

			if !slices.Equal(e.old(), want) {
				t.Fatalf("seed %d, step %d: older revisions %v, want %v", seed, i, e.old(), want)
			}
		}

		runtime.GC()
		for i := range seen {
			seen[i].check(t)
		}
	}
}

// While a file is loaded, older revisions come newest first. In the end they are oldest first.
func TestEntry_loading(t *testing.T) {
	for n := range 3 * maxInlineRevs {
		rec := record{key: []byte("key"), value: []byte("value")}
		e := newEntry(revision{main: 100}, &rec)
		var want []oldRev
		for i := range n {
			e = e.addOlder(revision{main: int64(99 - i), tomb: i%2 == 0})
			want = append(want, packRev(revision{main: int64(99 - i), tomb: i%2 == 0}))
		}

		slices.Reverse(e.old())
		slices.Reverse(want)
		if !slices.Equal(e.old(), want) || e.main != 100 || !bytes.Equal(e.enc(), rec.encode()) {
			t.Errorf("%d older revisions: %v, of %d: %q", n, e.old(), e.main, e.enc())
		}

		// The next record makes another version of the entry: the first one stays.
		nextEntry(e, revision{main: 101}, &rec, allocateOne)
		if !slices.Equal(e.old(), want) {
			t.Errorf("%d older revisions: they changed to %v", n, e.old())
		}
	}
}
