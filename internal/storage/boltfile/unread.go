package boltfile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"sort"
	"sync"
)

const (
	// readAheadLeaves is how many leaves measureLeaves asks the kernel to read at a time.
	readAheadLeaves = 256
	// leafBatchSize is how many leaves CheckAll checks between two pauses. Calls of Check wait meanwhile.
	leafBatchSize = 32
)

// An unreadLeaf is a leaf that a walk has skipped. A file has fewer than 2^32 pages.
type unreadLeaf struct {
	first   int64 // the number that its first key begins with
	page    uint32
	checked bool
}

// skipLeaves claims the first page of each leaf without reading it.
func (w *walk) skipLeaves(leaves []ref) error {
	for _, r := range leaves {
		if err := w.claim(r.from, r.id, 1); err != nil {
			return err
		}
		if len(r.lo) < 8 {
			return w.damaged(r.from, "its key %x is too short", r.lo)
		}
		w.skipped = append(w.skipped, unreadLeaf{first: int64(binary.BigEndian.Uint64(r.lo)), page: uint32(r.id)})
	}
	return nil
}

// measureLeaves claims the overflow of the skipped leaves, so that the free pages are known. A leaf that is
// followed by a claimed page has no overflow. Only the headers of the others are read, in file order.
func (w *walk) measureLeaves() error {
	var ids []uint32
	for _, l := range w.skipped {
		if next := uint64(l.page) + 1; next < w.Pages && !w.seen.Has(next) {
			ids = append(ids, l.page)
		}
	}
	slices.Sort(ids)

	for batch := range slices.Chunk(ids, readAheadLeaves) {
		for _, id := range batch {
			w.prefetch(uint64(id), HeaderSize)
		}
		for _, id := range batch {
			if err := w.claimOverflow(uint64(id), w.at(uint64(id))); err != nil {
				return err
			}
		}
	}
	return nil
}

// claimOverflow checks the header of a skipped leaf, and claims its further pages.
func (w *walk) claimOverflow(id uint64, p Page) error {
	if !p.isLeaf(id) {
		return w.damaged(id, "not a leaf page with that ID")
	}
	if p.overflow() == 0 {
		return nil
	}
	return w.claim(id, id+1, p.overflow())
}

// LazyChecker checks the leaves that Check has skipped, while the file is in use. A commit rewrites whole leaves,
// and would turn a damaged one into one that looks intact. So the caller must check each leaf before bbolt
// reads it. Until then the page cannot change, and CheckAll may read it at any time. Safe for concurrent use.
type LazyChecker struct {
	file     *os.File
	onDamage func()

	mu   sync.Mutex
	walk walk   // has claimed all branches, and the first page of each leaf; the file is not mapped
	buf  []byte // reused by read
	err  error  // damage, or the argument of Close
}

// NewLazyChecker finds the leaves of a bucket that Check has skipped. onDamage is called when the first of them
// fails its check. From then on, all checks return that error.
func NewLazyChecker(path, bucket string, onDamage func()) (*LazyChecker, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	u := &LazyChecker{file: f, onDamage: onDamage}
	err = walkFile(f, bucket, func(w *walk) error {
		u.walk = walk{image: image{Meta: w.Meta}, seen: w.seen, skipped: w.skipped}
		return nil
	})
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return u, nil
}

// Check checks the leaves that may have keys that begin with a number from first to last. It includes one
// more leaf on either side, because bbolt merges a leaf with a neighbor after deletions.
func (u *LazyChecker) Check(first, last int64) error {
	leaves := u.walk.skipped
	// Go back two leaves: one that may contain first although it begins before it, and its neighbor.
	from := sort.Search(len(leaves), func(i int) bool { return leaves[i].first >= first }) - 2
	to := sort.Search(len(leaves), func(i int) bool { return leaves[i].first > last }) + 1
	return u.checkLeaves(max(from, 0), min(to, len(leaves)))
}

// CheckAll checks all leaves, beginning with the highest keys, which are read most. It calls pause
// periodically, and stops if that returns an error.
func (u *LazyChecker) CheckAll(pause func() error) error {
	for to := len(u.walk.skipped); to > 0; to -= leafBatchSize {
		err := u.checkLeaves(max(to-leafBatchSize, 0), to)
		if err == nil {
			err = pause()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkLeaves checks the leaves [from, to).
func (u *LazyChecker) checkLeaves(from, to int) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	for i := from; i < to && u.err == nil; i++ {
		if l := &u.walk.skipped[i]; !l.checked {
			u.err = u.checkLeaf(i)
			l.checked = true
			if u.err != nil {
				u.onDamage()
			}
		}
	}
	return u.err
}

func (u *LazyChecker) checkLeaf(i int) error {
	leaves := u.walk.skipped
	r := ref{id: uint64(leaves[i].page), lo: binary.BigEndian.AppendUint64(nil, uint64(leaves[i].first))}
	if i+1 < len(leaves) {
		r.hi = binary.BigEndian.AppendUint64(nil, uint64(leaves[i+1].first)+1)
	}

	p, err := u.read(r.id, 1)
	if err == nil {
		err = u.walk.claimOverflow(r.id, p)
	}
	if err == nil && p.overflow() > 0 {
		p, err = u.read(r.id, 1+p.overflow())
	}
	if err != nil {
		return err
	}
	return u.walk.node(r, p, nil)
}

// read returns pages, which are valid until the next call. The caller holds mu.
func (u *LazyChecker) read(id, count uint64) (Page, error) {
	size := int(int64(count) * u.walk.PageSize)
	u.buf = slices.Grow(u.buf[:0], size)
	p := u.buf[:size]
	at := int64(id) * u.walk.PageSize
	if _, err := u.file.ReadAt(p, at); err != nil {
		return nil, damage{at, fmt.Sprintf("page %d cannot be read: %v", id, err)}
	}
	return p, nil
}

// Close closes the file. Later checks return reason, unless damage was found before.
func (u *LazyChecker) Close(reason error) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.err == nil {
		u.err = reason
	}
	return u.file.Close()
}
