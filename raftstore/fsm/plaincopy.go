package fsm

import (
	"bytes"
	"fmt"
	"io"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/internal/storage/pruned"
	"github.com/conclave-kv/conclave/kv"
)

// A plainCopy rewrites a state file, page by page, in a recordForm: clients expect a snapshot
// without checksums and compression. It needs no disk space, and keeps a few pages in
// memory. It scans the file twice: first to measure the copy, then to write it.
type plainCopy struct {
	from *Backup
	tree *boltfile.Writer
	scan *fileScan
	done bool // the second scan has ended
}

// begin starts a scan.
func (c *plainCopy) begin(tx *bbolt.Tx, form recordForm) {
	c.scan = &fileScan{tx: tx, form: form, onRecord: c.record}
	c.scan.onBucketEnd = func(name []byte) { c.tree.EndBucket(name, c.scan.tx.Bucket(name).Sequence()) }
}

func (c *plainCopy) record(bucket, k, v []byte) (err error) {
	length := len(v)
	if c.scan.form == formLength && bytes.Equal(bucket, kv.BucketKey) {
		length, err = kv.PlainLength(v)
	}
	c.tree.Record(k, v, length)
	return err
}

// Read reads the next bytes of the file that is written. The caller knows its end. The last page is
// the root bucket, which is only written after the whole scan has passed.
func (c *plainCopy) Read(p []byte) (n int, err error) {
	for c.tree.Out.Len() == 0 {
		if c.done {
			return 0, io.ErrUnexpectedEOF // it is shorter than it was measured
		}
		more, err := c.from.step(c.scan)
		if err == nil {
			err = c.scan.unreadableErr()
		}
		if err != nil {
			c.from.abortErr = fmt.Errorf("read state file: %w", err)
			return 0, c.from.abortErr
		}
		if c.done = !more; c.done {
			c.tree.Finish()
		}
	}
	return c.tree.Out.Read(p)
}

// MakePlain turns a copy of a file with checksums or compressed values into one that etcd can read. It
// must come before Size and Read. It reads the whole file, calls throttle periodically, and stops if that
// returns an error. It fails if a value is damaged, missing or lost, and names the keys. Errors:
// ErrBackupEnded, kv.ErrCorrupt, kv.ErrLost.
func (b *Backup) MakePlain(throttle func() error) error {
	return b.rewrite(formLength, formPlain, throttle)
}

// MakeNative is MakePlain, except that compressed values stay as they are. Only conclave can read those.
func (b *Backup) MakeNative(throttle func() error) error {
	return b.rewrite(formNative, formNative, throttle)
}

// omitsBucket reports whether a file without checksums has a bucket that a copy in a form leaves out.
func omitsBucket(tx *bbolt.Tx, form recordForm) bool {
	decompresses := form == formPlain && tx.Bucket(kv.BucketDictionaries) != nil
	return decompresses || tx.Bucket(pruned.Bucket) != nil
}

// rewrite runs the first scan in the form measured, and prepares the second one, which Read drives, in the form
// written. It does nothing if the file can be sent as it is.
func (b *Backup) rewrite(measured, written recordForm, throttle func() error) error {
	var c *plainCopy
	err := b.withTx(func(tx *bbolt.Tx) error {
		if b.checksummed || omitsBucket(tx, written) {
			c = &plainCopy{from: b, tree: boltfile.NewWriter(len(b.metaPages) / boltfile.FirstPage)}
			c.begin(tx, measured)
		}
		return nil
	})
	if c == nil {
		return err
	}

	if err = b.scan(c.scan, throttle); err == nil {
		err = c.scan.unreadableErr()
	}
	if err != nil {
		return fmt.Errorf("cannot take a snapshot: %w", err)
	}

	return b.withTx(func(tx *bbolt.Tx) error {
		c.tree.Finish()
		b.plain = c
		b.length = c.tree.Rewind(uint64(tx.ID()))
		c.begin(tx, written)
		return nil
	})
}
