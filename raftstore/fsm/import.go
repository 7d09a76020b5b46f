package fsm

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/bootstrap/discovery/registry"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/internal/storage/pruned"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// ErrNotSnapshot: a file is not a complete snapshot of a conclave or etcd member. The text says
// what is wrong.
var ErrNotSnapshot = errors.New("not a complete snapshot")

// ImportIndex and ImportTerm are the position of an imported state in the log of the new
// cluster. The state contains the first entry, the membership, and the log begins after it. So a
// member that is added later gets the state first.
const (
	ImportIndex = 1
	ImportTerm  = 1
)

// ImportOptions say how Import changes a snapshot.
type ImportOptions struct {
	// Members are the initial members of the new cluster.
	Members *conclavepb.Configuration
	// Bump is added to the newest revision. If it is not 0, all earlier revisions are
	// compacted, so that no client mistakes a new revision for one that it has seen.
	Bump uint64
	// Salted says that the file is the state file of an etcd member. Members of etcd 3.4 each
	// salted the users' passwords differently, so Origin leaves the passwords out.
	Salted bool
	// NewCAs makes the new cluster create its own CAs. Otherwise it keeps those of the
	// snapshot, and the clients' certificates stay valid.
	NewCAs bool
	// Level is the feature level that each member counts as understanding until it has published its own.
	Level uint32
}

// Imported describes an imported state.
type Imported struct {
	Revision int64
	Keys     int
	// Auth says whether authentication is enabled.
	Auth bool
	// Origin is a hash of the whole state. All initial members of a cluster must have the same.
	Origin string
	// Predecessor is the incarnation ID of the snapshot's cluster, or empty if it had none.
	Predecessor string
	// With a Predecessor, Branch and Index are its branch of backups and its last log entry, or 0 if that is unknown.
	Branch Branch
	Index  uint64
	// Warning names the keys whose values are not in the state, and says what to do. It is empty if
	// there are none. The file keeps its checksums, so such values are never served.
	Warning     string
	invalidated *[]*conclavepb.Issued // a pointer, because two Imported can be compared
}

// Ended returns the certificates of users and servers that the new cluster does not accept, because
// of NewCAs. Some of them may have expired already.
func (i Imported) Ended() []*conclavepb.Issued {
	if i.invalidated == nil {
		return nil
	}
	return *i.invalidated
}

// requiredBuckets are the buckets that every member's state has. Files of older etcds lack some of the
// others.
var requiredBuckets = []string{"key", "meta"}

// Import turns a snapshot into the state file of a new cluster's member. It changes the file at
// path, which must hold bbolt's pages only, without etcd's checksum after them. Import removes
// the old cluster's members, with their alarms and certificates, and all login tokens. It keeps
// the keys with their history, leases, users and roles. Errors: ErrNotSnapshot.
func Import(path string, o ImportOptions) (result Imported, err error) {
	err = editSnapshot(path, func(tx *bbolt.Tx) error {
		if result.Predecessor = loadIncarnation(tx); result.Predecessor != "" {
			at, _ := loadPosition(tx) // fails if etcd has used the file since; rewrite replaces the position
			result.Branch = loadBranch(tx)
			result.Index = at.index
		}

		err := o.rewrite(tx)
		if err == nil {
			err = removeOrphanedRules(tx)
		}
		if err != nil || !o.NewCAs {
			return err
		}
		ended, err := ledger.Forget(tx)
		result.invalidated = &ended
		return err
	})
	if err != nil {
		return result, err
	}

	f, l, err := openFile(path, 0, 0, indexOnly, NewestLevel) // as the member will do
	if err != nil {
		return result, notSnapshotError(path, err)
	}
	view := f.keys.View()
	result.Revision = view.Rev()
	result.Keys = view.Len()

	var damaged unreadable
	err = f.view(func(tx *bbolt.Tx) error {
		result.Auth = auth.EnabledIn(tx)
		result.Origin, damaged, err = originOf(tx, o.Salted)
		return notSnapshotError(path, err)
	})

	compacted := map[string][]byte{} // no read reaches these records, so their heads can stand in for them
	damaged = slices.DeleteFunc(damaged, func(d *kv.Damage) bool {
		if _, err := view.ReadRecord(d.ID, d.Key); errors.Is(err, kv.ErrCompacted) {
			compacted[string(d.ID)] = d.Head
		}
		return compacted[string(d.ID)] != nil
	})
	if len(damaged) > 0 {
		result.Warning = "These values are damaged or lost, and requests for them will fail: " + NameValues(damaged) +
			". Overwrite or delete the keys, then compact the history. To read a value from a backup: conclave snapshot get FILE KEY"
	}

	if l.at.index != ImportIndex && err == nil {
		err = fmt.Errorf("%w: %s is at index %d", ErrNotSnapshot, path, l.at.index)
	}
	if err = errors.Join(err, f.close()); err == nil && len(compacted) > 0 {
		err = RestoreLost(path, compacted)
	}
	return result, err
}

func (o ImportOptions) rewrite(tx *bbolt.Tx) error {
	if err := checkSnapshotBuckets(tx); err != nil {
		return err
	}
	if own := tx.Bucket(bucketConclave); own != nil {
		if err := checkFormat(own); err != nil {
			return err
		}
	}

	oldLevel, err := loadLevel(tx, NewestLevel) // of the old cluster
	if err != nil {
		return err
	}
	if f, err := loadFollowing(tx); err != nil {
		return err
	} else if f.Copying() {
		return fmt.Errorf("%w: it was taken during the initial copy of %s and is incomplete", ErrNotSnapshot, f.Name)
	}

	if err := keepHostKeys(tx, oldLevel); err != nil {
		return err
	}
	for _, name := range [][]byte{bucketMembers, bucketMembersRemoved, bucketCluster, bucketConclave, bucketAnchors, bucketFollowing, pruned.Bucket} {
		if err := digest.Drop(tx, name); err != nil {
			return err
		}
	}

	at := position{index: ImportIndex, term: ImportTerm, confIndex: ImportIndex, conf: o.Members}
	members := (&Members{}).configure(ImportIndex, o.Members)
	for i := range members.list {
		members.list[i].Level = o.Level
	}
	return errors.Join(
		createBuckets(tx), setImportLevel(tx, oldLevel), ledger.CreateBuckets(tx), ledger.ForgetMembers(tx), auth.ForgetTokens(tx), registry.Forget(tx),
		suspendTimes(tx), o.bump(tx), pruneAlarms(tx, members), members.write(tx), at.write(tx),
	)
}

// setImportLevel stores the first feature level of the new cluster. before is the level of the snapshot.
func setImportLevel(tx *bbolt.Tx, before uint32) error {
	compressed := tx.Bucket(kv.BucketDictionaries) != nil
	if level := importLevel(digest.Enabled(tx), compressed, before); level != 0 {
		return writeLevel(tx, level)
	}
	return nil
}

// bump raises the revision as etcd's restore tool does: it adds an empty record, and schedules a
// compaction at it.
func (o ImportOptions) bump(tx *bbolt.Tx) error {
	if o.Bump == 0 {
		return nil
	}
	newest := newestRecord(tx)
	if newest > math.MaxInt64 || o.Bump > math.MaxInt64-newest {
		return fmt.Errorf("%w: its revision %d cannot be raised by %d", ErrNotSnapshot, newest, o.Bump)
	}
	k := revisionKey(int64(newest+o.Bump), 0)
	w, err := kv.NewRecordWriter(tx, nil)
	if err != nil {
		return err
	}
	return errors.Join(w.Put(k, nil), w.Flush(), digest.Put(tx, bucketMeta, []byte("scheduledCompactRev"), k))
}

// pruneAlarms removes the alarms of all ids that are not members.
func pruneAlarms(tx *bbolt.Tx, members *Members) error {
	var staleKeys [][]byte
	c := tx.Bucket(bucketAlarm).Cursor()
	for k, _ := c.First(); k != nil; k, _ = c.Next() {
		var a pb.AlarmMember
		if err := proto.Unmarshal(k, &a); err == nil {
			if _, isMember := members.Get(a.GetMemberID()); isMember {
				continue
			}
		}
		staleKeys = append(staleKeys, k)
	}

	for _, k := range staleKeys {
		if err := digest.Delete(tx, bucketAlarm, k); err != nil {
			return err
		}
	}
	return nil
}

// originOf verifies a file, and returns a hash of the names and records of all buckets.
func originOf(tx *bbolt.Tx, salted bool) (string, unreadable, error) {
	h := sha256.New()
	put := func(b []byte) {
		h.Write(strconv.AppendInt(nil, int64(len(b)), 10))
		h.Write([]byte{':'})
		h.Write(b)
	}

	scan := fileScan{tx: tx, onBucketStart: func(name []byte) {
		h.Write([]byte{'/'})
		put(name)
	}}
	scan.onRecord = func(name, k, v []byte) (err error) {
		if salted && string(name) == "authUsers" {
			if v, err = withoutPassword(v); err != nil {
				return boltfile.Damagef("user %q cannot be decoded", k)
			}
		}
		put(k)
		put(v)
		return nil
	}

	err := boltfile.Guard(scan.run)
	return hex.EncodeToString(h.Sum(nil)), scan.unreadable, err
}

// withoutPassword returns a user's record without the password. The digest still notices a changed
// password, because each change raises the revision of users and roles.
func withoutPassword(record []byte) ([]byte, error) {
	var u authpb.User
	if err := proto.Unmarshal(record, &u); err != nil {
		return nil, err
	}
	u.Password = nil
	return proto.MarshalOptions{Deterministic: true}.Marshal(&u)
}
