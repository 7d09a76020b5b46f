package fsm

import (
	"cmp"
	"encoding/binary"
	"errors"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/internal/storage/readahead"
	"github.com/conclave-kv/conclave/kv"
)

// Source reads a snapshot of the cluster that this one follows, which runs conclave or etcd. It
// returns the records in the form in which this cluster's log takes them. One goroutine at a time
// may use it.
type Source struct {
	db *boltfile.ReadOnly
	tx *bbolt.Tx

	values kv.Decompressor

	Revision  int64 // of its newest record or compaction
	Compacted int64 // revision of its newest compaction; -1: none
}

// OpenSource checks a snapshot and opens it for reading. Errors: ErrNotSnapshot, fs.ErrNotExist.
func OpenSource(path string) (s *Source, err error) {
	s = &Source{}
	if s.db, err = openSnapshot(path, s.loadRevisions); err != nil {
		return nil, err
	}
	if s.tx, err = boltfile.Begin(s.db.DB, false); err != nil {
		return nil, notSnapshotError(path, errors.Join(err, s.db.Close()))
	}
	return s, nil
}

// loadRevisions sets Revision and Compacted.
func (s *Source) loadRevisions(tx *bbolt.Tx) error {
	if err := checkSnapshotBuckets(tx); err != nil {
		return err
	}
	if damaged, err := verifyFile(tx); err != nil || len(damaged) > 0 {
		return errors.Join(err, damaged.err())
	}
	if k, _ := tx.Bucket(kv.BucketKey).Cursor().Last(); k != nil {
		if _, err := recordOf(k, nil); err != nil {
			return err
		}
	}

	s.Revision = storeRevision(tx)
	s.Compacted = cmp.Or(compactedTo(tx), -1)
	return nil
}

// compactedTo returns the revision of the newest compaction in a snapshot, 0 for none.
func compactedTo(tx *bbolt.Tx) (rev int64) {
	for _, name := range []string{"scheduledCompactRev", "finishedCompactRev"} {
		if v := tx.Bucket(bucketMeta).Get([]byte(name)); len(v) >= 8 {
			rev = max(rev, int64(binary.BigEndian.Uint64(v)))
		}
	}
	return rev
}

// Close closes the snapshot. The file may be removed afterwards.
func (s *Source) Close() error { return errors.Join(s.tx.Rollback(), s.db.Close()) }

// revisionKey is the key of a record in the key bucket; deletions append 't'.
func revisionKey(main int64, sub uint32) []byte {
	k := binary.BigEndian.AppendUint64(make([]byte, 0, recordKeyLen+1), uint64(main))
	return binary.BigEndian.AppendUint64(append(k, '_'), uint64(sub))
}

// recordOf parses a key in etcd's format: 8 bytes of main revision, '_', 8 bytes of sub revision, and 't' for a deletion.
func recordOf(k, v []byte) (*conclavepb.FollowRecord, error) {
	isTombstone := len(k) == recordKeyLen+1 && k[recordKeyLen] == 't'
	badLength := len(k) != recordKeyLen && !isTombstone
	if badLength || k[8] != '_' {
		return nil, boltfile.Damagef("the key bucket has the key %x, which is not a valid revision", k)
	}
	return &conclavepb.FollowRecord{
		Main: int64(binary.BigEndian.Uint64(k)), Sub: uint32(binary.BigEndian.Uint64(k[9:])), Deleted: isTombstone, Value: v,
	}, nil
}

// Records returns the records after revision (main, sub), up to revision last or about byteBudget bytes. At the end
// it returns none. The records are valid until Close.
func (s *Source) Records(main int64, sub uint32, last int64, byteBudget int) (records []*conclavepb.FollowRecord, err error) {
	startKey := revisionKey(main, min(sub, kv.WholeRevision)+1)
	c := s.tx.Bucket([]byte("key")).Cursor()
	reader := kv.NewRecordReader(s.tx, &s.values)
	var ahead readahead.Window

	for k, v := c.Seek(startKey); k != nil && byteBudget > 0; k, v = c.Next() {
		ahead.Reach(v)
		r, err := recordOf(k, v)
		if err != nil {
			return nil, err
		}
		if r.Main > last {
			break
		}

		if r.Value, err = reader.Plain(k, v, nil); err != nil {
			return nil, err
		}
		records = append(records, r)
		byteBudget -= len(r.Value) + recordBytes
	}
	return records, nil
}

// recordBytes is about how many bytes a record takes in an entry, without its value.
const recordBytes = 24

// Has reports whether the snapshot has a record at a revision that is not a deletion.
func (s *Source) Has(main int64, sub uint32) bool {
	k, _ := s.tx.Bucket([]byte("key")).Cursor().Seek(revisionKey(main, sub))
	return string(k) == string(revisionKey(main, sub))
}

// Leases returns the leases with the TTL that they were granted.
func (s *Source) Leases() (leases []*conclavepb.FollowLease, err error) {
	err = kv.EachLeaseIn(s.tx, func(l kv.Lease) {
		leases = append(leases, &conclavepb.FollowLease{Id: l.ID, Ttl: l.TTL})
	})
	return leases, err
}

// Users returns the users, with the hashes of their passwords, and the roles.
func (s *Source) Users() *conclavepb.FollowUsers { return auth.UsersIn(s.tx) }
