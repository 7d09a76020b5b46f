package kv

import (
	"sort"
	"unsafe"
)

// An entry is one key in the index. It has the key's newest record, and the revisions of the older
// ones. Entries are immutable once they are in a tree, except those of leases (see leaseEntry).
//
// The struct is the head of one allocation without pointers. A few older revisions and the
// record's encoding follow in the same memory. With a million keys, the garbage collector
// spends its time on entries. This layout halves the number of allocations, and spares it the
// search for pointers inside. An entry with more older revisions is the head of a longEntry.
type entry struct {
	main  int64
	bits  uint32 // sub, bitTomb, bitHasValue
	shape uint32 // bytes of the encoding << shapeShift | older revisions, or isLong
}

const (
	shapeShift = 4
	isLong     = 1<<shapeShift - 1
	// maxInlineRevs is how many older revisions fit into an entry itself. Each put of the
	// key copies them.
	maxInlineRevs = 7
	maxInlineEnc  = 1<<(32-shapeShift) - 1

	entrySize = int(unsafe.Sizeof(entry{}))
	revSize   = int(unsafe.Sizeof(oldRev{}))
	wordSize  = 8
)

// A longEntry is the entry of a key with many older revisions: the first nhist of hist.
type longEntry struct {
	entry
	nhist int
	hist  *history
	enc   []byte
}

// A history is an array of older revisions in ascending order. The versions of an entry share
// it: the writer fills the next free slot, which no older version reads. The slice itself never
// changes; the writer replaces a full one.
type history struct {
	revs []oldRev // len is the capacity
}

// fitsInline reports whether an entry with this many older revisions, and an encoding of size
// bytes, fits into one allocation.
func fitsInline(older, size int) bool { return older <= maxInlineRevs && size <= maxInlineEnc }

func entryWords(older, size int) int {
	return (entrySize + older*revSize + size + wordSize - 1) / wordSize
}

// placeEntry turns words into an entry. They must be zeroed and have the size of the entry. The
// caller fills in everything else.
func placeEntry(words []uint64, older, size int) *entry {
	e := (*entry)(unsafe.Pointer(unsafe.SliceData(words)))
	e.shape = uint32(size)<<shapeShift | uint32(older)
	return e
}

func newEntry(rev revision, rec *record) *entry { return nextEntry(nil, rev, rec, allocateOne) }

func newLong(hist *history, nhist int, enc []byte) *entry {
	l := &longEntry{hist: hist, nhist: nhist, enc: enc}
	l.shape = isLong
	return &l.entry
}

// long returns the longEntry whose head is e, or nil.
func (e *entry) long() *longEntry {
	if e.shape != isLong {
		return nil
	}
	return (*longEntry)(unsafe.Pointer(e))
}

// enc returns the encoding of the newest record. With bitHasValue it is complete. Otherwise it
// lacks the value, which is in the changes or on disk.
func (e *entry) enc() []byte {
	if l := e.long(); l != nil {
		return l.enc
	}
	size := e.shape >> shapeShift
	if size == 0 {
		return nil // a pointer past the end would point into other memory
	}
	at := entrySize + int(e.shape&isLong)*revSize
	return unsafe.Slice((*byte)(unsafe.Add(unsafe.Pointer(e), at)), size)
}

// old returns the older revisions, oldest first.
func (e *entry) old() []oldRev {
	if l := e.long(); l != nil {
		return l.hist.revs[:l.nhist]
	}
	n := e.shape & isLong
	if n == 0 {
		return nil
	}
	return unsafe.Slice((*oldRev)(unsafe.Add(unsafe.Pointer(e), entrySize)), n)
}

func (e *entry) key() []byte       { return encodedKey(e.enc()) }
func (e *entry) isTombstone() bool { return e.bits&bitTomb != 0 }
func (e *entry) hasValue() bool    { return e.bits&bitHasValue != 0 }

func (e *entry) rev() revision {
	return revision{main: e.main, sub: e.bits & maxSub, tomb: e.isTombstone()}
}

func (e *entry) setRev(r revision) {
	e.main, e.bits = r.main, r.sub
	if r.tomb {
		e.bits |= bitTomb
	}
}

// inlineSize returns how much the entry counts against the budget for values in memory.
func (e *entry) inlineSize() int64 {
	if e == nil || !e.hasValue() {
		return 0
	}
	return int64(len(e.enc()))
}

func (e *entry) oldest() revision {
	if old := e.old(); len(old) > 0 {
		return old[0].unpack()
	}
	return e.rev()
}

// compactableAt returns the first revision at which a compaction makes one of the entry's records unreachable.
func (e *entry) compactableAt() int64 {
	oldest := e.rev()
	next := int64(never)
	switch old := e.old(); len(old) {
	case 0:
		if !e.isTombstone() {
			return never
		}
	case 1:
		oldest = old[0].unpack()
		next = e.main
	default:
		oldest = old[0].unpack()
		next = old[1].main()
	}

	if oldest.tomb {
		next = min(next, oldest.main+1)
	}
	return next
}

// at returns the record visible at revision rev. found is false if there is none, or if it is a
// deletion.
func (e *entry) at(rev int64) (r revision, found bool) {
	if e.main <= rev {
		return e.rev(), !e.isTombstone()
	}
	old := e.old()
	i := sort.Search(len(old), func(i int) bool { return old[i].main() > rev })
	if i == 0 {
		return revision{}, false
	}
	r = old[i-1].unpack()
	return r, !r.tomb
}

// allocate returns memory for a new entry: that many words, all zero.
type allocate func(words int) []uint64

func allocateOne(words int) []uint64 { return make([]uint64, words) }

// nextEntry returns the entry of a record at revision rev that follows prev, which may be nil. The
// revisions of prev become the older revisions of the new entry.
func nextEntry(prev *entry, rev revision, rec *record, alloc allocate) *entry {
	older := 0
	size := rec.size()
	if prev != nil {
		older = len(prev.old()) + 1
	}

	var e *entry
	if fitsInline(older, size) {
		e = placeEntry(alloc(entryWords(older, size)), older, size)
	} else {
		e = newLong(prev.longHistory(), older, make([]byte, size))
	}
	e.setRev(rev)

	if prev != nil {
		revs := e.old()
		if e.shape != isLong {
			copy(revs, prev.old())
		}
		revs[older-1] = packRev(prev.rev())
	}
	rec.appendTo(e.enc()[:0])
	return e
}

// longHistory returns a history that begins with e's older revisions and has room for one more.
// It reuses e's own history if possible. e may be nil.
func (e *entry) longHistory() *history {
	if e == nil {
		return &history{}
	}
	old := e.old()
	if l := e.long(); l != nil && len(old) < len(l.hist.revs) {
		return l.hist
	}
	h := &history{revs: make([]oldRev, 2*len(old)+1)}
	copy(h.revs, old)
	return h
}

// withoutOldest returns a copy of e without its n oldest revisions.
func (e *entry) withoutOldest(n int) *entry {
	old := e.old()[n:]
	if l := e.long(); l != nil && len(old) > maxInlineRevs && len(old) >= len(l.hist.revs)/2 {
		c := newLong(&history{revs: l.hist.revs[n:]}, len(old), l.enc)
		c.main, c.bits = e.main, e.bits
		return c
	}
	// Copy them, so that the larger part of the array does not stay in memory for nothing.
	return e.withOld(old)
}

// withOld returns a copy of e with a copy of these older revisions.
func (e *entry) withOld(old []oldRev) *entry {
	var c *entry
	enc := e.enc()
	if fitsInline(len(old), len(enc)) {
		c = placeEntry(allocateOne(entryWords(len(old), len(enc))), len(old), len(enc))
		copy(c.old(), old)
		copy(c.enc(), enc)
	} else {
		c = newLong(&history{revs: append([]oldRev(nil), old...)}, len(old), enc)
	}
	c.main, c.bits = e.main, e.bits
	return c
}
