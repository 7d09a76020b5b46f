package fsm

import (
	"encoding/json"
	"strconv"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/storage/boltfile"
)

// An EtcdFile is the state file of a stopped etcd. While it is open, etcd cannot start with it.
type EtcdFile struct {
	db *boltfile.ReadOnly
	// Index is the index of the last entry of etcd's log that the file surely contains.
	Index uint64
	// Members are the members of the cluster by id. Up to etcd 3.5, some may be missing, outdated or left
	// from before a restore.
	Members map[uint64]Member
	// Removed has the ids of removed members.
	Removed map[uint64]bool
	// Authentication reports whether it is enabled.
	Authentication bool
	// Revision is the current revision, and Compacted that of the newest compaction.
	Revision, Compacted int64
	// Leases has the IDs of the leases.
	Leases map[int64]bool
}

// OpenEtcdFile opens etcd's state file for reading. Errors: ErrInUse, ErrNotSnapshot.
func OpenEtcdFile(path string) (f *EtcdFile, err error) {
	f = &EtcdFile{Members: make(map[uint64]Member), Removed: make(map[uint64]bool), Leases: make(map[int64]bool)}
	if f.db, err = openSnapshot(path, f.load); err != nil {
		return nil, err
	}
	return f, nil
}

// Close closes the file, so that etcd can start again.
func (f *EtcdFile) Close() error {
	if f.db == nil {
		return nil
	}
	return f.db.Close()
}

func (f *EtcdFile) load(tx *bbolt.Tx) error {
	if err := checkSnapshotBuckets(tx); err != nil {
		return err
	}

	f.Index = decodeUint64(tx.Bucket(bucketMeta).Get(keyConsistentIndex))
	f.Authentication = auth.EnabledIn(tx)
	f.Revision = storeRevision(tx)
	f.Compacted = compactedTo(tx)

	if leases := tx.Bucket([]byte("lease")); leases != nil {
		c := leases.Cursor()
		for id, _ := c.First(); id != nil; id, _ = c.Next() {
			f.Leases[int64(decodeUint64(id))] = true
		}
	}

	if rows := tx.Bucket(bucketMembers); rows != nil {
		err := rows.ForEach(func(k, v []byte) error {
			m, err := ParseMember(v)
			if err != nil {
				return boltfile.Damagef("member %s cannot be read: %v", k, err)
			}
			f.Members[m.ID] = m
			return nil
		})
		if err != nil {
			return err
		}
	}

	removed := tx.Bucket(bucketMembersRemoved)
	if removed == nil {
		return nil
	}
	return removed.ForEach(func(k, _ []byte) error {
		id, err := strconv.ParseUint(string(k), 16, 64)
		if err != nil {
			return boltfile.Damagef("removed member %q has an invalid ID", k)
		}
		f.Removed[id] = true
		return nil
	})
}

// ParseMember decodes a member from the form in etcd's state file and log.
func ParseMember(text []byte) (Member, error) {
	var row memberRow
	err := json.Unmarshal(text, &row)
	return Member{ID: row.ID, Name: row.Name, PeerURLs: row.PeerURLs, ClientURLs: row.ClientURLs, Learner: row.Learner}, err
}
