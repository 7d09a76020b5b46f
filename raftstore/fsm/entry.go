package fsm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"google.golang.org/protobuf/proto"
)

// Kind is the kind of a request in a log entry. The numbers are on disk and must not change.
type Kind byte

// The kinds of requests of log format 1.
const (
	KindPut            Kind = 1
	KindDeleteRange    Kind = 2
	KindTxn            Kind = 3
	KindCompact        Kind = 4
	KindTermOpen       Kind = 5
	KindAttributes     Kind = 6
	KindClusterVersion Kind = 7
	KindLedger         Kind = 8
	KindAlarm          Kind = 9  // by a user
	KindOwnAlarm       Kind = 10 // by a member that watches itself
	KindDowngrade      Kind = 11
	KindLeaseGrant     Kind = 12
	KindLeaseRevoke    Kind = 13
	// A leader proposes these two. KindLeaseClock has the lease clock and the leases that
	// clients renewed, KindLeaseExpire the leases that expired. Both name the leader's term,
	// because a batch may be proposed again in a later one.
	KindLeaseClock  Kind = 14
	KindLeaseExpire Kind = 15
	// KindFeatureLevel raises the level of the kinds that may be used; see LevelOf.
	KindFeatureLevel Kind = 16
	// KindAuditAnchor stores the hash of a record of a member's audit log, from level 2 on.
	KindAuditAnchor Kind = 17
	// KindDiscovery changes the registry of discovery tokens, from level 3 on.
	KindDiscovery Kind = 18
	// KindFollow is a step of following another cluster, from level 4 on.
	KindFollow Kind = 19
	// KindTrust changes the certificate ledger in ways of later versions, from level 4 on.
	KindTrust Kind = 20
	// KindCompare marks a position at which members compare their state files, from level 6 on.
	KindCompare Kind = 21
	// KindLost marks values of which no member has a copy, from level 6 on.
	KindLost Kind = 22
	// KindClusterSize sets the number of voters that autopilot keeps, from level 6 on.
	KindClusterSize Kind = 23
	// KindCopy records or lifts rejections of copies of a member's data directory, from level 7 on.
	KindCopy Kind = 24
	// KindBranch records the origin of the cluster's branch of backups, from level 7 on.
	KindBranch Kind = 25
	// KindReserved is above every level, and never in a log.
	KindReserved Kind = 255

	KindAuthEnable           Kind = 32
	KindAuthDisable          Kind = 33
	KindUserAdd              Kind = 34
	KindUserDelete           Kind = 35
	KindUserChangePassword   Kind = 36
	KindUserGrantRole        Kind = 37
	KindUserRevokeRole       Kind = 38
	KindRoleAdd              Kind = 39
	KindRoleDelete           Kind = 40
	KindRoleGrantPermission  Kind = 41
	KindRoleRevokePermission Kind = 42
	// Members propose these two: KindTokenIssue when a user logs in, and KindTokenRenew to extend the
	// tokens that are in use.
	KindTokenIssue Kind = 43
	KindTokenRenew Kind = 44
	// Privileges of a role, other than permissions on keys, from level 4 on.
	KindRoleGrantRight  Kind = 45
	KindRoleRevokeRight Kind = 46
	// Limits on the requests of clients, from level 4 on.
	KindLimitSet    Kind = 47
	KindLimitRemove Kind = 48
	// KindLoginRule sets or removes a login rule, from level 7 on.
	KindLoginRule Kind = 49
)

// format is the version of the log entries. An entry of another version stops the process that
// reads it.
const format = 1

// ErrMalformed: a log entry does not have the form that this program writes.
var ErrMalformed = errors.New("fsm: malformed log entry")

// Origin is the caller of a request, as in auth.Identity. User is empty if the caller did not
// authenticate.
type Origin struct {
	User         string
	AuthRevision uint64
}

// ByMember is the origin of a member's own requests. They need no permissions.
var ByMember = Origin{AuthRevision: math.MaxUint64}

// AppendHeader appends the header of an entry. The entry is meant for one term: all members skip it
// if it gets into the log in another one. The batch id is unique across members and restarts. The
// batch id and the position in the entry identify a request.
func AppendHeader(dst []byte, term, batch uint64) []byte {
	dst = append(dst, format)
	dst = binary.AppendUvarint(dst, term)
	return binary.BigEndian.AppendUint64(dst, batch)
}

// AppendRequest adds one request to an entry.
func AppendRequest(dst []byte, kind Kind, origin Origin, msg proto.Message) ([]byte, error) {
	options := proto.MarshalOptions{UseCachedSize: true}
	size := options.Size(msg)
	dst = appendRequestHead(dst, kind, origin, size)
	return options.MarshalAppend(dst, msg)
}

// AppendRaw adds one request whose body is encoded already.
func AppendRaw(dst []byte, kind Kind, origin Origin, body []byte) []byte {
	return append(appendRequestHead(dst, kind, origin, len(body)), body...)
}

func appendRequestHead(dst []byte, kind Kind, origin Origin, size int) []byte {
	dst = append(dst, byte(kind))
	dst = binary.AppendUvarint(dst, uint64(len(origin.User)))
	dst = append(dst, origin.User...)
	dst = binary.AppendUvarint(dst, origin.AuthRevision)
	return binary.AppendUvarint(dst, uint64(size))
}

// entry reads the parts of an entry in order.
type entry struct {
	term  uint64
	batch uint64
	rest  []byte
}

// request is one request of an entry.
type request struct {
	kind         Kind
	user         []byte
	authRevision uint64
	body         []byte
}

func decodeEntry(data []byte) (entry, error) {
	if len(data) == 0 || data[0] != format {
		return entry{}, fmt.Errorf("%w: unknown format", ErrMalformed)
	}
	term, n := binary.Uvarint(data[1:])
	if n <= 0 || len(data) < 1+n+8 {
		return entry{}, fmt.Errorf("%w: truncated header", ErrMalformed)
	}
	data = data[1+n:]
	return entry{term: term, batch: binary.BigEndian.Uint64(data), rest: data[8:]}, nil
}

// next returns the next request, or ok false at the end.
func (e *entry) next() (req request, ok bool, err error) {
	if len(e.rest) == 0 {
		return request{}, false, nil
	}
	req.kind = Kind(e.rest[0])
	e.rest = e.rest[1:]
	if req.user, err = e.chunk(); err != nil {
		return request{}, false, err
	}
	if req.authRevision, err = e.uvarint(); err != nil {
		return request{}, false, err
	}
	req.body, err = e.chunk()
	return req, err == nil, err
}

func (e *entry) uvarint() (uint64, error) {
	v, n := binary.Uvarint(e.rest)
	if n <= 0 {
		return 0, fmt.Errorf("%w: truncated number", ErrMalformed)
	}
	e.rest = e.rest[n:]
	return v, nil
}

// chunk reads a length-prefixed byte string.
func (e *entry) chunk() ([]byte, error) {
	size, err := e.uvarint()
	if err != nil {
		return nil, err
	}
	if size > uint64(len(e.rest)) {
		return nil, fmt.Errorf("%w: truncated request", ErrMalformed)
	}
	out := e.rest[:size:size]
	e.rest = e.rest[size:]
	return out, nil
}
