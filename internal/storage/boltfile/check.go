package boltfile

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/conclave-kv/conclave/internal/base/durable"
)

// CheckOptions configure Check.
type CheckOptions struct {
	// Write makes Check store a free list in the file, which is about to be opened for writing.
	Write bool
	// Skip names a bucket whose leaves are left to LazyChecker. Each of its keys must begin with a big-endian
	// int64. Empty means none.
	Skip string
}

// Check checks that every reachable page of a file has the right type, is within the file, is reached only
// once, and has its keys in order. A missing or empty file passes. listed reports whether the file has a
// free list afterwards. Errors: ErrInUse, damage.
func Check(path string, o CheckOptions) (listed bool, err error) {
	flag := os.O_RDONLY
	lock := syscall.LOCK_SH
	if o.Write {
		flag = os.O_RDWR
		lock = syscall.LOCK_EX
	}

	f, err := os.OpenFile(path, flag, 0)
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("open state file: %w", err)
	}
	defer durable.CloseLocked(f) //nolint:errcheck // the free list is only a cache

	// bbolt locks a file that it has open.
	if err := syscall.Flock(int(f.Fd()), lock|syscall.LOCK_NB); err != nil {
		return false, fmt.Errorf("%w: %s: %w", ErrInUse, path, err)
	}

	err = walkFile(f, o.Skip, func(w *walk) (err error) {
		if err = w.measureLeaves(); err == nil {
			err = w.checkFreelist()
		}
		if listed = w.Freelist != NoFreelist; err == nil && o.Write && !listed {
			listed, err = w.storeFreelist(f)
		}
		return err
	})

	findsFreePages := o.Write && !listed // for which bbolt reads all leaves
	if err == nil && o.Skip != "" && findsFreePages {
		err = walkFile(f, "", func(*walk) error { return nil })
	}
	return listed, err
}

// A walk visits all reachable pages.
type walk struct {
	image
	seen     PageSet
	next     []ref
	resident RSSLimiter

	skip    string       // see CheckOptions
	skipped []unreadLeaf // in order of key
}

// walkFile maps a file, checks its trees, and then calls done. It does nothing with an empty file, which
// bbolt has created and not yet written.
func walkFile(f *os.File, skip string, done func(*walk) error) error {
	info, err := f.Stat()
	if err != nil || info.Size() == 0 {
		return err
	}
	m, err := NewestMeta(f)
	if err != nil {
		return err
	}
	// Even a new bbolt file has four pages: two meta pages, a free list and the root.
	if m.Pages < 4 || m.Pages > uint64(info.Size()/m.PageSize) {
		return damage{info.Size(), fmt.Sprintf("the file is truncated: expected %d pages of %d bytes", m.Pages, m.PageSize)}
	}

	data, err := Map(f, int64(m.Pages)*m.PageSize)
	if err != nil {
		return err
	}
	defer func() { _ = syscall.Munmap(data) }() // it was only read
	if skip == "" {
		advise(data, unix.MADV_WILLNEED) // faster on disks than the order of the trees
	} else {
		advise(data, unix.MADV_RANDOM)
	}

	w := &walk{image: image{m, data}, seen: NewPageSet(m.Pages), next: []ref{{id: m.Root}}, skip: skip}
	w.resident.Unmap = func() { advise(data, unix.MADV_DONTNEED) }
	return Guard(func() error {
		for len(w.next) > 0 {
			if err := w.step(); err != nil {
				return err
			}
		}
		return done(w)
	})
}

// step checks the next page.
func (w *walk) step() error {
	r := w.next[len(w.next)-1]
	w.next = w.next[:len(w.next)-1]
	p, err := w.reach(r)
	if err == nil {
		err = w.node(r, p, w.visitBucket)
	}
	if err != nil {
		return err
	}

	children := r.children(p)
	if r.height == 1 {
		return w.skipLeaves(children)
	}
	if r.height > 1 {
		for _, child := range children {
			w.prefetch(child.id, w.PageSize)
		}
	}

	slices.Reverse(children) // the first child is next, because the kernel only reads ahead forwards
	w.next = append(w.next, children...)
	return nil
}

func (w *walk) visitBucket(name []byte, root ref) {
	if string(name) == w.skip {
		root.height = w.height(root.id)
	}
	w.next = append(w.next, root)
}

// reach claims a page with its overflow, and returns both.
func (w *walk) reach(r ref) (Page, error) {
	p, err := w.extent(r)
	if err != nil {
		return nil, err
	}
	w.resident.Read(len(p))
	return p, w.claim(r.from, r.id, uint64(int64(len(p))/w.PageSize))
}

// claim marks pages as reached. It returns an error if one of them was reached before.
func (w *walk) claim(from, id, count uint64) error {
	if !w.has(id) || count > w.Pages-id {
		return w.damaged(from, "it references %d pages starting at %d, but the file has %d", count, id, w.Pages)
	}
	for i := id; i < id+count; i++ {
		if w.seen.Has(i) {
			return w.reachedTwice(from, i)
		}
		w.seen.Add(i)
	}
	return nil
}

func (f *image) reachedTwice(from, id uint64) error {
	return f.damaged(from, "it references page %d, which another page also references", id)
}
