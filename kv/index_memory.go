package kv

import (
	"bytes"
	"unsafe"
)

// IndexBytes estimates the memory that Open needs for the keys, history and leases of this view, with the values
// that the view has in memory. It visits every key.
func (v *View) IndexBytes() int64 {
	size := v.root.memory() + v.leases.memory()
	return size + size/8 // the allocator rounds sizes up
}

// memory returns the bytes of n and of everything below it.
func (n *node) memory() int64 {
	if n.leaf() {
		size := int64(unsafe.Sizeof(leafNode{}))
		for _, e := range n.entries {
			size += int64(e.memory())
		}
		return size
	}

	size := int64(unsafe.Sizeof(innerNode{}) + unsafe.Sizeof(separators{}))
	for _, key := range n.seps.keys {
		size += int64(unsafe.Sizeof(key)) + int64(len(key))
	}
	for _, child := range n.children {
		size += child.memory()
	}
	return size
}

// memory returns the bytes of e after Open has loaded it.
func (e *entry) memory() int {
	l := e.long()
	if l == nil {
		return e.words() * wordSize
	}
	heads := int(unsafe.Sizeof(longEntry{}) + unsafe.Sizeof(history{}))
	capacity := 2 * l.nhist // a history grows by doubling
	return heads + len(l.enc) + capacity*revSize
}

// minSharedEncoding is the size from which it saves memory to refer to an encoding from a longEntry.
const minSharedEncoding = 2 * int(unsafe.Sizeof(longEntry{})+unsafe.Sizeof(history{}))

// share returns e, which has no older revisions yet, or an equal entry that uses the memory of Options.Share.
func (l *loader) share(e *entry) *entry {
	view := l.s.opts.Share
	if view == nil {
		return e
	}

	other := view.root.get(e.key())
	sameRevision := other != nil && other.main == e.main && other.bits == e.bits
	switch {
	case !sameRevision || !bytes.Equal(other.enc(), e.enc()):
		return e
	case other.long() == nil && len(other.old()) == 0:
		return other
	case len(e.enc()) < minSharedEncoding:
		return e
	}

	// The file may have other older revisions, so only the encoding is shared.
	shared := newLong(&history{}, 0, other.enc())
	shared.main = e.main
	shared.bits = e.bits
	return shared
}
