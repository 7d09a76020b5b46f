package merge

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/kv"
)

// maxVersions bounds the versions of a file that are used.
const maxVersions = 6

const bucketMeta, keyIndex = "meta", "consistent_index"

// A file is a state file that may be damaged, or in use. The zero value is an empty one. Only one
// goroutine at a time may use it.
type file struct {
	info     fs.FileInfo
	data     []byte
	pageSize int

	blockPages  []blockPage      // in order of block
	keyPages    boltfile.PageSet // leaves with records of keys
	otherLeaves []uint64         // all other leaves, except for those that list buckets
	versions    []*version       // the newest first

	scratch *bbolt.Tx // has the intact dictionaries, and is never committed
	reader  *kv.RecordReader
	cached  []storedRecord // the records of the block that was read last
}

// A blockPage says that a page has records of a block of revisions.
type blockPage struct{ block, page uint64 }

// A version is what one transaction has left, or a part of it. Its pages may have been reused.
type version struct {
	buckets map[string][]byte // their headers
	index   uint64            // not verified
	live    boltfile.PageSet  // the leaves of its key bucket; nil until they are needed
}

func (f *file) pages() uint64            { return uint64((len(f.data) + f.pageSize - 1) / max(f.pageSize, 1)) }
func (f *file) newSet() boltfile.PageSet { return boltfile.NewPageSet(f.pages()) }

// open reads all pages of a file. A file that does not exist is empty.
func open(ctx context.Context, path string) (*file, error) {
	f := &file{pageSize: os.Getpagesize()}
	fd, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return f, nil
	}
	if err != nil {
		return nil, err
	}
	defer fd.Close()

	if f.info, err = fd.Stat(); err != nil || f.info.Size() == 0 {
		return f, err
	}
	if f.data, err = boltfile.Map(fd, f.info.Size()); err != nil {
		return nil, err
	}

	f.findPageSize()
	if err = f.openScratch(filepath.Dir(path)); err == nil {
		err = f.scan(ctx)
	}
	if err != nil {
		f.close()
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return f, nil
}

// close releases the file. Nothing was written, so errors do not matter.
func (f *file) close() {
	if f.scratch != nil {
		db := f.scratch.DB()
		_ = f.scratch.Rollback()
		_ = db.Close()
	}
	if f.data != nil {
		_ = syscall.Munmap(f.data)
	}
}

// findPageSize chooses the size at which most pages have their own number. Both meta pages may be gone.
func (f *file) findPageSize() {
	bestCount := 0
	for size := 1 << 10; size <= 1<<20; size *= 2 {
		matches := 0
		for page := 1; page < 256 && page*size+boltfile.HeaderSize <= len(f.data); page++ {
			guard(func() {
				if boltfile.Page(f.data[page*size:]).ID() == uint64(page) {
					matches++
				}
			})
		}
		if matches > bestCount {
			bestCount = matches
			f.pageSize = size
		}
	}
}

// openScratch prepares the reader of records, which takes its dictionaries from a transaction.
func (f *file) openScratch(dir string) error {
	tmp, err := os.CreateTemp(dir, ".salvage-*.tmp")
	if err != nil {
		return err
	}
	if err := os.Remove(tmp.Name()); err != nil {
		return errors.Join(err, tmp.Close())
	}

	db, err := bbolt.Open(tmp.Name(), 0o600, &bbolt.Options{OpenFile: func(string, int, os.FileMode) (*os.File, error) { return tmp, nil }})
	if err != nil {
		return err
	}
	if f.scratch, err = db.Begin(true); err != nil {
		return errors.Join(err, db.Close())
	}
	f.reader = kv.NewRecordReader(f.scratch, &kv.Decompressor{})
	_, err = digest.Create(f.scratch, kv.BucketDictionaries)
	return err
}

// addDictionary keeps a record if it is a dictionary that matches its checksum.
func (f *file) addDictionary(key, value []byte) {
	if len(key) != 4 || key[0]|key[1]|key[2] != 0 { // the key of a dictionary is a 32-bit number below 256
		return
	}
	b := f.scratch.Bucket(kv.BucketDictionaries)
	if b.Get(key) == nil && digest.Put(f.scratch, kv.BucketDictionaries, key, bytes.Clone(value)) == nil && new(kv.Decompressor).Check(f.scratch) != nil {
		_ = digest.Delete(f.scratch, kv.BucketDictionaries, key) // if it stays, no compressed value can be read
	}
}

// node parses a page that has its own number or a valid type.
func (f *file) node(page uint64) (n node) {
	if page >= f.pages() {
		return n
	}
	guard(func() {
		p := boltfile.Page(f.data[int(page)*f.pageSize:])
		if p.MaxCount() == 0 {
			return
		}
		validType := p.Type() == boltfile.Leaf || p.Type() == boltfile.Branch
		if validType || (p.ID() == page && page >= boltfile.FirstPage) {
			n = parse(p)
		}
	})
	return n
}

// scan classifies all pages, whether they are reachable or not.
func (f *file) scan(ctx context.Context) error {
	f.keyPages = f.newSet()
	bucketLists := f.newSet()
	var branches []uint64
	var roots []uint64

	for page := uint64(0); page < f.pages() && ctx.Err() == nil; page++ {
		n := f.node(page)
		guard(func() {
			switch {
			case n.count == 0:
			case n.branch:
				branches = append(branches, page)
			case n.isBucket(0) && n.isBucket(n.count-1) && n.records(func(_, _ []byte) {}) == 0: // a leaf that lists buckets
				bucketLists.Add(page)
				roots = append(roots, page)
			default:
				page += uint64(max(f.scanLeaf(page, n)-1, 0) / f.pageSize) // values must not pass for pages
			}
		})
	}

	slices.SortFunc(f.blockPages, func(a, b blockPage) int { return cmp.Or(cmp.Compare(a.block, b.block), cmp.Compare(a.page, b.page)) })

	// A branch above a list of buckets may be a root too.
	for _, page := range branches {
		guard(func() {
			if child := f.node(page).page.Child(0); child < f.pages() && bucketLists.Has(child) {
				roots = append(roots, page)
			}
		})
	}
	f.findVersions(roots)

	return ctx.Err()
}

// scanLeaf indexes a leaf, and returns how many of its bytes are intact records of keys.
func (f *file) scanLeaf(page uint64, n node) int {
	intact := n.records(func(id, _ []byte) {
		if p := (blockPage{blockOf(id), page}); len(f.blockPages) == 0 || f.blockPages[len(f.blockPages)-1] != p {
			f.blockPages = append(f.blockPages, p)
		}
		f.keyPages.Add(page)
	})
	if !f.keyPages.Has(page) {
		f.otherLeaves = append(f.otherLeaves, page)
		for i := range n.count {
			f.addDictionary(n.row(i, asStored))
		}
	}
	return intact
}

// findVersions reads the roots that the meta pages name, and then the other ones in order of position.
func (f *file) findVersions(roots []uint64) {
	var named []uint64
	guard(func() {
		a, _ := boltfile.ParseMeta(f.data) // a damaged one may still have the right root
		b, _ := boltfile.ParseMeta(f.data[f.pageSize:])
		if a.Txn < b.Txn {
			a, b = b, a
		}
		named = slices.Compact([]uint64{a.Root, b.Root})
	})

	for _, root := range named {
		if v := f.version(root); len(v.buckets) > 0 {
			f.versions = append(f.versions, v)
		}
	}

	// Of the other roots, keep the most complete ones, and among those the newest.
	first := len(f.versions)
	for _, root := range roots {
		if !slices.Contains(named, root) {
			f.versions = append(f.versions, f.version(root))
			slices.SortStableFunc(f.versions[first:], func(a, b *version) int {
				return cmp.Or(cmp.Compare(len(b.buckets), len(a.buckets)), cmp.Compare(b.index, a.index))
			})
			f.versions = f.versions[:min(len(f.versions), maxVersions)]
		}
	}
}

func (f *file) version(root uint64) *version {
	v := &version{buckets: map[string][]byte{}}
	for _, it := range rowsOf(f.leaves(binary.NativeEndian.AppendUint64(nil, root), func(n node) bool { return n.isBucket(0) || n.isBucket(n.count-1) })...) {
		v.buckets[string(it.Key)] = it.Value
	}
	if index := valueOf(f.rows(v, bucketMeta), keyIndex); len(index) == 8 {
		v.index = binary.BigEndian.Uint64(index)
	}
	return v
}

// walk calls fn for the leaves below the header of a bucket. It ignores the keys of branches.
func (f *file) walk(header []byte, fn func(page uint64, n node)) {
	if len(header) < 8 {
		return
	}

	seen := f.newSet()
	for stack := []uint64{boltfile.BucketRoot(header)}; len(stack) > 0; {
		page := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		if page >= f.pages() || page < boltfile.FirstPage || seen.Has(page) {
			continue
		}
		seen.Add(page)

		guard(func() {
			n := f.node(page)
			if !n.branch && n.count > 0 {
				fn(page, n)
			}
			for i := n.count - 1; n.branch && i >= 0; i-- {
				stack = append(stack, n.page.Child(i))
			}
		})
	}
}

// leaves returns the leaves of a bucket other than the key bucket. keep may be nil.
func (f *file) leaves(header []byte, keep func(node) bool) (all []node) {
	if len(header) > boltfile.BucketHeaderSize { // inline, whatever its root says
		n := parse(header[boltfile.BucketHeaderSize:])
		n.branch = false
		return []node{n}
	}
	f.walk(header, func(page uint64, n node) {
		if !f.keyPages.Has(page) && (keep == nil || keep(n)) {
			all = append(all, n)
		}
	})
	return all
}

// rows returns what seem to be the records of a bucket.
func (f *file) rows(v *version, bucket string) []item {
	return rowsOf(f.leaves(v.buckets[bucket], nil)...)
}

// blockOf returns the block of a verified ID.
func blockOf(id []byte) uint64 {
	row, _, err := kv.RecordDigest(id)
	if err != nil {
		return 0
	}
	return binary.BigEndian.Uint64(row[1:])
}
