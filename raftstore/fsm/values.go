package fsm

import (
	"bytes"
	"encoding/binary"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/base/feature"
	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/internal/storage/pruned"
	"github.com/conclave-kv/conclave/kv"
)

// packedLevel is the lowest feature level at which a state file may have compressed values. The file is
// sent to other members, and programs that do not know the level cannot read such values.
const packedLevel = feature.CompressedValues

// setImportLevel sets the feature level of a new cluster, if its file has compressed values or checksums.
// Versions that cannot read those must refuse it from the beginning. It stays below ChecksumLevel, so
// that the entry which raises it gives the cluster its incarnation ID. before is the level of the
// cluster that the file came from. A cluster that began at packedLevel would look like one whose
// upgrade is not finished, and keep that level.
func setImportLevel(tx *bbolt.Tx, packed bool, before uint32) error {
	switch {
	case digest.Enabled(tx), packed && before >= IncarnationLevel:
		return writeLevel(tx, IncarnationLevel)
	case packed:
		return writeLevel(tx, packedLevel)
	}
	return nil
}

// compresses reports whether new values of a file are compressed.
func (f *stateFile) compresses(tx *bbolt.Tx) bool {
	level := tx.Bucket(bucketConclave).Get(keyLevel)
	return f.compress && len(level) == 4 && binary.BigEndian.Uint32(level) >= packedLevel
}

// compressor returns the Compressor for a commit, or nil. The caller holds commitMu.
func (f *stateFile) compressor(tx *bbolt.Tx) (*kv.Compressor, error) {
	if !f.compresses(tx) {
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
