package fsm

import (
	"encoding/binary"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/kv"
)

// revisionBytes is the length of the revision that each key of the key bucket begins with.
const revisionBytes = 8

// unmapEvery is how many bytes are committed before the pages of the file in use are unmapped.
const unmapEvery = 16 << 20

// A spanCheck checks the pages for writes to the revisions from first to last of the key bucket.
type spanCheck = func(first, last int64) error

// update runs fn in a write transaction of the file in use, and commits it. Each page is checked before
// bbolt reads it: fn must call its spanCheck before it changes the key bucket, and package digest covers the
// other buckets. The caller holds commitMu. Error: ErrCorrupt.
func (f *stateFile) update(fn func(*bbolt.Tx, spanCheck) error) error {
	db := f.db.Load()
	// If the newest meta page is lost, bbolt falls back to the previous commit, whose digests all match. So check it here.
	if err := boltfile.CheckMeta(db, f.txn); err != nil {
		return f.classify(err)
	}

	return f.classify(boltfile.Update(db, func(tx *bbolt.Tx) error {
		c, err := boltfile.NewChecker(tx)
		if err != nil {
			return err
		}
		defer digest.Protect(tx, func(bucket, key []byte, removes bool) error { return c.Keys(bucket, key, key, removes) })()
		txn := uint64(tx.ID())
		tx.OnCommit(func() { f.txn = txn })

		return fn(tx, func(first, last int64) error {
			var lo, hi [revisionBytes]byte
			binary.BigEndian.PutUint64(lo[:], uint64(first))
			binary.BigEndian.PutUint64(hi[:], uint64(last)+1)
			return c.Keys(kv.BucketKey, lo[:], hi[:], true)
		})
	}))
}

// checkSpans calls check for all revisions that change sets write.
func checkSpans(sets []*changeSet, check spanCheck) error {
	for _, set := range sets {
		if set.keys == nil {
			continue
		}
		if err := set.keys.EachSpan(check); err != nil {
			return err
		}
	}
	return nil
}

// unmapAfter counts the bytes of a commit, and unmaps the pages after each unmapEvery. Commits and reads map
// pages that are rarely needed again, so the resident memory would grow to the size of the file. The caller
// holds commitMu.
func (f *stateFile) unmapAfter(bytes int64) {
	if f.written += bytes; f.written >= unmapEvery {
		f.written = 0
		f.unmap()
	}
}

// unmap unmaps the pages of the file. A failure only costs memory.
func (f *stateFile) unmap() { _ = f.view(boltfile.Unmap) }
