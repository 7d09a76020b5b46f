package fsm

import (
	"errors"
	"os"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/kv"
)

// A start with a saved index needs few records of a large file. So its check of the pages skips the leaves
// of the key bucket. Each of them is checked before its first use, or by CheckPages.

// lazyCheckMinBytes is the smallest size in bytes of a file whose leaves are skipped. A smaller one is read in a
// fraction of a second.
const lazyCheckMinBytes = 512 << 20

// skipsLeaves reports whether the file is large and has a saved index.
func (f *stateFile) skipsLeaves() bool {
	info, err := os.Stat(f.path)
	_, indexErr := os.Stat(f.path + indexSuffix)
	return err == nil && indexErr == nil && info.Size() >= lazyCheckMinBytes
}

// removeIndex is called when a damaged page is found. The next start then reads all leaves, and fails.
func removeIndex(path string) { _ = os.Remove(path + indexSuffix) }

// unreadLeaves are the leaves that the start has skipped in one file.
type unreadLeaves struct {
	*boltfile.LazyChecker
	db   *bbolt.DB
	path string
}

// CheckPages checks the pages that were skipped at startup. It calls throttle periodically, and stops if that
// returns an error. Errors: ErrCorrupt, kv.ErrClosed, that of throttle.
func (m *Machine) CheckPages(throttle func() error) error {
	return m.read(func(f *stateFile) error { return f.index.checkAll(throttle) })
}

// pages implements kv.Pages for a stateFile.
type pages stateFile

func (p *pages) Check(first, last int64) error {
	u := p.index.unread.Load()
	if u == nil {
		return nil
	}
	return p.report(u.Check(first, last))
}

func (p *pages) Guard(read func() error) error { return p.report(boltfile.Guard(read)) }

func (*pages) ReadAhead(tx *bbolt.Tx, n int, id func(i int) []byte) {
	if keys := tx.Bucket(kv.BucketKey); keys != nil {
		boltfile.ReadAhead(keys, n, id)
	}
}

// report turns damage that a read has found into ErrCorrupt, which CheckPages returns from then on.
func (p *pages) report(err error) error {
	if !boltfile.IsDamage(err) || errors.Is(err, ErrCorrupt) {
		return err
	}
	err = corrupt(p.path, err)
	removeIndex(p.path)
	p.index.damage.CompareAndSwap(nil, &err)
	return err
}
