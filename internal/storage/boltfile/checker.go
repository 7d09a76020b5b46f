package boltfile

import (
	"bytes"
	"sort"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/storage/readahead"
)

// A Checker checks pages of an open transaction before bbolt reads them, each of them once. A page may be
// damaged at any time after Check. All calls must run within Guard.
type Checker struct {
	*image
	tx      *bbolt.Tx
	checked map[uint64][]ref // with the children of branches
}

// NewChecker checks the list of buckets, which includes the content of inline buckets.
func NewChecker(tx *bbolt.Tx) (*Checker, error) {
	c := &Checker{image: imageOf(tx), tx: tx, checked: make(map[uint64][]ref)}
	return c, c.descend(ref{id: uint64(tx.Cursor().Bucket().Root())}, nil, nil, false, 0)
}

// Bytes returns about how many bytes were checked.
func (c *Checker) Bytes() int { return len(c.checked) * int(c.PageSize) }

// Keys checks the pages of a bucket that may have keys from lo to hi, or all pages if both are nil. With
// neighbors it also checks the pages beside them, which bbolt merges after deletions.
func (c *Checker) Keys(bucket, lo, hi []byte, neighbors bool) error {
	b := c.tx.Bucket(bucket)
	if b == nil || b.Root() == 0 {
		return nil
	}
	return c.descend(ref{id: uint64(b.Root())}, lo, hi, neighbors, 0)
}

func (c *Checker) descend(r ref, lo, hi []byte, neighbors bool, depth int) error {
	if depth == maxDepth {
		return c.damaged(r.id, "it is part of a cycle")
	}
	children, err := c.page(r)
	if err != nil || len(children) == 0 {
		return err
	}

	childIndexOf := func(key []byte) int {
		return max(sort.Search(len(children), func(i int) bool { return bytes.Compare(children[i].lo, key) > 0 })-1, 0)
	}
	first, last := childIndexOf(lo), len(children)-1
	if hi != nil {
		last = childIndexOf(hi)
	}

	// Descend into the children from first to last. The one on either side of them is a neighbor.
	for i := max(first-1, 0); i <= min(last+1, len(children)-1) && err == nil; i++ {
		if i >= first && i <= last {
			err = c.descend(children[i], lo, hi, neighbors, depth+1)
		} else if neighbors {
			_, err = c.page(children[i])
		}
	}
	return err
}

// Scan checks about limit bytes of a bucket's pages, beginning with those for the key from. It returns the
// key at which to continue, or nil at the end. The Checker must be new.
func (c *Checker) Scan(bucket, from []byte, limit int) (next []byte, read int, err error) {
	b := c.tx.Bucket(bucket)
	if b == nil || b.Root() == 0 {
		return nil, 0, nil
	}

	var ahead readahead.Window
	for stack := []ref{{id: uint64(b.Root())}}; len(stack) > 0; {
		r := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		// Stop only at a key after from, so that each call makes progress.
		if read >= limit && bytes.Compare(r.lo, from) > 0 {
			return bytes.Clone(r.lo), read, nil
		}
		if _, seen := c.checked[r.id]; seen {
			return nil, read, c.reachedTwice(r.from, r.id)
		}

		if c.has(r.id) {
			ahead.Reach(c.at(r.id)[:c.PageSize])
		}
		children, err := c.page(r)
		if err != nil {
			return nil, read, err
		}
		read += int(c.at(r.id).overflow()+1) * int(c.PageSize)

		// Push the children in reverse, to visit them in key order. Skip those that end at or before from.
		for i := len(children) - 1; i >= 0 && (children[i].hi == nil || bytes.Compare(children[i].hi, from) > 0); i-- {
			stack = append(stack, children[i])
		}
	}
	return nil, read, nil
}

// page checks a page, and returns its children.
func (c *Checker) page(r ref) ([]ref, error) {
	if children, ok := c.checked[r.id]; ok {
		return children, nil
	}

	p, err := c.extent(r)
	if err == nil {
		err = c.node(r, p, func([]byte, ref) {})
	}
	if err != nil {
		return nil, err
	}
	if p.overflow() > p.contentEnd()/uint64(c.PageSize) { // bbolt would free the pages after it
		return nil, c.damaged(r.id, "invalid overflow of %d pages", p.overflow())
	}

	children := r.children(p)
	c.checked[r.id] = children
	return children, nil
}

// contentEnd returns the number of bytes that a checked page uses.
func (p Page) contentEnd() uint64 {
	if p.Count() == 0 {
		return HeaderSize
	}
	return p.Element(p.Count()-1, p.Type() == Branch).End()
}
