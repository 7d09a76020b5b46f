package kv

import (
	"bytes"
	"fmt"
	"runtime"
	"testing"
	"unsafe"
	"weak"
)

func slabKey(n int) []byte { return fmt.Appendf(nil, "/key/%06d", n) }

func putSlabKey(index *tree, n int, main int64) {
	index.upsert(slabKey(n), func(*entry) *entry { return newEntry(revision{main: main}, &record{key: slabKey(n), mod: main}) })
}

// slabTree returns a tree of three leaves, of which the first two are full and were split.
func slabTree() *tree {
	index := &tree{root: newLeaf(1), edit: 1, slabs: true}
	filler := &tree{root: newLeaf(1), edit: 1}
	for n := range 2*leafMax + 1 {
		putSlabKey(index, n, int64(n+2))
		putSlabKey(filler, n, int64(n+2)) // so that neighbors are not allocated next to each other
	}
	return index
}

func TestSlab_sharedAfterSplit(t *testing.T) {
	leaf := slabTree().root.children[0]
	for n, e := range leaf.entries {
		if !bytes.Equal(e.key(), slabKey(n)) || e.main != int64(n+2) {
			t.Errorf("entry %d has key %q and revision %d", n, e.key(), e.main)
		}
		if n == 0 {
			continue
		}
		if previous := leaf.entries[n-1]; unsafe.Pointer(e) != unsafe.Add(unsafe.Pointer(previous), previous.words()*wordSize) {
			t.Fatalf("entry %d does not follow the previous one in memory", n)
		}
	}
}

// A few keys that never change must not keep the memory of their neighbors.
func TestSlab_freedWhenEntriesLeave(t *testing.T) {
	for name, leave := range map[string]func(*tree, int){
		"replaced": func(index *tree, n int) { putSlabKey(index, n, 1000) },
		"removed":  func(index *tree, n int) { index.remove(slabKey(n)) },
	} {
		index := slabTree()
		slab := weak.Make(index.root.get(slabKey(0)))
		for n := range maxStale + 1 {
			index.edit++ // each change is in another batch
			leave(index, n+1)
		}
		if runtime.GC(); slab.Value() != nil {
			t.Errorf("%s: the slab is still in memory", name)
		}
		if e := index.root.get(slabKey(0)); e == nil || e.main != 2 {
			t.Errorf("%s: the unchanged key has the entry %+v", name, e)
		}
	}
}

func TestSlab_viewsKeepTheirEntries(t *testing.T) {
	index := slabTree()
	view := index.root
	first := view.get(slabKey(0))
	index.edit++
	for n := 1; n < leafMax; n++ {
		putSlabKey(index, n, 1000)
	}
	if view.get(slabKey(0)) != first || view.get(slabKey(1)).main != 3 {
		t.Error("a later batch changed the view")
	}
}

// The deadline of a lease changes in place, so its entry must never move.
func TestSlab_notForLeases(t *testing.T) {
	b := newFixture(t, Options{}).s.NewBatch()
	lease := leaseEntry(Lease{ID: 1, TTL: 10})
	b.leaseTree.upsert(leaseKey(1), func(*entry) *entry { return lease })
	for n := range 2 * leafMax {
		attach(&b.leaseTree, 1, slabKey(n))
	}
	if b.leaseTree.root.get(leaseKey(1)) != lease {
		t.Error("the entry of a lease has moved")
	}
}
