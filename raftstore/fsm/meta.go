package fsm

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"

	"go.etcd.io/bbolt"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/base/version"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/digest"
)

// These are the buckets that this package writes. All but the last are etcd's, with its names
// and forms.
var (
	bucketMeta           = []byte("meta")
	bucketMembers        = []byte("members")
	bucketMembersRemoved = []byte("members_removed")
	bucketCluster        = []byte("cluster")
	bucketConclave       = []byte("conclave")
)

// fixedBuckets are those of every state file. Tools that open the file expect all of etcd's buckets,
// including those that packages kv and auth write.
var fixedBuckets = [][]byte{
	bucketMeta, bucketMembers, bucketMembersRemoved, bucketCluster, bucketAlarm, bucketConclave,
	[]byte("key"), []byte("auth"), []byte("authUsers"), []byte("authRoles"), []byte("lease"),
}

var (
	keyConsistentIndex = []byte("consistent_index")
	keyTerm            = []byte("term")
	keyConfState       = []byte("confState")
	keyStorageVersion  = []byte("storageVersion")
	keyClusterVersion  = []byte("clusterVersion")
	keyFormat          = []byte("format")
	keyMembership      = []byte("membership")
	keyMembershipIndex = []byte("membership_index")
	keyPositionSum     = []byte("position_sum") // crc32c of index, term, membership index, membership
)

// stateFormat is the version of the parts of the state file that are not etcd's.
const stateFormat = 1

// ErrNewerFormat: the state file was written by a newer version.
var ErrNewerFormat = errors.New("fsm: state file was written by a newer version")

// position is the position in the log of the state file, or of the state in memory.
type position struct {
	index, term uint64
	confIndex   uint64
	conf        *conclavepb.Configuration
}

// Position returns the index and term of the last entry in the state.
func (p position) Position() (index, term uint64) { return p.index, p.term }

// Membership returns the active membership and the index of its entry.
func (p position) Membership() (index uint64, conf *conclavepb.Configuration) {
	return p.confIndex, p.conf
}

// hasBuckets reports whether createBuckets would change nothing.
func hasBuckets(tx *bbolt.Tx) bool {
	for _, name := range fixedBuckets {
		if tx.Bucket(name) == nil {
			return false
		}
	}
	return tx.Bucket(bucketConclave).Get(keyFormat) != nil
}

// createBuckets creates the fixed buckets of a new file.
func createBuckets(tx *bbolt.Tx) error {
	for _, name := range fixedBuckets {
		if _, err := digest.Create(tx, name); err != nil {
			return err
		}
	}
	if tx.Bucket(bucketConclave).Get(keyFormat) == nil {
		return digest.Put(tx, bucketConclave, keyFormat, []byte{stateFormat})
	}
	return nil
}

func checkFormat(own *bbolt.Bucket) error {
	if f := own.Get(keyFormat); len(f) != 1 || f[0] > stateFormat {
		return fmt.Errorf("%w: format %v, this version supports up to %d", ErrNewerFormat, f, stateFormat)
	}
	return nil
}

// loadPosition reads what position.write wrote.
func loadPosition(tx *bbolt.Tx) (position, error) {
	own := tx.Bucket(bucketConclave)
	meta := tx.Bucket(bucketMeta)
	if err := checkFormat(own); err != nil {
		return position{}, err
	}

	p := position{
		index:     decodeUint64(meta.Get(keyConsistentIndex)),
		term:      decodeUint64(meta.Get(keyTerm)),
		confIndex: decodeUint64(own.Get(keyMembershipIndex)),
	}
	if raw := own.Get(keyMembership); raw != nil {
		p.conf = &conclavepb.Configuration{}
		if err := proto.Unmarshal(raw, p.conf); err != nil {
			return position{}, fmt.Errorf("read membership: %w", err)
		}
	}

	if p.index > 0 && p.conf == nil {
		return position{}, errors.New("it has a log position but no membership")
	}
	if raw := own.Get(keyPositionSum); raw != nil || p.index > 0 {
		if sum := p.sum(own.Get(keyMembership)); !bytes.Equal(raw, sum) {
			return position{}, fmt.Errorf("its position in the log, index %d of term %d, does not match its checksum", p.index, p.term)
		}
	}
	return p, nil
}

// sum returns a checksum of the position. A damaged position would go unnoticed without it, and
// entries would be applied twice or not at all.
func (p position) sum(membership []byte) []byte {
	var head []byte
	for _, n := range []uint64{p.index, p.term, p.confIndex} {
		head = binary.BigEndian.AppendUint64(head, n)
	}
	table := crc32.MakeTable(crc32.Castagnoli)
	return binary.BigEndian.AppendUint32(nil, crc32.Update(crc32.Checksum(head, table), table, membership))
}

// confState is the membership in the form that etcd's tools read.
type confState struct {
	Voters    []uint64 `json:"voters"`
	Learners  []uint64 `json:"learners,omitempty"`
	AutoLeave bool     `json:"auto_leave"`
}

// write stores the position in etcd's keys and in conclave's own.
func (p position) write(tx *bbolt.Tx) error {
	var etcd confState
	for _, s := range p.conf.Servers {
		if s.Learner || s.Pending {
			etcd.Learners = append(etcd.Learners, s.Id)
		} else {
			etcd.Voters = append(etcd.Voters, s.Id)
		}
	}
	state, err := json.Marshal(etcd)
	if err != nil {
		return err
	}

	membership, err := proto.MarshalOptions{Deterministic: true}.Marshal(p.conf)
	if err != nil {
		return err
	}

	return errors.Join(
		digest.Put(tx, bucketMeta, keyConsistentIndex, binary.BigEndian.AppendUint64(nil, p.index)),
		digest.Put(tx, bucketMeta, keyTerm, binary.BigEndian.AppendUint64(nil, p.term)),
		digest.Put(tx, bucketMeta, keyConfState, state),
		digest.Put(tx, bucketMeta, keyStorageVersion, []byte(version.Storage)),
		digest.Put(tx, bucketConclave, keyMembership, membership),
		digest.Put(tx, bucketConclave, keyPositionSum, p.sum(membership)),
		digest.Put(tx, bucketConclave, keyMembershipIndex, binary.BigEndian.AppendUint64(nil, p.confIndex)),
	)
}

// decodeUint64 decodes a big-endian uint64. It returns 0 for a missing or malformed value.
func decodeUint64(b []byte) uint64 {
	if len(b) != 8 {
		return 0
	}
	return binary.BigEndian.Uint64(b)
}

// conclaveValue returns a record of conclave's own bucket. It returns nil if there is none, as in a file from etcd.
func conclaveValue(tx *bbolt.Tx, key []byte) []byte {
	if own := tx.Bucket(bucketConclave); own != nil {
		return own.Get(key)
	}
	return nil
}
