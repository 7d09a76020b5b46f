package cow

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

func checkBalance(t *testing.T, n *node[int]) {
	if n == nil {
		return
	}
	left, right := n.left.weight(), n.right.weight()
	if n.weight() != left+right || max(left, right) > delta*min(left, right) {
		t.Fatalf("%q weighs %d, and its children %d and %d", n.key, n.weight(), left, right)
	}
	checkBalance(t, n.left)
	checkBalance(t, n.right)
}

func checkMap(t *testing.T, m Map[int], want map[string]int, lo, hi string) {
	t.Helper()
	checkBalance(t, m.root)
	keys := slices.Sorted(maps.Keys(want))
	if !slices.Equal(m.Keys(), keys) || !maps.Equal(maps.Collect(m.All()), want) {
		t.Fatalf("the map has %v, want %v", maps.Collect(m.All()), want)
	}
	if m.Get(lo) != want[lo] || m.GetBytes([]byte(hi)) != want[hi] {
		t.Fatalf("wrong value of %q or %q", lo, hi)
	}

	var values []int
	for _, key := range keys {
		if lo <= key && key < hi {
			values = append(values, want[key])
		}
	}
	r := m.Range(lo, hi)
	if got := slices.Collect(r.Values()); r.Len() != len(values) || !slices.Equal(got, values) {
		t.Fatalf("[%q, %q) has the %d values %v, want %v", lo, hi, r.Len(), got, values)
	}

	for key := range m.All() { // panics if the iterator continues
		if key >= lo {
			break
		}
	}
}

func TestMap_model(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	key := func() string { return fmt.Sprint(random.IntN(100)) }
	var m Map[int]
	want := map[string]int{}

	for step := range 4000 {
		snapshot := m
		before := maps.Clone(want)
		// Phases of 500 steps alternate between mostly inserting and mostly deleting.
		growing := step/500%2 == 0
		switch k, n := key(), random.IntN(100); {
		case n == 0:
			m = From(want)
		case n < 10:
			keys := slices.Compact(slices.Sorted(slices.Values([]string{k, key(), key(), key()})))
			m.Update(keys, func(v int) int { return -v })
			for _, k := range keys {
				if v, found := want[k]; found {
					want[k] = -v
				}
			}
		case growing == (n < 95):
			m.Set(k, step)
			want[k] = step
		default:
			m.Delete(k)
			delete(want, k)
		}

		checkMap(t, m, want, key(), key())
		checkMap(t, snapshot, before, key(), key())
	}
}

func TestMap_getBytesDoesNotAllocate(t *testing.T) {
	m := From(map[string]int{"a": 1})
	key := make([]byte, 100)
	if n := testing.AllocsPerRun(10, func() { m.GetBytes(key) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
