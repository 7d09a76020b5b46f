package kv

import (
	"bytes"
	"math"
)

// Node capacities. The nodes fill allocations of 512 and 480 bytes. A put into a million keys, whose
// tree has 4 levels, copies 1 KiB.
const (
	leafMax  = 43
	innerMax = 45
	// maxDepth is enough for innerMax/4 to the power 15 leaves.
	maxDepth = 16
)

// A node is part of a B+tree of entries ordered by key: a leaf with entries, or an inner node with
// kids. The writer may change a node in place if the node has the writer's edit number. All other
// nodes are shared with views, and the writer copies them first.
type node struct {
	edit          uint64
	live          int     // number of entries below that are not deletions
	liveChangedAt int64   // the last revision that created or deleted a key below, or more; unused for leases
	compactableAt int64   // the first revision at which a compaction removes something below, or less
	children      []*node // inner node; nil in a leaf
	seps          *separators
	entries       []*entry // leaf
	tags          []byte   // leaf: tagOf each entry's key; finds an entry without reading the others
	stale         int      // leaf: at most this many entries have left its slab
}

// leafNode and innerNode allocate a node together with its arrays.
type leafNode struct {
	node
	buf    [leafMax]*entry
	tagBuf [leafMax]byte
}

type innerNode struct {
	node
	childBuf [innerMax]*node
}

func newLeaf(edit uint64) *node {
	l := &leafNode{}
	l.edit = edit
	l.compactableAt = never
	l.entries = l.buf[:0]
	l.tags = l.tagBuf[:0]
	return &l.node
}

func newInner(edit uint64) *node {
	in := &innerNode{}
	in.edit = edit
	in.compactableAt = never
	in.children = in.childBuf[:0]
	in.seps = noSeparators
	return &in.node
}

// never is the due revision of entries that no compaction changes.
const never = math.MaxInt64

func (n *node) leaf() bool { return n.children == nil }

// sameKeysSince reports whether the keys below that exist now are known to be those that existed at
// revision rev, which must not be compacted. Their values may differ.
func (n *node) sameKeysSince(rev int64) bool { return n.liveChangedAt <= rev }

func (n *node) full() bool {
	if n.leaf() {
		return len(n.entries) == leafMax
	}
	return len(n.children) == innerMax
}

func (n *node) size() int {
	if n.leaf() {
		return len(n.entries)
	}
	return len(n.children)
}

// childFor returns the index of the child whose range holds key.
func (n *node) childFor(key []byte) int { return n.seps.childIndex(key) }

// tagOf reduces the end of a key to one byte. The keys of one leaf differ most at their ends.
func tagOf(key []byte) byte {
	h := uint32(len(key))
	for _, c := range key[max(0, len(key)-12):] {
		h = (h ^ uint32(c)) * 16777619 // the prime of FNV-1a
	}
	return byte(h>>24 ^ h>>8)
}

// find returns the index of key's entry in a leaf, or -1. A binary search would read the memory of
// six entries; this reads one.
func (n *node) find(key []byte, tag byte) int {
	for from := 0; ; {
		i := bytes.IndexByte(n.tags[from:], tag)
		if i < 0 {
			return -1
		}
		if i += from; bytes.Equal(n.entries[i].key(), key) {
			return i
		}
		from = i + 1
	}
}

// slot returns the index of the first entry of a leaf whose key is >= key.
func (n *node) slot(key []byte) int {
	lo, hi := 0, len(n.entries)
	if hi > 0 && bytes.Compare(n.entries[hi-1].key(), key) < 0 {
		return hi // common when keys arrive in order
	}
	for lo < hi {
		mid := int(uint(lo+hi) >> 1)
		if bytes.Compare(n.entries[mid].key(), key) < 0 {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	return lo
}

// get returns the entry of key, or nil.
func (n *node) get(key []byte) *entry {
	for !n.leaf() {
		n = n.children[n.childFor(key)]
	}
	if i := n.find(key, tagOf(key)); i >= 0 {
		return n.entries[i]
	}
	return nil
}

// ascend calls fn for the entries with lo <= key < hi in order, including deletions, until fn
// returns false. A nil hi means no end. It reports whether it reached the end.
func (n *node) ascend(lo, hi []byte, fn func(*entry) bool) bool {
	return n.walk(lo, hi, nil, fn)
}

// walk is ascend without the entries below nodes for which skip, if set, returns true.
func (n *node) walk(lo, hi []byte, skip func(*node) bool, fn func(*entry) bool) bool {
	if skip != nil && skip(n) {
		return true
	}

	if n.leaf() {
		for _, e := range n.entriesIn(lo, hi) {
			if !fn(e) {
				return false
			}
		}
		return true
	}

	first, last := 0, len(n.children)-1
	if len(lo) > 0 {
		first = n.childFor(lo)
	}
	if hi != nil {
		last = n.childFor(hi)
	}

	// Only the first and the last child can have keys outside of the range.
	for i := first; i < last; i++ {
		if !n.children[i].walk(lo, nil, skip, fn) {
			return false
		}
		lo = nil
	}
	return first > last || n.children[last].walk(lo, hi, skip, fn)
}

// entriesIn returns the entries of a leaf with lo <= key < hi (nil: no end).
func (n *node) entriesIn(lo, hi []byte) []*entry {
	from, to := 0, len(n.entries)
	if len(lo) > 0 {
		from = n.slot(lo)
	}
	if hi != nil {
		to = max(from, n.slot(hi))
	}
	return n.entries[from:to]
}

// rank returns how many living entries have a key < key.
func (n *node) rank(key []byte) int {
	count := 0
	for !n.leaf() {
		i := n.childFor(key)
		for _, kid := range n.children[:i] {
			count += kid.live
		}
		n = n.children[i]
	}
	i := n.slot(key)
	for _, e := range n.entries[:i] {
		if !e.isTombstone() {
			count++
		}
	}
	return count
}

// count returns how many living entries have lo <= key < hi (nil: no end).
func (n *node) count(lo, hi []byte) int {
	end := n.live
	if hi != nil {
		end = n.rank(hi)
	}
	return max(0, end-n.rank(lo))
}

// countAt returns how many keys with lo <= key < hi (nil: no end) existed at revision rev. It starts from
// the current count, and corrects it in the leaves where keys have been created or deleted since.
func (n *node) countAt(lo, hi []byte, rev int64) int {
	count := n.count(lo, hi)
	unchanged := func(below *node) bool { return below.sameKeysSince(rev) }
	n.walk(lo, hi, unchanged, func(e *entry) bool {
		count -= liveCount(e)
		if _, existed := e.at(rev); existed {
			count++
		}
		return true
	})
	return count
}

// recount sets live and compactableAt from the node's content.
func (n *node) recount() {
	n.live = 0
	n.compactableAt = never
	for _, e := range n.entries {
		n.live += liveCount(e)
		n.compactableAt = min(n.compactableAt, e.compactableAt())
	}
	for _, kid := range n.children {
		n.live += kid.live
		n.compactableAt = min(n.compactableAt, kid.compactableAt)
	}
}

// insertAt inserts v at index i and moves the following elements.
func insertAt[T any](s []T, i int, v T) []T {
	var zero T
	s = append(s, zero)
	copy(s[i+1:], s[i:])
	s[i] = v
	return s
}

// removeAt removes the element at index i and clears the free slot.
func removeAt[T any](s []T, i int) []T {
	var zero T
	copy(s[i:], s[i+1:])
	s[len(s)-1] = zero
	return s[:len(s)-1]
}

// truncate cuts s to n elements and clears the free slots.
func truncate[T any](s []T, n int) []T {
	clear(s[n:])
	return s[:n]
}
