package fsm

import (
	"bytes"
	"errors"
	"hash/crc32"
	"os"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/kv"
)

// maxHashAttempts limits the attempts of Hash. Each one reads a Backup, which may be aborted (ErrBackupEnded).
const maxHashAttempts = 3

// Hash returns etcd's checksum of the whole state file, as of the last Commit: CRC-32C over the
// names and records of all buckets. It omits the records of the file's log position, so that members
// with the same state have the same hash. Safe for concurrent use. Errors: ErrBackupEnded, kv.ErrClosed.
func (m *Machine) Hash() (sum uint32, err error) {
	for range maxHashAttempts {
		if sum, err = m.hashOnce(); !errors.Is(err, ErrBackupEnded) {
			break
		}
	}
	return sum, err
}

// hashOnce opens a Backup and hashes it. A record whose value the whole cluster has lost is hashed without
// the value, so all members still agree. A value that is damaged or missing only here is an error.
func (m *Machine) hashOnce() (uint32, error) {
	b, err := m.Backup()
	if err != nil {
		return 0, err
	}

	h := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	s := &fileScan{onBucketStart: func(bucket []byte) { h.Write(bucket) }}
	s.onRecord = func(bucket, k, v []byte) error {
		if bytes.Equal(bucket, bucketMembersRemoved) {
			v = removedValue // normalize: the stored value depends on the version that wrote it
		}
		if !excludedFromHash(bucket, k) {
			h.Write(k)
			h.Write(v)
		}
		return nil
	}

	unthrottled := func() error { return nil }
	if err = b.scan(s, unthrottled); err == nil {
		err = s.unreadable.ofKind(kv.DamagedValue, kv.MissingValue).err()
	}
	return h.Sum32(), errors.Join(err, b.Close())
}

// excludedFromHash reports whether a record only describes the file's log position or storage version.
// Among etcd's records, these are the ones that etcd excludes from its hash.
func excludedFromHash(bucket, key []byte) bool {
	switch {
	case bytes.Equal(bucket, bucketMeta):
		return bytes.Equal(key, keyConsistentIndex) || bytes.Equal(key, keyTerm) || bytes.Equal(key, keyStorageVersion)
	case bytes.Equal(bucket, bucketConclave):
		return bytes.Equal(key, keyPositionSum)
	}
	return false
}

// withTx runs fn in the backup's read transaction, and turns a panic on a damaged page into an error.
// The backup cannot be aborted or closed during the call, so fn must return quickly.
func (b *Backup) withTx(fn func(*bbolt.Tx) error) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.abortErr != nil:
		return b.abortErr
	case b.tx == nil:
		return os.ErrClosed
	}
	return boltfile.Guard(func() error { return fn(b.tx) })
}
