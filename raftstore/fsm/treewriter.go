package fsm

import (
	"encoding/binary"
	"hash/fnv"
)

// A treeWriter writes a bbolt file from its first page to its last. It gets the records of each
// bucket in order, and writes a branch page right after the pages below it. The meta pages at the
// beginning name the root, so the whole is done twice: the first time only lengths count, and no page
// is written.
type treeWriter struct {
	pageSize int
	next     uint64 // id of the next page
	out      []byte // finished pages that nobody has taken yet
	dry      bool   // write no pages
	levels   []treeLevel
}

// firstPage is the first page after the two meta pages.
const firstPage = 2

// A treeLevel has the elements of a page that is not written yet: a leaf, or a branch above it.
type treeLevel struct {
	elements []treeElement
	data     []byte // keys and values
	size     int    // of the page
}

// A treeElement is one record of a leaf, or one page below a branch.
type treeElement struct {
	key         []byte
	value, page uint64 // length of the value, or the page below
	bucket      bool
}

func (e *treeElement) size(leaf bool) int {
	if leaf {
		return elementSize + len(e.key) + int(e.value)
	}
	return elementSize + len(e.key)
}

// record adds a record to the present bucket. In a dry run only its length counts.
func (w *treeWriter) record(key, value []byte, length int, bucket bool) {
	w.add(0, treeElement{key: key, value: uint64(length), bucket: bucket}, value)
}

// add adds an element to a level. It writes the page if that is full.
func (w *treeWriter) add(level int, e treeElement, value []byte) {
	if level == len(w.levels) {
		w.levels = append(w.levels, treeLevel{size: pageHeader})
	}
	l := &w.levels[level]
	leaf, n := level == 0, len(l.elements)
	switch full := l.size+e.size(leaf) > w.pageSize; {
	case full && leaf && n > 0 && w.wellFilled(l.size):
		w.flush(level, n)
	case full && !leaf && n > 2:
		// bbolt wants each branch to have two pages below it. So the last element stays
		// for the next one.
		w.flush(level, n-1)
	}
	l = &w.levels[level]
	l.elements = append(l.elements, e)
	l.size += e.size(leaf)
	if !w.dry {
		l.data = append(append(l.data, e.key...), value...)
	}
}

// wellFilled reports whether a leaf of some size would leave little of its last page empty. Otherwise
// records of one and a half pages would take two.
func (w *treeWriter) wellFilled(size int) bool {
	unused := (w.pageSize - size%w.pageSize) % w.pageSize
	return unused <= size/8 || size >= 8*w.pageSize
}

// flush writes a page with the first n elements of a level, and adds the page to the level above.
func (w *treeWriter) flush(level, n int) {
	l := &w.levels[level]
	elements, size, data := l.elements[:n], l.size, len(l.data)
	rest := treeLevel{size: pageHeader}
	for _, e := range l.elements[n:] { // of a branch
		rest.elements = append(rest.elements, e)
		rest.size += e.size(false)
		size -= e.size(false)
		if !w.dry {
			rest.data = append(rest.data, e.key...)
			data -= len(e.key)
		}
	}
	id, pages := w.next, (size+w.pageSize-1)/w.pageSize
	w.next += uint64(pages)
	if !w.dry {
		w.write(id, pages, level == 0, elements, l.data[:data])
	}
	var first []byte
	if n > 0 {
		first = elements[0].key
	}
	*l = treeLevel{elements: append(l.elements[:0], rest.elements...), data: append(l.data[:0], rest.data...), size: rest.size}
	w.add(level+1, treeElement{key: first, page: id}, nil)
}

// write appends a page to out.
func (w *treeWriter) write(id uint64, pages int, leaf bool, elements []treeElement, data []byte) {
	u16, u32, u64 := binary.NativeEndian.PutUint16, binary.NativeEndian.PutUint32, binary.NativeEndian.PutUint64
	at := len(w.out)
	w.out = append(w.out, make([]byte, pages*w.pageSize)...)
	p := w.out[at:]
	u64(p, id)
	u16(p[10:], uint16(len(elements)))
	u32(p[12:], uint32(pages-1))
	flags := uint16(flagBranch)
	if leaf {
		flags = flagLeaf
	}
	u16(p[8:], flags)
	from := pageHeader + len(elements)*elementSize
	copy(p[from:], data)
	for i, e := range elements {
		head := p[pageHeader+i*elementSize:]
		pos := uint32(from - pageHeader - i*elementSize)
		if leaf {
			if e.bucket {
				u32(head, flagBucket)
			}
			u32(head[4:], pos)
			u32(head[8:], uint32(len(e.key)))
			u32(head[12:], uint32(e.value))
			from += len(e.key) + int(e.value)
			continue
		}
		u32(head, pos)
		u32(head[4:], uint32(len(e.key)))
		u64(head[8:], e.page)
		from += len(e.key)
	}
}

// finish writes the rest of a bucket, and returns its root page.
func (w *treeWriter) finish() (root uint64) {
	if len(w.levels) == 0 {
		w.levels = []treeLevel{{size: pageHeader}} // an empty bucket has an empty leaf
	}
	for i := 0; ; i++ {
		l := &w.levels[i]
		if i > 0 && i == len(w.levels)-1 && len(l.elements) == 1 {
			root = l.elements[0].page
			w.levels = nil
			return root
		}
		w.flush(i, len(l.elements))
	}
}

// metaPages returns both meta pages for a file with this root bucket.
func (w *treeWriter) metaPages(root, pages, txn uint64) []byte {
	u16, u32, u64 := binary.NativeEndian.PutUint16, binary.NativeEndian.PutUint32, binary.NativeEndian.PutUint64
	out := make([]byte, firstPage*w.pageSize)
	for id := range uint64(firstPage) {
		p := out[int(id)*w.pageSize:]
		u64(p, id)
		u16(p[8:], flagMeta)
		b := p[pageHeader : pageHeader+metaSize]
		u32(b, boltMagic)
		u32(b[4:], boltVersion)
		u32(b[8:], uint32(w.pageSize))
		u64(b[16:], root)
		u64(b[32:], noFreelist)
		u64(b[40:], pages)
		u64(b[48:], txn-id)
		h := fnv.New64a()
		h.Write(b[:metaSize-8])
		u64(b[56:], h.Sum64())
	}
	return out
}
