package fsm

import (
	"bytes"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/internal/storage/pruned"
	"github.com/conclave-kv/conclave/kv"
)

// compressor returns the Compressor for a commit, or nil. The caller holds commitMu.
func (f *stateFile) compressor(tx *bbolt.Tx) (*kv.Compressor, error) {
	if !f.compress {
		return nil, nil
	}
	if f.values == nil {
		f.values = kv.NewCompressor()
	}
	// A defragmentation copies compressed values, and began with the present dictionaries.
	return f.values, f.values.Begin(tx, f.defragging == nil)
}

// isStateBucket reports whether a bucket is a part of the state. The others only serve this file.
func isStateBucket(bucket []byte) bool {
	return !bytes.Equal(bucket, kv.BucketDictionaries) && !bytes.Equal(bucket, pruned.Bucket) && !digest.Owns(bucket)
}

// copyDictionaries copies the dictionaries to the new file of a defragmentation, if it gets compressed
// values. The old file gets no others meanwhile. So a compressed value can be copied as it is.
func (d *Defrag) copyDictionaries(to *bbolt.Tx, old *bbolt.Bucket) error {
	if d.compressor == nil {
		return nil
	}
	if err := digest.VerifyBucket(old.Tx(), kv.BucketDictionaries); err != nil {
		return err
	}
	b, err := digest.Create(to, kv.BucketDictionaries)
	if err != nil {
		return err
	}
	if err := b.SetSequence(old.Sequence()); err != nil {
		return err
	}
	return old.ForEach(func(k, v []byte) error { return digest.Put(to, kv.BucketDictionaries, k, v) })
}
