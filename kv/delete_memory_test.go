package kv

import (
	"fmt"
	"math"
	"testing"
)

func TestView_revokeMemory(t *testing.T) {
	f := newFixture(t, Options{})
	sizes := map[int64]int64{1: 0, 2: 1, 3: 2500, -1: 9}
	for id, n := range sizes {
		f.grant(id, 10)
		for i := range n {
			f.putWithLease(id, fmt.Sprintf("%2d%4d", id, i))
		}
	}

	sizes[4] = 0 // does not exist
	for id, n := range sizes {
		want := n * DeletionMemory(make([]byte, 6))
		if got := f.s.View().RevokeMemory(id, math.MaxInt64); got != want {
			t.Errorf("lease %d: got %d, want %d", id, got, want)
		}
	}
}

func TestPrune_inRounds(t *testing.T) {
	const step, listed = 4, 10
	f := newFixture(t, Options{PruneApart: true, PruneStep: step, maxListed: listed})
	for i := range 200 {
		f.putWithLease(0, fmt.Sprint("k", i%100))
	}
	f.del("k", "l")
	f.putWithLease(0, "z")
	f.compact(f.s.View().Rev())

	removed := 0
	for f.s.Pruning() {
		_, changes := f.s.Prune()
		f.queue = append(f.queue, changes)
		removed += changes.Pruned()
		if n := f.s.prune.stale.Len(); n > listed+step {
			t.Fatalf("%d keys are listed", n)
		}
	}
	if removed != 300 {
		t.Errorf("removed %d records, want 300", removed)
	}
}
