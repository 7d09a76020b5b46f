package fsm

import (
	"bytes"
	"encoding/binary"
	"sort"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/storage/readahead"
	"github.com/conclave-kv/conclave/kv"
)

// The file has the records in the order of their revisions, so each key of a range may be in another leaf.
// If those are not in the page cache, bbolt waits for the disk several times for each, one after the other.
// The branches are few and mostly cached. They tell where the leaves are, so the kernel can read all at once.

// aheadSample is how many records share one look into the page cache. Asking for a cached leaf takes as
// long as reading its record.
const aheadSample = 16

// ReadAhead implements kv.PagesAhead.
func (*pages) ReadAhead(tx *bbolt.Tx, n int, id func(i int) []byte) {
	keys := tx.Bucket(kv.BucketKey)
	if keys == nil {
		return
	}
	w, root := walkOf(tx), uint64(keys.Root())
	height, cached := w.height(root), true
	for i := n - 1; i >= 0 && cached; i -= aheadSample { // the previous page of a list has read the first one
		cached = readahead.Cached(w.leafOf(root, height, id(i)))
	}
	if cached {
		return
	}
	var last *byte
	for i := range n {
		if leaf := w.leafOf(root, height, id(i)); leaf != nil && &leaf[0] != last {
			readahead.Request(leaf)
			last = &leaf[0]
		}
	}
}

// leafOf returns the first page of the leaf for a key, without reading it. height is the number of levels of
// branches. It returns nil if a branch is damaged, and leaves it to the read to report that.
func (w *walk) leafOf(id uint64, height int, key []byte) []byte {
	for ; id >= 2 && id < w.pages; height-- {
		p := w.data[int64(id)*w.pageSize:]
		if height == 0 {
			return p[:w.pageSize]
		}
		count := int(binary.NativeEndian.Uint16(p[10:]))
		if count == 0 || pageHeader+count*elementSize > len(p) {
			break
		}
		after := sort.Search(count, func(i int) bool {
			at := pageHeader + i*elementSize
			first, _ := cut(p, at, binary.NativeEndian.Uint32(p[at:]), binary.NativeEndian.Uint32(p[at+4:]))
			return bytes.Compare(first, key) > 0
		})
		id = binary.NativeEndian.Uint64(p[pageHeader+max(after-1, 0)*elementSize+8:])
	}
	return nil
}
