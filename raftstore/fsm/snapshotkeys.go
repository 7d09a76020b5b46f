package fsm

import (
	"cmp"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/kv"
)

// A Snapshot gives access to the keys of a snapshot file, as a member does to its own. It does
// not change the file, and ignores what follows bbolt's pages. One goroutine at a time may use
// it.
type Snapshot struct {
	path        string
	db          *boltfile.ReadOnly
	sampleEvery int // see SnapshotScan
}

// OpenSnapshot checks the pages of a snapshot and opens it. Errors: ErrNotSnapshot,
// fs.ErrNotExist.
func OpenSnapshot(path string) (*Snapshot, error) {
	db, err := openSnapshot(path, digest.Verify)
	if err != nil {
		return nil, err
	}
	return &Snapshot{path: path, db: db, sampleEvery: sampleEvery}, nil
}

// Close closes the file.
func (s *Snapshot) Close() error { return s.db.Close() }

// Position returns where in its cluster's history the snapshot was taken. The ID of the branch is as for
// View.BranchID. Without one, the index of the last log entry is 0.
func (s *Snapshot) Position() (branch Branch, index uint64, revision int64, err error) {
	err = s.view(func(tx *bbolt.Tx) error {
		revision = max(1, int64(newestRecord(tx)), compactedTo(tx))
		if incarnation := loadIncarnation(tx); incarnation != "" {
			at, _ := loadPosition(tx) // fails if etcd has used the file since
			branch = loadBranch(tx)
			index = at.index
			branch.ID = cmp.Or(branch.ID, incarnation)
		}
		return nil
	})
	return branch, index, revision, err
}

// MemberIDs returns the IDs of the cluster's members, in hexadecimal.
func (s *Snapshot) MemberIDs() (ids []string, err error) {
	err = s.view(func(tx *bbolt.Tx) error {
		rows := tx.Bucket(bucketMembers)
		if rows == nil {
			return nil
		}
		return rows.ForEach(func(id, _ []byte) error {
			ids = append(ids, string(id))
			return nil
		})
	})
	return ids, err
}

// Range answers a request as a member with these keys would. It reads all records of the file,
// and keeps those in the range in memory. Errors: kv.ErrCompacted, kv.ErrFutureRevision,
// ErrNotSnapshot.
func (s *Snapshot) Range(r *pb.RangeRequest) (resp *pb.RangeResponse, err error) {
	keys, err := s.keys(kv.Options{Within: r})
	if err != nil {
		return nil, err
	}
	defer keys.Close()
	err = s.guarded(func() (err error) {
		resp, err = keys.View().Range(r)
		return err
	})
	return resp, err
}

// keys loads the index of the file.
func (s *Snapshot) keys(o kv.Options) (keys *kv.Store, err error) {
	err = s.view(func(tx *bbolt.Tx) (err error) {
		keys, err = kv.Open(s.db.DB, tx, o)
		_ = boltfile.Unmap(tx) // a failure only costs memory
		return err
	})
	return keys, err
}

// view runs fn guarded in a transaction, if the file has the buckets of a snapshot.
func (s *Snapshot) view(fn func(*bbolt.Tx) error) error {
	return s.guarded(func() error {
		return s.db.View(func(tx *bbolt.Tx) error {
			if err := checkSnapshotBuckets(tx); err != nil {
				return err
			}
			return fn(tx)
		})
	})
}

// guarded runs fn. It returns ErrNotSnapshot for every error but those that a client's request
// can cause.
func (s *Snapshot) guarded(fn func() error) error {
	err := boltfile.Guard(fn)
	if kv.IsRequestError(err) {
		return err
	}
	return notSnapshotError(s.path, err)
}

// HashSnapshot checks a whole snapshot, and returns the hash of its history as Machine.HashKV
// does. Errors: those of InspectSnapshot, kv.ErrCompacted, kv.ErrFutureRevision.
func HashSnapshot(path string, revision int64) (h kv.Hash, err error) {
	if _, err := VerifySnapshot(path); err != nil {
		return h, err
	}

	s, err := OpenSnapshot(path)
	if err != nil {
		return h, err
	}
	defer s.Close()

	keys, err := s.keys(indexOnly)
	if err != nil {
		return h, err
	}
	defer keys.Close()

	err = s.guarded(func() (err error) {
		h, err = keys.HashKV(revision)
		return err
	})
	return h, err
}
