package kv

import (
	"fmt"
	"math/rand/v2"
	"testing"
)

func countLeaves(n *node) (leaves int) {
	if n.leaf() {
		return 1
	}
	for _, kid := range n.children {
		leaves += countLeaves(kid)
	}
	return leaves
}

// Ascending keys fill their leaves, even if they ascend in many places at once.
func TestTree_fillsLeaves(t *testing.T) {
	t.Parallel()
	const keys, namespaces = 100_000, 50
	random := rand.New(rand.NewPCG(1, 2))

	for name, c := range map[string]struct {
		place   func(n int) (namespace, number int)
		percent int
	}{
		"ascending":  {func(n int) (int, int) { return 0, n }, 99},
		"namespaces": {func(n int) (int, int) { return n % namespaces, n / namespaces }, 95},
		"random":     {func(n int) (int, int) { return random.IntN(1 << 30), n }, 66},
	} {
		index := tree{root: newLeaf(1), edit: 1}
		for n := range keys {
			namespace, number := c.place(n)
			key := fmt.Appendf(nil, "/%010d/%06d", namespace, number)
			index.upsert(key, func(*entry) *entry { return newEntry(revision{main: int64(n + 2)}, &record{key: key}) })
		}

		percent := 100 * keys / (leafMax * countLeaves(index.root))
		t.Logf("%s: %d %%", name, percent)
		if index.root.live != keys || percent < c.percent {
			t.Errorf("%s: %d keys fill %d %% of their leaves, want %d %%", name, index.root.live, percent, c.percent)
		}
	}
}
