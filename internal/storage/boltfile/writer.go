package boltfile

import (
	"bytes"
	"slices"
)

// A Writer produces a file as a stream, with a few pages in memory. It gets the buckets and their records in
// order, and writes each branch right after the pages below it. The meta pages come first but reference the
// root, so the caller passes everything twice: the first pass only measures.
type Writer struct {
	// Out has the finished pages. The caller drains it.
	Out bytes.Buffer

	pageSize int
	writing  bool   // this is the second pass
	next     uint64 // ID of the next page
	root     uint64 // set by Finish
	levels   []level
	buckets  [][2][]byte // the name and header of each finished bucket
}

// A level is the unfinished page at one height of the tree. Level 0 is a leaf.
type level struct {
	entries []entry
	data    []byte // their keys and values, in the second pass
	size    int    // of keys, values and elements
}

// An entry is a record of a leaf, or a child of a branch.
type entry struct {
	key       []byte
	valueSize int
	flags     uint32
	child     uint64
}

func (e entry) size() int { return ElementSize + len(e.key) + e.valueSize }

// NewWriter returns a Writer at the start of its first pass.
func NewWriter(pageSize int) *Writer { return &Writer{pageSize: pageSize, next: FirstPage} }

// Record adds a record to the current bucket. size is the length of the value; the first pass ignores the
// value itself. The key must not change until Finish.
func (w *Writer) Record(key, value []byte, size int) {
	w.add(0, entry{key: key, valueSize: size}, value)
}

// EndBucket ends the current bucket, and names it.
func (w *Writer) EndBucket(name []byte, sequence uint64) {
	header := native.AppendUint64(native.AppendUint64(nil, w.endTree()), sequence)
	w.buckets = append(w.buckets, [2][]byte{name, header})
}

// Finish ends a pass with the root bucket, which lists the others.
func (w *Writer) Finish() {
	for _, b := range w.buckets {
		w.add(0, entry{key: b[0], valueSize: BucketHeaderSize, flags: FlagBucket}, b[1])
	}
	w.root = w.endTree()
	w.buckets = nil
}

// Rewind begins the second pass, after Finish. It writes the meta pages for a transaction ID, and returns
// the size of the file.
func (w *Writer) Rewind(txn uint64) (size int64) {
	m := Meta{PageSize: int64(w.pageSize), Root: w.root, Freelist: NoFreelist, Pages: w.next}
	for id := range uint64(FirstPage) {
		m.Txn = txn - id
		p := m.encode(id)
		w.Out.Write(append(p, make([]byte, w.pageSize-len(p))...))
	}
	w.writing = true
	w.next = FirstPage
	return int64(m.Pages) * m.PageSize
}

// add adds an entry to a level. If the page is full, it writes the page first.
func (w *Writer) add(height int, e entry, value []byte) {
	if height == len(w.levels) {
		w.levels = append(w.levels, level{})
	}

	size := HeaderSize + w.levels[height].size
	n := len(w.levels[height].entries)
	switch {
	case size+e.size() <= w.pageSize:
	case height == 0 && n > 0 && w.wellFilled(size):
		w.flush(height, n)
	case height > 0 && n > 2:
		w.flush(height, n-1) // bbolt needs two children in each branch, so one stays for the next
	}

	l := &w.levels[height]
	l.entries = append(l.entries, e)
	l.size += e.size()
	if w.writing {
		l.data = append(append(l.data, e.key...), value...)
	}
}

// wellFilled reports whether a leaf of some size would leave little of its last page empty. Otherwise
// records of one and a half pages would take two.
func (w *Writer) wellFilled(size int) bool {
	unused := (w.pageSize - size%w.pageSize) % w.pageSize
	return unused <= size/8 || size >= 8*w.pageSize
}

// flush writes a page with the first n entries of a level, and adds the page to the level above.
func (w *Writer) flush(height, n int) {
	l := &w.levels[height]
	parent := entry{child: w.next}
	size := 0
	if n > 0 {
		parent.key = l.entries[0].key
	}
	for _, e := range l.entries[:n] {
		size += e.size()
	}

	pages := (HeaderSize + size + w.pageSize - 1) / w.pageSize
	if w.writing {
		used := size - n*ElementSize
		w.write(pages, height > 0, l.entries[:n], l.data[:used])
		l.data = slices.Delete(l.data, 0, used)
	}

	w.next += uint64(pages)
	l.entries = slices.Delete(l.entries, 0, n)
	l.size -= size
	w.add(height+1, parent, nil)
}

// write appends the next page to Out.
func (w *Writer) write(pages int, branch bool, entries []entry, data []byte) {
	p := Page(append(w.Out.AvailableBuffer(), make([]byte, pages*w.pageSize)...))
	typ := uint16(Leaf)
	if branch {
		typ = Branch
	}
	p.setHeader(w.next, typ, len(entries), w.pageSize)

	offset := ElementAt(len(entries))
	copy(p[offset:], data)
	for i, e := range entries {
		b := p[ElementAt(i):]
		pos := uint32(offset - ElementAt(i))
		if branch {
			native.PutUint32(b, pos)
			native.PutUint32(b[4:], uint32(len(e.key)))
			native.PutUint64(b[8:], e.child)
		} else {
			native.PutUint32(b, e.flags)
			native.PutUint32(b[4:], pos)
			native.PutUint32(b[8:], uint32(len(e.key)))
			native.PutUint32(b[12:], uint32(e.valueSize))
		}
		offset += len(e.key) + e.valueSize
	}

	w.Out.Write(p)
}

// endTree writes the rest of the current tree, and returns its root page.
func (w *Writer) endTree() (root uint64) {
	if len(w.levels) == 0 {
		w.levels = []level{{}} // an empty bucket has an empty leaf
	}
	// Flush from the leaves upwards. Once the top level has a single child, that child is the root.
	for i := 0; ; i++ {
		entries := w.levels[i].entries
		if i > 0 && i == len(w.levels)-1 && len(entries) == 1 {
			w.levels = nil
			return entries[0].child
		}
		w.flush(i, len(entries))
	}
}
