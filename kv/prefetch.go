package kv

import "bytes"

// PrefetchGroup is how many keys Prefetch looks up at a time. A processor can wait for about as
// many memory accesses at once.
const PrefetchGroup = 16

// Prefetch reads all memory that puts of these keys will read, so that it is in the processor's
// cache when they come. It changes nothing. A put into a million keys waits for memory some ten
// times, because each access tells where the next one goes. Lookups that descend the tree side
// by side wait together (Chen et al., "Improving Hash Join Performance through Prefetching",
// 2004).
func (b *Batch) Prefetch(keys [][]byte) {
	for len(keys) > 0 {
		n := min(PrefetchGroup, len(keys))
		b.prefetchGroup(b.root, keys[:n])
		keys = keys[n:]
	}
}

// prefetchGroup is Prefetch for one group of keys in one tree. Each loop reads only what the loop before
// it found. So the processor continues with the next key while it waits for the memory of this one.
func (b *Batch) prefetchGroup(root *node, keys [][]byte) {
	var nodes [PrefetchGroup]*node
	for i := range keys {
		nodes[i] = root
	}

	seen := 0
	for !nodes[0].leaf() { // all leaves have the same depth
		for i, key := range keys {
			nodes[i] = nodes[i].children[nodes[i].childFor(key)]
		}
		for i := range keys {
			seen += nodes[i].live
		}
		for i := range keys {
			seen += nodes[i].touch()
		}
	}

	var entries [PrefetchGroup]*entry
	for i, key := range keys {
		if at := bytes.IndexByte(nodes[i].tags, tagOf(key)); at >= 0 {
			entries[i] = nodes[i].entries[at]
		}
	}
	for i := range keys {
		if e := entries[i]; e != nil {
			seen += int(e.bits)
		}
	}

	// Read both ends of each entry's record, and its last older revision.
	for i := range keys {
		if e := entries[i]; e != nil {
			enc := e.enc()
			old := e.old()
			if n := len(enc); n > 0 {
				seen += int(enc[0]) + int(enc[n-1])
			}
			if n := len(old); n > 0 {
				seen += int(old[n-1].lo)
			}
		}
	}

	b.prefetchSink += seen
}

// wordsPerLine is how many words a cache line has.
const wordsPerLine = 8

// touch reads a word of each cache line that a search or a copy of n needs.
func (n *node) touch() (seen int) {
	if n.leaf() {
		for i := 0; i < len(n.entries); i += wordsPerLine {
			if n.entries[i] != nil {
				seen++
			}
		}
		if len(n.tags) > 0 {
			seen += int(n.tags[0])
		}
		return seen
	}

	for i := 0; i < len(n.children); i += wordsPerLine {
		if n.children[i] != nil {
			seen++
		}
	}
	for i := 0; i < len(n.seps.heads); i += wordsPerLine {
		seen += int(n.seps.heads[i])
	}
	return seen
}
