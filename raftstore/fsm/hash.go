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

// hashTries bounds how often Hash tries, as its copy may end early.
const hashTries = 3

// Hash returns etcd's checksum of the whole state file, as of the last Commit: CRC-32C over the
// names and records of all buckets. It omits the records of the file's log position, so that members
// with the same state have the same hash. Safe for concurrent use. Errors: ErrBackupEnded, kv.ErrClosed.
func (m *Machine) Hash() (sum uint32, err error) {
	for range hashTries {
		if sum, err = m.hash(); !errors.Is(err, ErrBackupEnded) {
			break
		}
	}
	return sum, err
}

// hash hashes one copy. A lost record counts without its value, as it does on all members.
func (m *Machine) hash() (uint32, error) {
	b, err := m.Backup()
	if err != nil {
		return 0, err
	}

	h := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	s := &fileScan{begin: func(bucket []byte) { h.Write(bucket) }}
	s.record = func(bucket, k, v []byte) error {
		if bytes.Equal(bucket, bucketMembersRemoved) {
			v = removedValue // versions store different values for the same removal
		}
		if !tellsPosition(bucket, k) {
			h.Write(k)
			h.Write(v)
		}
		return nil
	}

	unthrottled := func() error { return nil }
	if err = b.scan(s, unthrottled); err == nil {
		err = s.unreadable.of(kv.DamagedValue, kv.MissingValue).err()
	}
	return h.Sum32(), errors.Join(err, b.Close())
}

// tellsPosition reports whether a record only describes the file's log position or storage version.
// Among etcd's records, these are the ones that etcd excludes from its hash.
func tellsPosition(bucket, key []byte) bool {
	switch {
	case bytes.Equal(bucket, bucketMeta):
		return bytes.Equal(key, keyConsistentIndex) || bytes.Equal(key, keyTerm) || bytes.Equal(key, keyStorageVersion)
	case bytes.Equal(bucket, bucketOwn):
		return bytes.Equal(key, keyPositionSum)
	}
	return false
}

// with runs fn guarded on the copy. The copy cannot end meanwhile, so fn must be short.
func (b *Backup) with(fn func(*bbolt.Tx) error) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.why != nil:
		return b.why
	case b.tx == nil:
		return os.ErrClosed
	}
	return boltfile.Guard(func() error { return fn(b.tx) })
}
