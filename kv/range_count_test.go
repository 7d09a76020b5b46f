package kv

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sort"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func listKey(i int) string { return fmt.Sprintf("k%06d", i) }

// putEach writes the keys from first to before end, each at its own revision.
func (f *fixture) putEach(first, end int) *View {
	f.t.Helper()
	var pairs []string
	for i := first; i < end; i++ {
		pairs = append(pairs, listKey(i), "v")
	}
	return f.put(pairs...)
}

// A keyHistory writes to a store, and remembers the keys that existed at some of its revisions.
type keyHistory struct {
	*fixture
	rnd       *rand.Rand
	live      map[int]bool
	snapshots []keySnapshot // not compacted, oldest first
}

type keySnapshot struct {
	rev  int64
	keys []int // in order
}

// historyKeys is enough for an index of three levels.
const historyKeys = 4000

// write changes a run of keys. Most runs are short, so that most of the index stays unchanged.
func (h *keyHistory) write() {
	first := h.rnd.IntN(historyKeys)
	length := 1
	if h.rnd.IntN(4) == 0 {
		length += h.rnd.IntN(historyKeys / 4)
	}

	if h.rnd.IntN(2) == 0 {
		h.put(first, first+length)
	} else {
		h.delete(first, first+length)
	}
}

func (h *keyHistory) put(first, end int) {
	h.putEach(first, end)
	for i := first; i < end; i++ {
		h.live[i] = true
	}
	h.snapshot()
}

func (h *keyHistory) delete(first, end int) {
	if end == first+1 {
		h.del(listKey(first), "")
	} else {
		h.del(listKey(first), listKey(end))
	}
	for i := first; i < end; i++ {
		delete(h.live, i)
	}
	h.snapshot()
}

func (h *keyHistory) snapshot() {
	h.snapshots = append(h.snapshots, keySnapshot{h.s.View().Rev(), slices.Sorted(maps.Keys(h.live))})
}

// compactSome compacts at the revision of a random snapshot.
func (h *keyHistory) compactSome() {
	h.snapshots = h.snapshots[h.rnd.IntN(len(h.snapshots)):]
	if rev := h.snapshots[0].rev; rev > h.s.View().compactRev {
		h.compact(rev)
	}
}

// checkPages reads one page of a random range at the revision of each snapshot.
func (h *keyHistory) checkPages() {
	const limit = 3
	for _, snapshot := range h.snapshots {
		first := h.rnd.IntN(historyKeys)
		end := first + h.rnd.IntN(historyKeys)
		want := snapshot.keys[sort.SearchInts(snapshot.keys, first):sort.SearchInts(snapshot.keys, end)]

		r := &pb.RangeRequest{Key: []byte(listKey(first)), RangeEnd: []byte(listKey(end)), Revision: snapshot.rev, Limit: limit}
		page, err := h.s.View().Range(r)
		if err != nil {
			h.t.Fatalf("%v: %v", r, err)
		}
		if page.Count != int64(len(want)) || page.More != (len(want) > limit) || len(page.Kvs) != min(len(want), limit) {
			h.t.Fatalf("%v: got %v, want a count of %d", r, page, len(want))
		}
		for i, kv := range page.Kvs {
			if string(kv.Key) != listKey(want[i]) {
				h.t.Fatalf("%v: key %d is %q, want %q", r, i, kv.Key, listKey(want[i]))
			}
		}
	}
}

func TestView_countsAtOldRevisions(t *testing.T) {
	for seed := range uint64(3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			h := &keyHistory{fixture: newFixture(t, Options{PruneStep: 300}), rnd: rand.New(rand.NewPCG(seed, 1)), live: map[int]bool{}}
			h.snapshot()
			h.put(0, historyKeys)

			for step := 1; step <= 200; step++ {
				h.write()
				if step%10 == 0 {
					h.flushAll()
					h.check()
				}
				if step%25 == 0 {
					h.compactSome()
				}
				if step%70 == 0 {
					h.saved = step == 70 // first from a saved index, then from the file alone
					h.open()
					h.check()
				}
				h.checkPages()
			}
		})
	}
}

// An update creates no key, but it adds a level to the index if the root is full.
func TestView_countAtOldRevisionAfterRootSplit(t *testing.T) {
	f := newFixture(t, Options{})
	rev := f.putEach(0, 1).Rev()
	f.putEach(1, leafMax)
	v := f.putEach(0, 1)
	if v.root.leaf() {
		t.Fatal("the root was not split")
	}

	resp, err := v.Range(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Revision: rev, CountOnly: true})
	if err != nil || resp.Count != 1 {
		t.Errorf("got %v, %v; want a count of 1", resp, err)
	}
}

// withOnlyLeavesOf returns a copy of v in which only the leaves with one of the keys can be read.
// Reading an entry of another leaf panics.
func withOnlyLeavesOf(v *View, keys []string) *View {
	var restrict func(n *node) *node
	restrict = func(n *node) *node {
		c := *n
		c.children = slices.Clone(n.children)
		for i, child := range n.children {
			c.children[i] = restrict(child)
		}

		if !slices.ContainsFunc(keys, func(key string) bool { return n.get([]byte(key)) != nil }) {
			c.entries = make([]*entry, len(n.entries))
		}
		return &c
	}

	restricted := &View{v.state}
	restricted.root = restrict(v.root)
	return restricted
}

// A page reads its own leaves, the last one of the range, and those with a key that was created or deleted
// since its revision. That is at most six here: neither the length of the range nor updates add to it.
func TestView_pageAtOldRevisionReadsFewLeaves(t *testing.T) {
	const limit = 10
	for _, keys := range []int{2000, 20_000} {
		t.Run(fmt.Sprint(keys), func(t *testing.T) {
			f := newFixture(t, Options{})
			rev := f.putEach(0, keys).Rev()
			f.putEach(0, keys)
			created := listKey(keys/2) + "a"
			f.put(created, "v")
			deleted := listKey(keys / 3)
			v := f.del(deleted, "")

			for first := 0; first < keys; first += keys / 20 {
				needed := []string{listKey(first), listKey(first + limit), listKey(keys - 1), created, listKey(keys / 2), deleted}
				restricted := withOnlyLeavesOf(v, needed)

				page, err := restricted.Range(&pb.RangeRequest{Key: []byte(listKey(first)), RangeEnd: []byte("l"), Revision: rev, Limit: limit})
				if err != nil || len(page.Kvs) != limit || page.Count != int64(keys-first) {
					t.Fatalf("page from key %d: %v, %v", first, page, err)
				}
			}
		})
	}
}

func TestRange_keysOnlyAtOldRevisionCopiesNoRecord(t *testing.T) {
	const keys = 500
	f := newFixtureOf(t, Options{}, true)
	for i := range 2 * keys {
		f.put(fmt.Sprintf("k%04d", i%keys), "value")
	}
	f.settle()

	v := f.s.View()
	request := &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Revision: 1 + keys, KeysOnly: true}
	allocations := testing.AllocsPerRun(3, func() {
		resp, err := v.Range(request)
		if err != nil || len(resp.Kvs) != keys || resp.Kvs[keys-1].ModRevision != 1+keys {
			t.Fatalf("%v, %v", resp, err)
		}
	})
	if allocations > keys/2 {
		t.Errorf("%.0f allocations for %d keys", allocations, keys)
	}
}
