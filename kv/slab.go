package kv

import "unsafe"

// The garbage collector spends about one cache miss on each allocation that a leaf points to. With
// millions of keys, that would cost more than the writes. So the small entries of a leaf are copied
// into one allocation, a slab, when the leaf is split. The price is that a reference to one entry, as
// a compaction holds for each key with history, keeps all of its slab in memory.
const (
	// slabWords is the greatest size, in words, of an entry in a slab.
	slabWords = 32
	// maxStale is how many entries may leave a slab before the others move to a new one. It bounds
	// the memory that replaced entries keep in use.
	maxStale = leafMax / 3
)

// fitsSlab reports whether e may share its allocation. Entries with values may not, because
// InlineBudget must know when their memory is free.
func (e *entry) fitsSlab() bool {
	return e != nil && !e.hasValue() && e.long() == nil && e.words() <= slabWords
}

// words returns the size of an entry that is not long.
func (e *entry) words() int { return entryWords(int(e.shape&isLong), int(e.shape>>shapeShift)) }

// release records that e, which may be nil, has left a leaf.
func (n *node) release(e *entry) {
	if e.fitsSlab() {
		n.stale++
	}
}

// reclaim renews the slab of an owned leaf if too much of it is unused.
func (t *tree) reclaim(leaf *node) {
	if leaf.stale > maxStale {
		t.renewSlab(leaf)
	}
}

// renewSlab moves the small entries of an owned leaf into one allocation. Views keep the old ones.
func (t *tree) renewSlab(leaf *node) {
	if !t.slabs {
		return
	}

	size := 0
	for _, e := range leaf.entries {
		if e.fitsSlab() {
			size += e.words()
		}
	}

	slab := make([]uint64, size)
	for i, e := range leaf.entries {
		if e.fitsSlab() {
			n := copy(slab, unsafe.Slice((*uint64)(unsafe.Pointer(e)), e.words()))
			leaf.entries[i], slab = (*entry)(unsafe.Pointer(&slab[0])), slab[n:]
		}
	}
	leaf.stale = 0
}
