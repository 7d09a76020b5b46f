package boltfile

import "encoding/binary"

// The layout of a page, in version 2 of the format.
const (
	HeaderSize       = 16 // ID 8, type 2, count 2, overflow 4
	ElementSize      = 16 // branch: pos 4, key size 4, child 8; leaf: flags 4, pos 4, key size 4, value size 4
	BucketHeaderSize = 16 // root 8, sequence 8; if the root is 0, a leaf follows inline

	// FirstPage is the first page after the two meta pages.
	FirstPage = 2
	// FlagBucket marks an element of a leaf whose value is a bucket.
	FlagBucket = 0x01
)

// The types of pages.
const (
	Branch       = 0x01
	Leaf         = 0x02
	typeMeta     = 0x04
	typeFreelist = 0x10
)

var native = binary.NativeEndian

// A Page is the bytes of a file from the start of a page on. Its methods return fields as they are
// stored, and panic if the Page is too short to contain them.
type Page []byte

// ID returns the page ID in the header.
func (p Page) ID() uint64 { return native.Uint64(p) }

// Type returns the type in the header.
func (p Page) Type() uint16 { return native.Uint16(p[8:]) }

// Count returns the number of elements in the header.
func (p Page) Count() int { return int(native.Uint16(p[10:])) }

// overflow returns the number of further pages that belong to p.
func (p Page) overflow() uint64 { return uint64(native.Uint32(p[12:])) }

// MaxCount returns how many elements fit into p.
func (p Page) MaxCount() int { return max(len(p)-HeaderSize, 0) / ElementSize }

// setHeader writes the header of a page that is as long as p.
func (p Page) setHeader(id uint64, typ uint16, count, pageSize int) {
	native.PutUint64(p, id)
	native.PutUint16(p[8:], typ)
	native.PutUint16(p[10:], uint16(count))
	native.PutUint32(p[12:], uint32((len(p)-1)/pageSize))
}

// An Element locates a key and its value in a page. Elements of branches have no flags and no value. In an
// intact page, keys and values follow the last element, in order and without gaps.
type Element struct {
	At                             int    // offset of the element in the page
	Flags, Pos, KeySize, ValueSize uint32 // Pos is the offset of the key from At
}

// ElementAt returns the offset of an element in its page.
func ElementAt(i int) int { return HeaderSize + i*ElementSize }

// Element returns an element of a branch or a leaf.
func (p Page) Element(i int, branch bool) Element {
	at := ElementAt(i)
	e := p[at:]
	if branch {
		return Element{At: at, Pos: native.Uint32(e), KeySize: native.Uint32(e[4:])}
	}
	return Element{at, native.Uint32(e), native.Uint32(e[4:]), native.Uint32(e[8:]), native.Uint32(e[12:])}
}

// Child returns the page that an element of a branch references.
func (p Page) Child(i int) uint64 { return native.Uint64(p[ElementAt(i)+8:]) }

// Start returns the offset of the key in the page.
func (e Element) Start() uint64 { return uint64(e.At) + uint64(e.Pos) }

// End returns the offset of the first byte after the value.
func (e Element) End() uint64 { return e.Start() + uint64(e.KeySize) + uint64(e.ValueSize) }

// Record returns the key and value of an element. The key is nil if it is empty, or if either is outside p.
func (p Page) Record(e Element) (key, value []byte) {
	mid, end := e.Start()+uint64(e.KeySize), e.End()
	if e.KeySize == 0 || end > uint64(len(p)) {
		return nil, nil
	}
	return p[e.Start():mid:mid], p[mid:end:end]
}

// BucketRoot returns the root page in the header of a bucket.
func BucketRoot(header []byte) uint64 { return native.Uint64(header) }

// A PageSet is a set of page IDs.
type PageSet []uint64

// NewPageSet returns an empty set for a file with this many pages.
func NewPageSet(pages uint64) PageSet { return make(PageSet, pages/64+1) }

// Has reports whether the set contains a page.
func (s PageSet) Has(id uint64) bool { return s[id/64]&(1<<(id%64)) != 0 }

// Add adds a page to the set.
func (s PageSet) Add(id uint64) { s[id/64] |= 1 << (id % 64) }
