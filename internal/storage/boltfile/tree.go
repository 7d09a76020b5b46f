package boltfile

import (
	"bytes"
	"fmt"

	"go.etcd.io/bbolt"
)

// maxDepth is more than the depth of any bucket's tree.
const maxDepth = 32

// An image is a mapped file. Its methods check single pages.
type image struct {
	Meta
	data []byte
}

// imageOf returns the file of a transaction. Of its Meta, only PageSize and Pages are set.
func imageOf(tx *bbolt.Tx) *image {
	size := int64(tx.DB().Info().PageSize)
	return &image{Meta{PageSize: size, Pages: uint64(tx.Size() / size)}, mapping(tx.DB(), tx.Size())}
}

// A ref is a reference to a page. The page's keys must be in [lo, hi); nil means no limit.
type ref struct {
	from, id uint64 // from is the page that has the reference
	lo, hi   []byte
	// height is the number of levels of branches from this page down, if the leaves below are skipped.
	// Otherwise it is 0.
	height int
}

func (f *image) damaged(id uint64, format string, args ...any) error {
	return damage{int64(id) * f.PageSize, fmt.Sprintf("page %d: ", id) + fmt.Sprintf(format, args...)}
}

func (f *image) has(id uint64) bool { return id >= FirstPage && id < f.Pages }

// at returns the file from a page on.
func (f *image) at(id uint64) Page { return f.data[int64(id)*f.PageSize:] }

// extent checks the header of a page, and returns the page with its overflow.
func (f *image) extent(r ref) (Page, error) {
	if !f.has(r.id) {
		return nil, f.damaged(r.from, "it references page %d, but the file has %d", r.id, f.Pages)
	}
	p := f.at(r.id)
	overflow := p.overflow()
	switch {
	case p.ID() != r.id:
		return nil, f.damaged(r.id, "its header has page ID %d", p.ID())
	case overflow >= f.Pages-r.id:
		return nil, f.damaged(r.id, "invalid overflow of %d pages", overflow)
	}
	return p[:int64(overflow+1)*f.PageSize], nil
}

// node checks a branch or a leaf. It calls nested for each bucket in a leaf that is not inline. If nested is
// nil, the leaf must not contain buckets.
func (f *image) node(r ref, p Page, nested func(name []byte, root ref)) error {
	count := p.Count()
	branch := p.Type() == Branch
	if !branch && p.Type() != Leaf {
		return f.damaged(r.id, "type %#x is neither branch nor leaf", p.Type())
	}
	mayBeEmpty := !branch && r.lo == nil // the only leaf of a bucket
	if count > p.MaxCount() || (count == 0 && !mayBeEmpty) {
		return f.damaged(r.id, "invalid count of %d elements", count)
	}

	var prev []byte
	end := uint64(ElementAt(count))
	for i := range count {
		e := p.Element(i, branch)
		key, value := p.Record(e)
		if key == nil || e.Start() != end {
			return f.damaged(r.id, "element %d is out of bounds", i)
		}
		if err := f.inOrder(r, prev, key); err != nil {
			return err
		}
		prev = key
		end = e.End()

		if e.Flags == 0 {
			continue
		}
		if e.Flags != FlagBucket || nested == nil {
			return f.damaged(r.id, "element %d has invalid type %#x", i, e.Flags)
		}
		if err := f.bucket(r.id, key, value, nested); err != nil {
			return err
		}
	}
	return nil
}

// inOrder checks that key is in the range of r, and follows prev, which is nil for the first key of a page.
// That key must equal the one in the parent branch: bbolt uses it to find the parent's element when it
// rewrites the page, and would otherwise keep a reference to the freed page.
func (f *image) inOrder(r ref, prev, key []byte) error {
	tooLow := prev != nil && bytes.Compare(prev, key) >= 0
	if prev == nil {
		order := bytes.Compare(key, r.lo)
		inBranch := r.from != 0 && r.lo != nil
		if inBranch && order > 0 {
			return f.damaged(r.from, "its key %x differs from the first key of page %d", r.lo, r.id)
		}
		tooLow = order < 0
	}
	tooHigh := r.hi != nil && bytes.Compare(key, r.hi) >= 0
	if tooLow || tooHigh {
		return f.damaged(r.id, "its key %x is out of order", key)
	}
	return nil
}

// bucket checks a bucket's value in the leaf id.
func (f *image) bucket(id uint64, name, value []byte, nested func(name []byte, root ref)) error {
	if len(value) < BucketHeaderSize {
		return f.damaged(id, "bucket %q has no header", name)
	}
	if root := BucketRoot(value); root != 0 {
		nested(name, ref{from: id, id: root})
		return nil
	}
	p := Page(value[BucketHeaderSize:])
	if len(p) < HeaderSize || !p.isLeaf(0) || p.overflow() != 0 {
		return f.damaged(id, "bucket %q has no page", name)
	}
	return f.node(ref{id: id}, p, nil)
}

func (p Page) isLeaf(id uint64) bool { return p.ID() == id && p.Type() == Leaf }

// children returns the references in a checked page, in order. A leaf has none.
func (r ref) children(p Page) []ref {
	if p.Type() != Branch {
		return nil
	}
	refs := make([]ref, p.Count())
	hi := r.hi
	for i := len(refs) - 1; i >= 0; i-- {
		key, _ := p.Record(p.Element(i, true))
		refs[i] = ref{from: r.id, id: p.Child(i), lo: key, hi: hi, height: max(r.height-1, 0)}
		hi = key
	}
	return refs
}

// height returns how many levels of branches a bucket has, or 0 if it does not reach a leaf. All leaves of
// a bucket have the same depth.
func (f *image) height(root uint64) int {
	for id, n := root, 0; f.has(id) && n < maxDepth; n++ {
		switch p := f.at(id); p.Type() {
		case Leaf:
			return n
		case Branch:
			id = p.Child(0)
		default:
			return 0
		}
	}
	return 0
}
