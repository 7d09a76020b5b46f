package fsm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/kv"
)

// SnapshotStatus describes a snapshot.
type SnapshotStatus struct {
	Hash     uint32 // CRC-32C over the names and records of all buckets
	Revision int64  // of the newest record
	Keys     int    // that exist at that revision
	Size     int64  // bytes of bbolt's pages
	Version  string // of the storage; empty before etcd 3.6
	// StoreRevision is the store's. It is above Revision if a compaction removed the newest
	// record, a deletion, and 1 if there never was one.
	StoreRevision int64
	// Incarnation is that of the cluster that the snapshot was taken from; see View.Incarnation.
	Incarnation string
	// Lost names the values that the snapshot lacks because the cluster had lost them. It is empty if there are none.
	Lost string
}

// InspectSnapshot checks a snapshot, and returns what etcdutl's `snapshot status` prints. It
// does not change the file, and ignores what follows bbolt's pages. Errors: ErrNotSnapshot,
// fs.ErrNotExist.
func InspectSnapshot(path string) (s SnapshotStatus, err error) {
	if err := checkSnapshot(path, false); err != nil {
		return s, err
	}
	err = guarded(func() error {
		db, err := bbolt.Open(path, 0, &bbolt.Options{ReadOnly: true, Timeout: 1, NoFreelistSync: true})
		if err != nil {
			return err
		}
		return errors.Join(db.View(s.load), db.Close())
	})
	if err != nil {
		return s, notSnapshot(path, err)
	}
	return s, nil
}

// isSnapshot refuses a bbolt file of another program.
func isSnapshot(tx *bbolt.Tx) error {
	for _, name := range imported {
		if tx.Bucket([]byte(name)) == nil {
			return damage{-1, fmt.Sprintf("bucket %q is missing; every etcd or conclave snapshot has it", name)}
		}
	}
	return nil
}

func (s *SnapshotStatus) load(tx *bbolt.Tx) error {
	if err := isSnapshot(tx); err != nil {
		return err
	}
	s.Size, s.Incarnation = tx.Size(), loadIncarnation(tx)
	s.Version = string(tx.Bucket(bucketMeta).Get(keyStorageVersion))
	h := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	living := make(map[string]struct{})
	scan := fileScan{tx: tx, begin: func(name []byte) { h.Write(name) }}
	scan.record = func(name, k, v []byte) error {
		h.Write(k)
		h.Write(v)
		if string(name) == "key" {
			return s.record(living, k, v)
		}
		return nil
	}
	err := scan.all()
	if err == nil {
		err = scan.unreadable.of(kv.DamagedValue, kv.MissingValue).err()
	}
	s.Lost = NameValues(scan.unreadable)
	s.Hash, s.Keys = h.Sum32(), len(living)
	s.StoreRevision = max(1, s.Revision, compactedTo(tx))
	return err
}

// recordKey is the length of a key in the key bucket; deletions append 't'.
const recordKey = 17

// record counts one record of the key bucket.
func (s *SnapshotStatus) record(living map[string]struct{}, k, v []byte) error {
	gone := len(k) == recordKey+1 && k[recordKey] == 't'
	if len(k) != recordKey && !gone || k[8] != '_' {
		return damage{-1, fmt.Sprintf("the key bucket has the key %x, which is not a valid revision", k)}
	}
	var r mvccpb.KeyValue
	if err := proto.Unmarshal(v, &r); err != nil {
		return damage{-1, fmt.Sprintf("record %x in the key bucket cannot be decoded", k)}
	}
	s.Revision = int64(binary.BigEndian.Uint64(k))
	if gone {
		delete(living, string(r.Key))
	} else {
		living[string(r.Key)] = struct{}{}
	}
	return nil
}
