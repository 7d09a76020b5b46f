package merge

import (
	"encoding/binary"
	"errors"
	"runtime/debug"

	"github.com/conclave-kv/conclave/kv"
)

// The layout of bbolt's file, version 2.
const (
	pageHeader  = 16 // id 8, flags 2, count 2, overflow 4
	elementSize = 16 // branch: pos 4, ksize 4, page 8; leaf: flags 4, pos 4, ksize 4, vsize 4
	bucketHead  = 16 // root 8, sequence 8; root 0: a page follows inline
	metaRoot    = 32 // offsets in a meta page
	metaTxn     = 64
	flagBranch  = 1
	flagLeaf    = 2
	flagBucket  = 1 // of a leaf's element
)

// An element can be read as it is stored, or with one of the bits of its position and sizes inverted.
const (
	asStored = -1
	flips    = 96
)

// maxRow bounds a record outside the key bucket, in bytes.
const maxRow = 16 << 20

var u16, u32, u64 = binary.NativeEndian.Uint16, binary.NativeEndian.Uint32, binary.NativeEndian.Uint64

// guard runs fn, which reads a mapped file, and abandons it if the disk fails or the file changes.
func guard(fn func()) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() { _ = recover() }() // what fn has not found counts as damaged
	fn()
}

// A node is the most plausible reading of a page. The zero value has no elements.
type node struct {
	data   []byte // from the page to the end of the file, because its overflow may be wrong
	count  int
	branch bool
}

// parse reads a page. The keys follow the elements without gaps, which corrects a wrong type or count.
func parse(data []byte) node {
	if len(data) < pageHeader+elementSize {
		return node{}
	}
	first := data[pageHeader:]
	n := node{data: data, count: int(u16(data[10:])), branch: u16(data[8:]) != flagLeaf && u32(first) > flagBucket}
	at, size := 4, int(u32(first[8:]))+int(u32(first[12:]))
	if n.branch {
		at, size = 0, int(u32(first[4:]))
	}
	pos, second := int(u32(first[at:])), -1
	if len(first) >= 2*elementSize {
		second = elementSize + int(u32(first[elementSize+at:]))
	}
	if n.count*elementSize+size != second && (pos+size == second || pos == elementSize) {
		n.count = pos / elementSize
	}
	n.count = min(n.count, 1<<16, len(first)/elementSize)
	return n
}

func (n node) child(i int) uint64 { return u64(n.data[pageHeader+i*elementSize+8:]) }

func (n node) isBucket(i int) bool { return u32(n.data[pageHeader+i*elementSize:]) == flagBucket }

// element returns an element of a leaf, and the offset of its end. The key is nil if it is out of bounds.
func (n node) element(i, flip int) (key, value []byte, end int) {
	at := pageHeader + i*elementSize
	fields := [3]uint32{u32(n.data[at+4:]), u32(n.data[at+8:]), u32(n.data[at+12:])}
	if flip != asStored {
		fields[flip/32] ^= 1 << (flip % 32)
	}
	from := uint64(at) + uint64(fields[0])
	mid := from + uint64(fields[1])
	to := mid + uint64(fields[2])
	if mid == from || to > uint64(len(n.data)) {
		return nil, nil, 0
	}
	return n.data[from:mid:mid], n.data[mid:to:to], int(to)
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
	whole, plausible := true, false
	next := pageHeader + n.count*elementSize // where the element should begin
	for i := 0; i < n.count && (plausible || i < 3); i++ {
		verified, start := false, next
		_, _, next = n.element(i, asStored)
		for flip := asStored; flip < flips; flip++ {
			id, stored, end := n.element(i, flip)
			if len(id) != 17 && len(id) != 18 || id[8] != '_' {
				continue
			}
			plausible = true
			err := kv.VerifyRecord(id, stored)
			if err != nil && valueDamage(err) == nil {
				continue
			}
			fn(id, stored)
			if end-len(stored)-len(id) == start { // a wrong position may lead to a record of another page
				verified, next = err == nil, end
				break
			}
		}
		if whole = whole && verified; whole {
			intact = next
		}
	}
	return intact
}

// valueDamage returns the Damage in err if the head of its record is intact.
func valueDamage(err error) *kv.Damage {
	if d, ok := errors.AsType[*kv.Damage](err); ok && d.Kind != kv.DamagedFile {
		return d
	}
	return nil
}
