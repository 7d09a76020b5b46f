package fsm

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/kv"
)

// A plainCopy turns a state file with compressed values into one without, page by page, as clients of
// etcd expect a snapshot. It needs no room on the disk, and keeps a few pages in memory.
type plainCopy struct {
	tree    treeWriter
	records plainReader
	txn     uint64

	names [][]byte // of the buckets that are left
	after []byte   // last key of the first of them that was copied; nil: none
	roots []byte   // 16 bytes for each copied bucket: its head
	all   [][]byte // names of all buckets
	root  uint64   // 0 before the end
	read  int      // bytes of tree.out that were read
}

// plainStep and plainBytes bound one step. Between steps the copy can end, which a commit may wait
// for.
const (
	plainStep  = 1000 // records
	plainBytes = 1 << 20
)

// newPlainCopy returns a plainCopy that only measures.
func newPlainCopy(tx *bbolt.Tx) *plainCopy {
	c := &plainCopy{txn: uint64(tx.ID()), records: plainReader{tx: tx}}
	c.tree = treeWriter{pageSize: tx.DB().Info().PageSize, dry: true}
	_ = tx.ForEach(func(name []byte, _ *bbolt.Bucket) error { // fn returns no error
		if isState(name) {
			c.all = append(c.all, bytes.Clone(name))
		}
		return nil
	})
	c.begin()
	return c
}

func (c *plainCopy) begin() {
	c.tree.next, c.names, c.after, c.roots, c.root = firstPage, c.all, nil, nil, 0
}

// write begins to write the file that was measured. It returns the size in bytes.
func (c *plainCopy) write() (size int64) {
	pages := c.tree.next
	c.tree.dry = false
	c.tree.out = c.tree.metaPages(c.root, pages, c.txn)
	c.begin()
	return int64(pages) * int64(c.tree.pageSize)
}

// step copies the next records, and reports whether there are more.
func (c *plainCopy) step() (more bool, err error) {
	if len(c.names) == 0 {
		c.finish()
		return false, nil
	}
	name := c.names[0]
	b := c.records.tx.Bucket(name)
	cursor := b.Cursor()
	n, size := 0, 0
	for k, v := seekAfter(cursor, c.after); k != nil; k, v = cursor.Next() {
		if n == plainStep || size >= plainBytes {
			return true, nil
		}
		length, err := c.record(name, k, v)
		if err != nil {
			return false, err
		}
		n, size = n+1, size+length
		c.after = append(c.after[:0], k...)
	}
	c.roots = binary.NativeEndian.AppendUint64(c.roots, c.tree.finish())
	c.roots = binary.NativeEndian.AppendUint64(c.roots, b.Sequence())
	c.names, c.after = c.names[1:], nil
	return true, nil
}

// Read reads the next bytes of the file that is written. The caller knows its end.
func (c *plainCopy) Read(p []byte) (n int, err error) {
	for c.read == len(c.tree.out) {
		c.tree.out, c.read = c.tree.out[:0], 0
		if c.root != 0 {
			return 0, io.ErrUnexpectedEOF // it is shorter than it was measured
		}
		if err := guarded(func() error { _, err := c.step(); return err }); err != nil {
			return 0, fmt.Errorf("read state file: %w", err)
		}
	}
	n = copy(p, c.tree.out[c.read:])
	c.read += n
	return n, nil
}

// record copies a record, and returns its length.
func (c *plainCopy) record(bucket, k, v []byte) (length int, err error) {
	if v == nil {
		return 0, fmt.Errorf("bucket %s has a bucket %x in it, which no state file has", bucket, k)
	}
	switch {
	case !c.tree.dry:
		v, err = c.records.record(bucket, v)
		length = len(v)
	case bytes.Equal(bucket, kv.BucketKey):
		c.records.ahead.Reach(v)
		length, err = kv.PlainLength(v)
	default:
		length = len(v)
	}
	if err == nil {
		c.tree.record(k, v, length, false)
	}
	return len(k) + length, err
}

// finish writes the root bucket, which lists the others.
func (c *plainCopy) finish() {
	for i, name := range c.all {
		c.tree.record(name, c.roots[i*bucketHead:(i+1)*bucketHead], bucketHead, true)
	}
	c.root = c.tree.finish()
}

// MakePlain turns a copy of a file with compressed values into one that etcd can read. It must come
// before Size and Read. It reads the keys of the whole file, and calls rest from time to time; an error
// of rest ends it. Errors: ErrBackupEnded, kv.ErrCorrupt.
func (b *Backup) MakePlain(rest func() error) error {
	var c *plainCopy
	err := b.with(func(tx *bbolt.Tx) error {
		if tx.Bucket(kv.BucketDictionaries) != nil {
			c = newPlainCopy(tx)
		}
		return nil
	})
	for more := c != nil; more && err == nil; {
		err = b.with(func(*bbolt.Tx) error {
			return guarded(func() (err error) {
				more, err = c.step()
				return err
			})
		})
		if err == nil {
			err = rest()
		}
	}
	if err != nil || c == nil {
		return err
	}
	return b.with(func(*bbolt.Tx) error {
		b.plain, b.length = c, c.write()
		return nil
	})
}
