package fsm

import (
	"errors"
	"fmt"
	"hash/crc32"
	"os"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/internal/storage/digest"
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
func InspectSnapshot(path string) (SnapshotStatus, error) {
	live := make(map[string]struct{})
	s, err := scanSnapshot(path, func(key []byte, deleted bool) {
		if deleted {
			delete(live, string(key))
		} else {
			live[string(key)] = struct{}{}
		}
	})
	s.Keys = len(live)
	return s, err
}

// VerifySnapshot is InspectSnapshot without the count of the keys, which needs all of them in memory. Keys is 0.
func VerifySnapshot(path string) (SnapshotStatus, error) {
	return scanSnapshot(path, func([]byte, bool) {})
}

// A keyVisitor gets the key of each record, in the order of revisions.
type keyVisitor func(key []byte, deleted bool)

func scanSnapshot(path string, visit keyVisitor) (s SnapshotStatus, err error) {
	db, err := openSnapshot(path, func(tx *bbolt.Tx) error { return s.load(tx, visit) })
	if err != nil {
		return s, err
	}
	return s, notSnapshotError(path, db.Close())
}

// checkSnapshotBuckets refuses a bbolt file of another program.
func checkSnapshotBuckets(tx *bbolt.Tx) error {
	for _, name := range requiredBuckets {
		if tx.Bucket([]byte(name)) == nil {
			return boltfile.Damagef("bucket %q is missing; every etcd or conclave snapshot has it", name)
		}
	}
	return nil
}

func (s *SnapshotStatus) load(tx *bbolt.Tx, visit keyVisitor) error {
	if err := checkSnapshotBuckets(tx); err != nil {
		return err
	}

	s.Size = tx.Size()
	s.Incarnation = loadIncarnation(tx)
	s.Version = string(tx.Bucket(bucketMeta).Get(keyStorageVersion))

	h := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	scan := fileScan{tx: tx, onBucketStart: func(name []byte) { h.Write(name) }}
	scan.onRecord = func(name, k, v []byte) error {
		h.Write(k)
		h.Write(v)
		if string(name) == "key" {
			return s.record(k, v, visit)
		}
		return nil
	}

	err := scan.run()
	if err == nil {
		err = scan.unreadable.ofKind(kv.DamagedValue, kv.MissingValue).err()
	}

	s.Lost = NameValues(scan.unreadable)
	s.Hash = h.Sum32()
	s.StoreRevision = max(1, s.Revision, compactedTo(tx))
	return err
}

// recordKeyLen is the length of a key in the key bucket; deletions append 't'.
const recordKeyLen = 17

// record checks one record of the key bucket.
func (s *SnapshotStatus) record(k, v []byte, visit keyVisitor) error {
	id, err := recordOf(k, nil)
	if err != nil {
		return err
	}
	var r mvccpb.KeyValue
	if err := proto.Unmarshal(v, &r); err != nil {
		return boltfile.Damagef("record %x in the key bucket cannot be decoded", k)
	}

	s.Revision = id.Main
	visit(r.Key, id.Deleted)
	return nil
}

// editSnapshot checks a snapshot and changes it in one synced transaction.
func editSnapshot(path string, edit func(*bbolt.Tx) error) error {
	if err := checkSnapshot(path, true); err != nil {
		return err
	}

	db, err := boltfile.Open(path, bbolt.Options{})
	if err != nil {
		return notSnapshotError(path, err)
	}

	if err = boltfile.View(db, digest.Verify); err == nil {
		err = boltfile.Update(db, edit)
	}
	if err == nil {
		err = boltfile.View(db, eraseFreePages)
	}
	return notSnapshotError(path, errors.Join(err, db.Close()))
}

// eraseFreePages erases the unused pages of a checksummed file. They may have the old cluster's
// membership, and revisions of an unfinished commit that the new cluster will use for other records.
// Those records pass verification, so a merge would use them.
func eraseFreePages(tx *bbolt.Tx) error {
	if !digest.Enabled(tx) {
		return nil
	}
	return boltfile.EraseFreePages(tx)
}

// openSnapshot checks the pages of a snapshot, opens it for reading, and calls load. Errors: ErrNotSnapshot,
// ErrInUse, fs.ErrNotExist.
func openSnapshot(path string, load func(*bbolt.Tx) error) (*boltfile.ReadOnly, error) {
	if err := checkSnapshot(path, false); err != nil {
		return nil, err
	}
	db, err := boltfile.OpenReadOnly(path, load)
	return db, notSnapshotError(path, err)
}

// viewSnapshot verifies the digests of a snapshot, and calls read. It returns an error of read unchanged.
func viewSnapshot(path string, read func(*bbolt.Tx) error) error {
	db, err := openSnapshot(path, digest.Verify)
	if err != nil {
		return err
	}
	return errors.Join(boltfile.View(db.DB, read), db.Close())
}

// checkSnapshot refuses a file that would crash bbolt. write is boltfile.CheckOptions.Write.
func checkSnapshot(path string, write bool) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if info.Size() == 0 {
		return fmt.Errorf("%w: %s is empty", ErrNotSnapshot, path)
	}
	_, err = checkFile(path, boltfile.CheckOptions{Write: write})
	return notSnapshotError(path, err)
}

// notSnapshotError turns an error about a state file into ErrNotSnapshot. It returns nil for nil.
func notSnapshotError(path string, err error) error {
	if err == nil {
		return nil
	}
	if c, ok := errors.AsType[corruptionError](err); ok {
		err = c.cause // without the advice to rebuild a member
	}
	if errors.Is(err, ErrNotSnapshot) || errors.Is(err, ErrInUse) || errors.Is(err, ErrNewerFormat) {
		return err
	}
	return fmt.Errorf("%w: %s: %w", ErrNotSnapshot, path, err)
}
