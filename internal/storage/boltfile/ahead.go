package boltfile

import (
	"bytes"
	"os"
	"sort"

	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"

	"github.com/conclave-kv/conclave/internal/storage/readahead"
)

// aheadSample is how many keys share one query of the page cache. A query takes as long as reading a cached
// record.
const aheadSample = 16

// ReadAhead asks the kernel to read the leaves for n keys of a bucket at once. Otherwise bbolt waits for the
// disk for one leaf after the other. The branches locate the leaves; they are few, and mostly cached.
func ReadAhead(b *bbolt.Bucket, n int, key func(i int) []byte) {
	f := imageOf(b.Tx())
	root := uint64(b.Root())
	height := f.height(root)

	cached := true
	for i := n - 1; i >= 0 && cached; i -= aheadSample { // a paginated list has read the first key already
		cached = readahead.Cached(f.leafOf(root, height, key(i)))
	}
	if cached {
		return
	}

	var lastRequested *byte
	for i := range n {
		if leaf := f.leafOf(root, height, key(i)); leaf != nil && &leaf[0] != lastRequested {
			readahead.Request(leaf)
			lastRequested = &leaf[0]
		}
	}
}

// leafOf returns the first page of the leaf for a key, without reading it. height is the number of levels of
// branches. It returns nil if a branch is damaged, and leaves it to the read to report that.
func (f *image) leafOf(id uint64, height int, key []byte) Page {
	for ; f.has(id); height-- {
		p := f.at(id)
		if height == 0 {
			return p[:f.PageSize]
		}
		if p.Count() == 0 || p.Count() > p.MaxCount() {
			break
		}
		after := sort.Search(p.Count(), func(i int) bool {
			first, _ := p.Record(p.Element(i, true))
			return bytes.Compare(first, key) > 0
		})
		id = p.Child(max(after-1, 0))
	}
	return nil
}

// prefetch asks the kernel to read the first bytes of a page.
func (f *image) prefetch(id uint64, size int64) {
	if id < f.Pages && int64(id)*f.PageSize%int64(os.Getpagesize()) == 0 {
		advise(f.at(id)[:size], unix.MADV_WILLNEED)
	}
}
