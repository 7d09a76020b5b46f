package merge

import (
	"context"
	"errors"
	"math"
	"math/bits"
	"slices"

	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/kv"
)

// table returns the rows of the version's table of digests, proved by its total.
func (m *merge) table(ctx context.Context) ([]item, error) {
	var total digest.Sum
	ok := false
	if rows := m.own.rows(m.version, digest.TotalBucket); len(rows) > 0 {
		total, ok = digest.Decode(rows[0].Value)
	}
	if !ok {
		return nil, errors.New("the total of its digests is missing")
	}

	// If the rows were wrong, half of the bits would differ. So a few of them are damage to the total.
	rows := m.own.rows(m.version, digest.RowsBucket)
	if got := sumOf(rows); bits.OnesCount64(got.Count^total.Count)+bits.OnesCount64(got.Hash^total.Hash) <= 4 {
		return rows, nil
	}
	if rows, ok = m.bucket(ctx, digest.RowsBucket, total, m.computeTable()); !ok {
		return nil, errors.New("no combination of copies matches the total of its digests")
	}
	return rows, nil
}

// computeTable returns the rows that describe what the version has now. They are only candidates.
func (m *merge) computeTable() (rows []item) {
	for name := range m.version.buckets {
		if digest.Covers([]byte(name)) {
			rows = append(rows, newItem(digest.RowOf([]byte(name)), sumOf(m.own.rows(m.version, name)).Plus(digest.Empty()).Encode(), true))
		}
	}

	blocks := map[string]digest.Sum{}
	m.own.runQuery(m.version, query{To: math.MaxUint64}, func(it item) bool {
		if row, hash, err := kv.RecordDigest(it.Key); err == nil && it.Good {
			blocks[string(row)] = blocks[string(row)].Plus(digest.Sum{Count: 1, Hash: hash})
		}
		return true
	})
	for row, sum := range blocks {
		rows = append(rows, newItem([]byte(row), sum.Encode(), true))
	}
	slices.SortFunc(rows, byKey)
	return rows
}

// bucket returns the records of a bucket that have the digest want. extra are further candidates.
func (m *merge) bucket(ctx context.Context, name string, want digest.Sum, extra []item) ([]item, bool) {
	leaves := m.own.leaves(m.version.buckets[name], nil)
	lists := [][]item{rowsOf(leaves...), extra, nil}
	for _, list := range lists {
		if sumOf(list) == want {
			return list, true
		}
	}

	for _, v := range m.own.versions {
		if v != m.version {
			lists = append(lists, m.own.rows(v, name))
		}
	}
	for _, src := range m.sources[1:] {
		var rows []item
		src(ctx, query{Bucket: name}, func(it item) { rows = append(rows, newItem(it.Key, it.Value, true)) })
		lists = append(lists, rows)
	}
	if rows, ok := combine(lists, want); ok {
		return rows, true
	}

	for otherName := range m.version.buckets { // its name may be damaged
		if rows := m.own.rows(m.version, otherName); sumOf(rows) == want {
			return rows, true
		}
	}

	if rows, ok := rereadElement(leaves, want); ok {
		return rows, true
	}
	return m.exchangeLeaves(leaves, want)
}

// rereadElement returns the records of leaves in which the position or a size of one element is damaged.
func rereadElement(leaves []node, want digest.Sum) (rows []item, ok bool) {
	rows = rowsOf(leaves...)
	need := want.Minus(sumOf(rows))

	// Try each single-bit correction of each element, until one makes the digest match.
	for _, n := range leaves {
		for i := 0; i < n.count && !ok; i++ {
			guard(func() {
				var old digest.Sum
				if key, value := n.row(i, asStored); key != nil {
					old.Add(digest.Hash(key, value))
				}
				for flip := 0; flip < elementBits && !ok; flip++ {
					key, value := n.row(i, flip)
					if key != nil && len(key)+len(value) <= maxReread && need.Plus(old) == (digest.Sum{Count: 1, Hash: digest.Hash(key, value)}) {
						rows = append(slices.DeleteFunc(rows, func(it item) bool { return it.Hash == old.Hash }), newItem(key, value, true))
						ok = true
					}
				}
			})
		}
	}

	slices.SortFunc(rows, byKey)
	return rows, ok
}

// maxReread bounds the work of rereadElement for each attempt, in bytes.
const maxReread = 8 << 10

// exchangeLeaves searches for leaves that a bucket should not have, and for others to which a damaged
// branch no longer leads.
func (m *merge) exchangeLeaves(leaves []node, want digest.Sum) ([]item, bool) {
	reached := m.own.newSet()
	for _, header := range m.version.buckets {
		m.own.walk(header, func(page uint64, _ node) { reached.Add(page) })
	}

	for _, withReached := range []bool{false, true} { // a wrong pointer of another bucket may reach them
		// The candidate changes are to remove one of the bucket's leaves, or to add another leaf.
		all := slices.Clone(leaves)
		var changes []digest.Sum
		for _, n := range leaves {
			changes = append(changes, digest.Sum{}.Minus(sumOf(rowsOf(n))))
		}
		for _, page := range m.own.otherLeaves {
			n := m.own.node(page)
			if withReached || !reached.Has(page) {
				all = append(all, n)
				changes = append(changes, sumOf(rowsOf(n)))
			}
		}

		if chosen, ok := search(changes, want.Minus(sumOf(rowsOf(leaves...)))); ok {
			var kept []node
			for i, n := range all {
				if (i < len(leaves)) != slices.Contains(chosen, i) { // an original leaf that is not removed, or an added one
					kept = append(kept, n)
				}
			}
			return rowsOf(kept...), true
		}
	}

	return nil, false
}
