package merge

import (
	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/member/repair"
)

// An element can be read as it is stored, or with one of the bits of its position and sizes inverted.
const (
	asStored    = -1
	elementBits = 96 // three fields of 32 bits
)

// maxRow bounds a record outside the key bucket, in bytes.
const maxRow = 16 << 20

// guard runs fn, which reads a mapped file, and abandons it if the disk fails or the file changes. What fn
// has not found by then counts as damaged.
func guard(fn func()) { _ = boltfile.Guard(func() error { fn(); return nil }) }

// A node is the most plausible reading of a page. The zero value has no elements.
type node struct {
	page   boltfile.Page // to the end of the file, because its overflow may be wrong
	count  int
	branch bool
}

// parse reads a page. The keys follow the elements without gaps, which corrects a wrong type or count.
func parse(p boltfile.Page) node {
	if p.MaxCount() == 0 {
		return node{}
	}

	n := node{page: p, count: p.Count(), branch: p.Type() != boltfile.Leaf && p.Element(0, false).Flags > boltfile.FlagBucket}
	first := p.Element(0, n.branch)
	second := uint64(0) // where the second key starts
	if p.MaxCount() >= 2 {
		second = p.Element(1, n.branch).Start()
	}

	// If the stored count contradicts the layout, derive it from the position of the first key.
	countFits := uint64(boltfile.ElementAt(n.count))+first.End()-first.Start() == second
	posFits := first.End() == second || first.Pos == boltfile.ElementSize
	if !countFits && posFits {
		n.count = int(first.Pos / boltfile.ElementSize)
	}
	n.count = min(n.count, 1<<16, p.MaxCount())
	return n
}

func (n node) isBucket(i int) bool { return n.page.Element(i, false).Flags == boltfile.FlagBucket }

// element returns an element of a leaf, and the offset of its end. The key is nil if it is out of bounds.
func (n node) element(i, flip int) (key, value []byte, end int) {
	e := n.page.Element(i, false)
	if flip != asStored {
		*[]*uint32{&e.Pos, &e.KeySize, &e.ValueSize}[flip/32] ^= 1 << (flip % 32)
	}
	if key, value = n.page.Record(e); key == nil {
		return nil, nil, 0
	}
	return key, value, int(e.End())
}

// row is element for a record outside the key bucket. Nothing verifies it.
func (n node) row(i, flip int) (key, value []byte) {
	if key, value, _ = n.element(i, flip); len(key)+len(value) > maxRow {
		return nil, nil
	}
	return key, value
}

// records calls fn for the records of keys whose heads verify. It returns the offset up to which the
// leaf is intact.
func (n node) records(fn func(id, stored []byte)) (intact int) {
	intactSoFar := true
	plausible := false
	next := boltfile.ElementAt(n.count) // where the element should begin

	// Give up if none of the first three elements looks like a record of a key.
	for i := 0; i < n.count && (plausible || i < 3); i++ {
		verified := false
		start := next
		_, _, next = n.element(i, asStored)

		for flip := asStored; flip < elementBits; flip++ {
			id, stored, end := n.element(i, flip)
			// An ID is two 8-byte revisions with an underscore between them. That of a deletion has one more byte.
			badLength := len(id) != 17 && len(id) != 18
			if badLength || id[8] != '_' {
				continue
			}
			plausible = true

			err := kv.VerifyRecord(id, stored)
			if err != nil && repair.ValueDamage(err) == nil {
				continue
			}
			fn(id, stored)
			if end-len(stored)-len(id) == start { // a wrong position may lead to a record of another page
				verified = err == nil
				next = end
				break
			}
		}

		if intactSoFar = intactSoFar && verified; intactSoFar {
			intact = next
		}
	}
	return intact
}
