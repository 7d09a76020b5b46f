package kv

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"slices"
	"sort"
)

// A saved index has all keys of a view with their revisions, in order of the keys. A store that
// begins with it reads only the records that came later, not the whole file. It consists of blocks:
// length and checksum, four bytes each, and then entries. The first block has the revision of the
// view instead. An empty block ends the entries.
//
// The index may be older than the file, and compactions may have removed records since. The loader
// leaves out revisions that the newest finished compaction did not keep. Of an unfinished one, the
// index may list revisions that are gone already; they are removed once more, which does nothing.
// But a deletion that was compacted leaves no trace in the file. So blocks after the entries list
// such keys with their deletions. Each must be written before the file loses the deletions, and none may
// be read with a file that still has them.

// ErrIndex: a saved index is damaged, or is not of this file.
var ErrIndex = errors.New("kv: saved index cannot be used")

const (
	indexBlock     = 256 << 10 // a block ends with the entry that reaches this size, in bytes
	blockHeaderLen = 8
	maxBlock       = 1 << 30
	indexFormat    = 1
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// SaveIndex writes the index of v to w. It calls pause after each block, and stops if that returns an
// error. The index may be used with a file that has all changes up to v.
func (v *View) SaveIndex(w io.Writer, pause func() error) error {
	b := make([]byte, blockHeaderLen, blockHeaderLen+2*indexBlock)
	b = binary.AppendUvarint(b, indexFormat)
	b = binary.AppendUvarint(b, uint64(v.rev))

	var err error
	flush := func() bool {
		sealBlock(b)
		if _, err = w.Write(b); err == nil {
			err = pause()
		}
		b = b[:blockHeaderLen]
		return err == nil
	}

	if !flush() {
		return err
	}
	v.root.ascend(nil, nil, func(e *entry) bool {
		b = e.appendSaved(b)
		return len(b) < indexBlock || flush()
	})

	if err == nil && len(b) > blockHeaderLen {
		flush()
	}
	if err == nil {
		flush() // the empty block that ends the entries
	}
	return err
}

// sealBlock writes length and checksum of a block into its head.
func sealBlock(b []byte) {
	binary.BigEndian.PutUint32(b, uint32(len(b)-blockHeaderLen))
	binary.BigEndian.PutUint32(b[4:], crc32.Checksum(b[blockHeaderLen:], castagnoli))
}

// A removedKey is a key with its last deletion that a compaction removes.
type removedKey struct {
	key      []byte
	deletion revision
}

// Removed returns how many deletion records these changes prune.
func (c *Changes) Removed() int { return len(c.removed) }

// AppendRemoved appends a block for a saved index, with the deletions that a compaction removes
// with these changes. Without any it appends nothing. The block must be on the disk before the changes are.
func (c *Changes) AppendRemoved(b []byte) []byte {
	if len(c.removed) == 0 {
		return b
	}
	from := len(b)
	b = append(b, make([]byte, blockHeaderLen)...)
	for _, r := range c.removed {
		b = binary.AppendUvarint(b, uint64(r.deletion.main))
		b = binary.AppendUvarint(b, uint64(r.deletion.sub))
		b = binary.AppendUvarint(b, uint64(len(r.key)))
		b = append(b, r.key...)
	}
	sealBlock(b[from:])
	return b
}

// EachSpan calls fn with spans of revisions that together have all records which Write puts or removes. It
// ends if fn returns an error.
func (c *Changes) EachSpan(fn func(first, last int64) error) error {
	if n := len(c.recs); n > 0 {
		if err := fn(c.recs[0].main, c.recs[n-1].main); err != nil {
			return err
		}
	}
	for _, r := range c.newlyLost {
		if err := fn(r.main, r.main); err != nil {
			return err
		}
	}
	for _, r := range c.drops {
		if err := fn(r.main, r.main); err != nil {
			return err
		}
	}
	return nil
}

func (e *entry) appendSaved(b []byte) []byte {
	old := e.old()
	enc := e.enc()
	b = binary.AppendUvarint(b, uint64(e.main))
	b = binary.AppendUvarint(b, uint64(e.bits))
	b = binary.AppendUvarint(b, uint64(len(old)))
	for _, o := range old {
		b = binary.AppendUvarint(b, uint64(o.main()))
		b = binary.AppendUvarint(b, uint64(o.bits))
	}
	b = binary.AppendUvarint(b, uint64(len(enc)))
	return append(b, enc...)
}

// loadIndex loads a saved index without what compactions removed from keys. It returns the revision
// of the index. Error: ErrIndex.
func (l *loader) loadIndex(r io.Reader, finished int64) (rev int64, err error) {
	if rev, err = l.loadSaved(r, finished); err != nil {
		return 0, err
	}

	for {
		block, err := readBlock(r, nil)
		if errors.Is(err, io.EOF) {
			return rev, nil
		}
		if err != nil {
			return 0, err
		}

		for f := (blockDecoder{b: block}); len(f.b) > 0; {
			deletion := revision{main: int64(f.number()), sub: uint32(f.number()), tomb: true}
			key := f.bytes()
			if f.bad {
				return 0, fmt.Errorf("%w: a removed key cannot be decoded", ErrIndex)
			}
			l.forget(key, deletion)
		}
	}
}

// forget removes the revisions of a key up to a deletion that the file has lost.
func (l *loader) forget(key []byte, deletion revision) {
	e := l.tree.root.get(key)
	if e == nil {
		return
	}
	if !deletion.before(e.rev()) {
		l.s.inline -= e.inlineSize()
		l.tree.remove(key)
		return
	}
	old := e.old()
	if n := sort.Search(len(old), func(i int) bool { return deletion.before(old[i].unpack()) }); n > 0 {
		l.tree.upsert(key, func(e *entry) *entry { return e.withoutOldest(n) })
	}
}

// IndexRevision returns the revision of a saved index. Without newer records, the store is at it. Error:
// ErrIndex.
func IndexRevision(r io.Reader) (int64, error) {
	head, err := readBlock(r, nil)
	if err != nil {
		return 0, unexpectedEOF(err)
	}
	f := blockDecoder{b: head}
	if format := f.number(); format != indexFormat {
		return 0, fmt.Errorf("%w: format %d", ErrIndex, format)
	}
	rev := int64(f.number())
	if f.bad || len(f.b) > 0 {
		return 0, fmt.Errorf("%w: damaged header", ErrIndex)
	}
	return rev, nil
}

func (l *loader) loadSaved(r io.Reader, finished int64) (rev int64, err error) {
	if rev, err = IndexRevision(r); err != nil {
		return 0, err
	}

	var f blockDecoder
	var path treePath
	var last *entry
	for block := []byte(nil); ; {
		if block, err = readBlock(r, block); err != nil || len(block) == 0 {
			return rev, unexpectedEOF(err)
		}
		for f.b = block; len(f.b) > 0; {
			e := f.entry()
			if f.bad || e.main > rev || !e.wellFormed() {
				return 0, fmt.Errorf("%w: an entry cannot be decoded", ErrIndex)
			}
			if last != nil && bytes.Compare(last.key(), e.key()) >= 0 {
				return 0, fmt.Errorf("%w: its keys are out of order", ErrIndex)
			}
			l.addSaved(&path, e, finished)
			last = e
		}
	}
}

// wellFormed reports whether an entry has a record that begins with its key, and ascending revisions.
func (e *entry) wellFormed() bool {
	var rec record
	if !rec.decode(e.enc()) || !bytes.Equal(rec.key, e.key()) {
		return false
	}
	var last revision
	for _, o := range e.old() {
		if !last.before(o.unpack()) {
			return false
		}
		last = o.unpack()
	}
	return last.before(e.rev())
}

// addSaved adds an entry of a saved index, whose key comes after all others.
func (l *loader) addSaved(path *treePath, e *entry, finished int64) {
	removed := unreachable(e, finished)
	if removed.wholeKey {
		return
	}
	if removed.old > 0 {
		e = e.withoutOldest(removed.old)
	}
	if !path.accepts(e.key()) {
		l.tree.descend(e.key(), path)
		path.setBounds()
	}
	path.upsert(e.key(), func(*entry) *entry { return e })
	l.s.inline += e.inlineSize()
}

// unexpectedEOF turns the end of the index into an error.
func unexpectedEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return fmt.Errorf("%w: truncated", ErrIndex)
	}
	return err
}

// readBlock reads the next block. It reuses the memory of buf. Errors: io.EOF, ErrIndex.
func readBlock(r io.Reader, buf []byte) ([]byte, error) {
	var head [blockHeaderLen]byte
	if _, err := io.ReadFull(r, head[:]); errors.Is(err, io.EOF) {
		return nil, err
	} else if err != nil {
		return nil, fmt.Errorf("%w: truncated: %w", ErrIndex, err)
	}

	size := binary.BigEndian.Uint32(head[:])
	if size > maxBlock {
		return nil, fmt.Errorf("%w: invalid block size %d", ErrIndex, size)
	}

	// The size is not verified yet, so the buffer grows only as the data arrives.
	for buf = buf[:0]; len(buf) < int(size); {
		filled := len(buf)
		step := min(int(size)-filled, max(filled, 2*indexBlock))
		buf = slices.Grow(buf, step)[:filled+step]
		if n, err := io.ReadFull(r, buf[filled:]); err != nil {
			return nil, fmt.Errorf("%w: truncated after %d bytes of a block: %s", ErrIndex, filled+n, err.Error()) // not io.EOF, which ends an index
		}
	}

	if crc32.Checksum(buf, castagnoli) != binary.BigEndian.Uint32(head[4:]) {
		return nil, fmt.Errorf("%w: block checksum mismatch", ErrIndex)
	}
	return buf, nil
}

// blockDecoder reads the fields of a block. After an error it is bad, and returns zeros.
type blockDecoder struct {
	b   []byte
	old []oldRev // reused
	bad bool
}

func (f *blockDecoder) number() uint64 {
	n, w := binary.Uvarint(f.b)
	if w <= 0 || n > math.MaxInt64 {
		f.b = nil
		f.bad = true
		return 0
	}
	f.b = f.b[w:]
	return n
}

func (f *blockDecoder) bytes() []byte {
	size := f.number()
	if size > uint64(len(f.b)) {
		f.b = nil
		f.bad = true
		return nil
	}
	b := f.b[:size]
	f.b = f.b[size:]
	return b
}

func (f *blockDecoder) entry() *entry {
	main := int64(f.number())
	bits := uint32(f.number())
	f.old = f.old[:0]
	for n := f.number(); n > 0 && !f.bad; n-- {
		at := f.number()
		flags := f.number()
		f.old = append(f.old, oldRev{hi: uint32(at >> 32), lo: uint32(at), bits: uint32(flags)})
	}
	enc := f.bytes()

	var e *entry
	if fitsInline(len(f.old), len(enc)) {
		e = placeEntry(allocateOne(entryWords(len(f.old), len(enc))), len(f.old), len(enc))
		copy(e.old(), f.old)
		copy(e.enc(), enc)
	} else {
		e = newLong(&history{revs: append([]oldRev(nil), f.old...)}, len(f.old), bytes.Clone(enc))
	}
	e.main, e.bits = main, bits
	return e
}

// merge puts the entries of newer records into the index. The last revision of the index is among
// those again, because an import may have ended in the middle of it. The newer revisions may
// show that the compaction at finished has removed further old ones.
func (l *loader) merge(newer *node, finished int64) {
	newer.ascend(nil, nil, func(e *entry) bool {
		l.tree.upsert(e.key(), func(saved *entry) *entry {
			if saved == nil {
				return e
			}
			l.s.inline -= saved.inlineSize()
			first := e.oldest()
			revs := append(append([]oldRev(nil), saved.old()...), packRev(saved.rev()))
			n := sort.Search(len(revs), func(i int) bool { return !revs[i].unpack().before(first) })
			e = e.withOld(append(revs[:n], e.old()...))
			if d := unreachable(e, finished); d.old > 0 {
				e = e.withoutOldest(d.old)
			}
			return e
		})
		return true
	})
}
