package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"sort"
	"unsafe"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/kv"
)

// A page may be damaged at any time after the start. bbolt trusts the sizes in a page that it
// rewrites: it would allocate gigabytes, free pages that are in use, or follow a cycle until the
// stack overflows. So a write transaction checks each page before bbolt reads it.

// update runs fn in a write transaction of the file in use, and commits it. fn calls
// touched.revisions before it changes the key bucket. The caller holds commits. Error: ErrCorrupt.
func (f *stateFile) update(fn func(*bbolt.Tx, *touched) error) error {
	db := f.db.Load()
	err := guarded(func() error { return f.checkMeta(db) })
	if err == nil {
		err = updateGuarded(db, func(tx *bbolt.Tx) error {
			t, err := newTouched(tx)
			if err != nil {
				return err
			}
			defer digest.Protect(tx, t.record)()
			txn := uint64(tx.ID())
			tx.OnCommit(func() { f.txn = txn })
			return fn(tx, t)
		})
	}
	return f.classify(err)
}

// classify turns an error that reports damage of the file into ErrCorrupt.
func (f *stateFile) classify(err error) error {
	if !errors.Is(err, ErrCorrupt) && (errors.As(err, new(damage)) || errors.Is(err, digest.ErrMismatch) || errors.Is(err, kv.ErrCorrupt)) {
		return corrupt(f.path, err)
	}
	return err
}

// updateGuarded is bbolt's Update for a transaction that may read damaged pages. After a panic,
// Update would search the whole file for free pages on another goroutine, and crash the process.
func updateGuarded(db *bbolt.DB, fn func(*bbolt.Tx) error) error {
	tx, err := beginGuarded(db, true)
	if err != nil {
		return err
	}
	err = guarded(func() error {
		if err := fn(tx); err != nil {
			return err
		}
		return tx.Commit()
	})
	if err != nil {
		_ = guarded(tx.Rollback) // a failed Commit may have closed it already
	}
	return err
}

// mapping returns the first bytes of bbolt's mapping of a file. It is valid until the next commit.
func mapping(db *bbolt.DB, size int64) []byte {
	address := db.Info().Data
	return unsafe.Slice(*(**byte)(unsafe.Pointer(&address)), size)
}

// checkMeta checks that the meta page of the last commit is intact. Otherwise bbolt would silently
// continue from the commit before, whose digests all match.
func (f *stateFile) checkMeta(db *bbolt.DB) error {
	size := int64(db.Info().PageSize)
	data := mapping(db, 2*size)
	for _, page := range [][]byte{data[:size], data[size:]} {
		if m, ok := parseMeta(page); ok && m.txn >= f.txn {
			return nil
		}
	}
	return damage{int64(f.txn%2) * size, fmt.Sprintf("the meta page of transaction %d is invalid", f.txn)}
}

// touched checks the pages that one write transaction reads, each of them once.
type touched struct {
	tx    *bbolt.Tx
	walk  walk
	pages map[uint64][]step // checked pages, with the children of branches
}

// maxDepth is more than the depth of any bucket's tree.
const maxDepth = 32

// newTouched checks the list of buckets, which includes the content of small buckets.
func newTouched(tx *bbolt.Tx) (*touched, error) {
	t := &touched{tx: tx, walk: walkOf(tx), pages: make(map[uint64][]step)}
	return t, t.descend(step{id: uint64(tx.Cursor().Bucket().Root())}, nil, nil, false, 0)
}

// walkOf returns a walk for single pages of a transaction.
func walkOf(tx *bbolt.Tx) walk {
	size := int64(tx.DB().Info().PageSize)
	return walk{meta: meta{pageSize: size, pages: uint64(tx.Size() / size)}, data: mapping(tx.DB(), tx.Size())}
}

// record checks the pages for a write of one record.
func (t *touched) record(bucket, key []byte, removes bool) error {
	return t.keys(bucket, key, key, removes)
}

// revisions checks the pages for writes to the revisions from first to last of the key bucket.
func (t *touched) revisions(first, last int64) error {
	var lo, hi [revisionBytes]byte
	binary.BigEndian.PutUint64(lo[:], uint64(first))
	binary.BigEndian.PutUint64(hi[:], uint64(last)+1)
	return t.keys(kv.BucketKey, lo[:], hi[:], true)
}

// sets checks the pages of the key bucket that change sets write.
func (t *touched) sets(sets []*changeSet) error {
	for _, set := range sets {
		if set.keys == nil {
			continue
		}
		if err := set.keys.EachSpan(t.revisions); err != nil {
			return err
		}
	}
	return nil
}

func (t *touched) keys(bucket, lo, hi []byte, neighbors bool) error {
	b := t.tx.Bucket(bucket)
	if b == nil || b.Root() == 0 {
		return nil
	}
	return t.descend(step{id: uint64(b.Root())}, lo, hi, neighbors, 0)
}

// descend checks the pages from s on that may have keys from lo to hi, or all pages if hi is nil.
// With neighbors it also checks the pages beside them, which bbolt merges after deletions.
func (t *touched) descend(s step, lo, hi []byte, neighbors bool, depth int) error {
	if depth == maxDepth {
		return t.walk.damaged(s.id, "it is part of a cycle")
	}
	kids, err := t.page(s)
	if err != nil || len(kids) == 0 {
		return err
	}
	holding := func(key []byte) int {
		return max(sort.Search(len(kids), func(i int) bool { return bytes.Compare(kids[i].lo, key) > 0 })-1, 0)
	}
	first, last := holding(lo), len(kids)-1
	if hi != nil {
		last = holding(hi)
	}
	for i := max(first-1, 0); i <= min(last+1, len(kids)-1) && err == nil; i++ {
		if i >= first && i <= last {
			err = t.descend(kids[i], lo, hi, neighbors, depth+1)
		} else if neighbors {
			_, err = t.page(kids[i])
		}
	}
	return err
}

// page checks a page, and returns its children in order if it is a branch.
func (t *touched) page(s step) (kids []step, err error) {
	if kids, checked := t.pages[s.id]; checked {
		return kids, nil
	}
	w := &t.walk
	if s.id < 2 || s.id >= w.pages {
		return nil, w.damaged(s.from, "it references page %d, but the file has %d", s.id, w.pages)
	}
	p := w.data[int64(s.id)*w.pageSize:]
	overflow := uint64(binary.NativeEndian.Uint32(p[12:]))
	if binary.NativeEndian.Uint64(p) != s.id || overflow >= w.pages-s.id {
		return nil, w.damaged(s.id, "its header is invalid")
	}
	p = p[:int64(overflow+1)*w.pageSize]
	w.next = w.next[:0]
	flags := binary.NativeEndian.Uint16(p[8:])
	switch flags {
	case flagBranch:
		err = w.branch(s, p)
		for i := len(w.next) - 1; i >= 0; i-- {
			kids = append(kids, w.next[i])
		}
	case flagLeaf:
		err = w.leaf(s, p, false)
	default:
		err = w.damaged(s.id, "type %#x is neither branch nor leaf", flags)
	}
	if err != nil {
		return nil, err
	}
	if overflow > contentEnd(p, flags)/uint64(w.pageSize) { // bbolt would free the pages behind it
		return nil, w.damaged(s.id, "invalid overflow of %d pages", overflow)
	}
	t.pages[s.id] = kids
	return kids, nil
}

// contentEnd returns the offset of the end of a checked page's last element.
func contentEnd(p []byte, flags uint16) uint64 {
	count := int(binary.NativeEndian.Uint16(p[10:]))
	if count == 0 {
		return pageHeader
	}
	at := pageHeader + (count-1)*elementSize
	field := func(i int) uint64 { return uint64(binary.NativeEndian.Uint32(p[at+4*i:])) }
	if flags == flagBranch {
		return uint64(at) + field(0) + field(1)
	}
	return uint64(at) + field(1) + field(2) + field(3)
}
