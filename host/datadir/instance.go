package datadir

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"strconv"
	"strings"

	"github.com/conclave-kv/conclave/host/takeover"
)

// NewInstance returns a random ID for a data directory.
func NewInstance() string { return rand.Text() }

// The instance ID of a restored directory ends with OriginMark and a hash of its state. So initial members
// that were restored from different snapshots reject each other.
const (
	OriginMark   = "-"
	originDigits = 16
)

// Origin returns the part of an instance ID that describes the initial state, or "" if there is none.
func Origin(instance string) string {
	_, origin, _ := strings.Cut(instance, OriginMark)
	return origin
}

// FirstStateMark begins the origin of a directory whose cluster begins with --first-state. The file's digest
// follows. Initial members compare their origins, so even a version that does not know the flag refuses to
// form a cluster with a member that uses it.
const FirstStateMark = "first-state:"

// FirstStateDigest returns the digest of the file with which a directory's cluster began, empty for
// none.
func FirstStateDigest(instance string) string {
	if digest, ok := strings.CutPrefix(Origin(instance), FirstStateMark); ok {
		return digest
	}
	return ""
}

// After a takeover, the origin ends with etcdMark, and the revision and log index of the etcd's state.
// JoinMark ends the instance ID of a directory that gets its state from a running cluster.
const (
	etcdMark = "+"
	JoinMark = "+joins"
)

// An InitialState says what state a data directory started with.
type InitialState struct { // empty if the directory started without a state
	Hash     string // a hash; empty: without a state
	revision int64
	index    uint64
	FromEtcd bool // the state was etcd's; only then revision and index are set
}

// InitialStateOf returns the initial state that an instance ID records.
func InitialStateOf(instance string) (initial InitialState) {
	hash, position, fromEtcd := strings.Cut(Origin(instance), etcdMark)
	revision, index, _ := strings.Cut(position, ".")
	initial.Hash = hash
	initial.FromEtcd = fromEtcd
	initial.revision, _ = strconv.ParseInt(revision, 10, 64) // the ID may come from a peer; malformed numbers are tolerated
	initial.index, _ = strconv.ParseUint(index, 10, 64)
	return initial
}

// StartingState returns the state from etcd that an instance ID records, or nil.
func StartingState(instance string) *takeover.State {
	initial := InitialStateOf(instance)
	if !initial.FromEtcd {
		return nil
	}
	return &takeover.State{Hash: initial.Hash, Revision: initial.revision, Index: initial.index}
}

// etcdOrigin returns the part of an instance ID that follows the hash of a state from etcd.
func etcdOrigin(s takeover.State) string {
	return fmt.Sprintf("%s%d.%d", etcdMark, s.Revision, s.Index)
}

func (b InitialState) String() string {
	switch {
	case b.Hash == "", strings.HasPrefix(b.Hash, FirstStateMark):
		return "nothing"
	case b.FromEtcd:
		return fmt.Sprintf("etcd revision %d", b.revision)
	}
	return "restored state " + b.Hash
}

// Compare orders states taken over from etcd: the newer one is greater.
func (b InitialState) Compare(c InitialState) int {
	return cmp.Or(cmp.Compare(b.revision, c.revision), cmp.Compare(b.index, c.index))
}
