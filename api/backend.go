package api

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/member"
)

// Backend is the member behind the server for clients. Any number of goroutines may call its methods
// at once. This package checks the shape of requests first (validate.go), and leaves them to the
// Backend. Responses are complete, including the header, and belong to the caller. An error is one of
// the sentinels in the table in errors.go (possibly wrapped), a context error, or a gRPC status. Any
// other error reaches the client as code Unknown with its own text.
//
// Every method with a context returns soon after the context is done. If the context has no deadline,
// the method limits its own wait to 5 s plus two election timeouts.
type Backend interface {
	KVBackend
	LeaseBackend
	WatchBackend
	AuthBackend
	ClusterBackend
	MaintenanceBackend
	StatusBackend
	UpgradeBackend
	FollowBackend
	AuditBackend
	TimelineBackend
}

// KVBackend serves the KV service. It rejects writes larger than --max-request-bytes.
type KVBackend interface {
	// Range reads keys; linearizable unless the request says serializable.
	Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error)
	// RangeStream serves a Range in parts, and calls send for each; see kv.Scan. The request
	// is sorted by key, and has no revision filter. RangeStream returns an error of
	// send.
	RangeStream(ctx context.Context, r *pb.RangeRequest, send func(*pb.RangeResponse) error) error
	// Put, DeleteRange and Txn return once the change is committed and applied on this member. A Txn
	// that only reads is not proposed.
	Put(ctx context.Context, r *pb.PutRequest) (*pb.PutResponse, error)
	DeleteRange(ctx context.Context, r *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error)
	Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error)
	// Compact makes all revisions before the request's unreadable.
	Compact(ctx context.Context, r *pb.CompactionRequest) (*pb.CompactionResponse, error)
}

// LeaseBackend serves the Lease service.
type LeaseBackend interface {
	// LeaseGrant and LeaseRevoke return once the change is committed. For a lease that does not
	// exist, LeaseRenew returns TTL 0 and LeaseTimeToLive returns TTL -1. BeginLeaseRenew is
	// LeaseRenew in two parts, for use while authentication is off: it does not block, and the
	// function that it returns does. LeaseLeases lists the leases in this member's own state.
	LeaseGrant(ctx context.Context, r *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error)
	LeaseRevoke(ctx context.Context, r *pb.LeaseRevokeRequest) (*pb.LeaseRevokeResponse, error)
	LeaseRenew(ctx context.Context, id int64) (*pb.LeaseKeepAliveResponse, error)
	BeginLeaseRenew(ctx context.Context, id int64) (wait func() (*pb.LeaseKeepAliveResponse, error))
	LeaseTimeToLive(ctx context.Context, r *pb.LeaseTimeToLiveRequest) (*pb.LeaseTimeToLiveResponse, error)
	LeaseLeases(ctx context.Context) (*pb.LeaseLeasesResponse, error)
}

// WatchBackend serves the Watch service.
type WatchBackend interface {
	// NewWatchStream returns a stream of watches on this member's state. The caller closes it. Header
	// returns a complete header for a revision. Neither blocks.
	NewWatchStream() *kv.Stream
	Header(revision int64) *pb.ResponseHeader
	// Shown returns once the state is readable, which it is not during the initial copy of a
	// followed cluster. It fails if that takes too long.
	Shown(ctx context.Context) error
}

// ClusterBackend serves the Cluster and Membership services.
type ClusterBackend interface {
	// MemberList returns the members, sorted by ID. With linearizable it waits for a confirmed read,
	// otherwise it uses this member's own table. The header has no revision.
	MemberList(ctx context.Context, linearizable bool) (*pb.MemberListResponse, error)
	// MemberAdd, MemberRemove, MemberUpdate and MemberPromote return once the change is
	// committed and in this member's own table. Peer URLs are valid, sorted and not empty.
	MemberAdd(ctx context.Context, r *pb.MemberAddRequest) (*pb.MemberAddResponse, error)
	MemberRemove(ctx context.Context, r *pb.MemberRemoveRequest) (*pb.MemberRemoveResponse, error)
	MemberUpdate(ctx context.Context, r *pb.MemberUpdateRequest) (*pb.MemberUpdateResponse, error)
	MemberPromote(ctx context.Context, r *pb.MemberPromoteRequest) (*pb.MemberPromoteResponse, error)
	// Readmit replaces a member that lost its data by one that may join with a new ID.
	Readmit(ctx context.Context, r *conclavepb.ReadmitRequest) (*conclavepb.ReadmitResponse, error)
	// Resize sets the number of voters that autopilot keeps.
	Resize(ctx context.Context, r *conclavepb.ResizeRequest) (*conclavepb.ResizeResponse, error)
	// AcceptCopy lifts the rejections of a member's copies.
	AcceptCopy(ctx context.Context, r *conclavepb.AcceptCopyRequest) (*conclavepb.AcceptCopyResponse, error)
}

// MaintenanceBackend serves the Maintenance service.
type MaintenanceBackend interface {
	// Status describes this member from its own state, without quorum. It fills in every field of the
	// response, including errors (no leader, alarms).
	Status(ctx context.Context) (*pb.StatusResponse, error)
	// MoveLeader transfers leadership from this member to another, and returns once that one leads.
	MoveLeader(ctx context.Context, to uint64) error
	// Alarm raises or clears an alarm, or lists the alarms of a type; NONE lists all. It returns once
	// that is committed. Action and type are valid.
	Alarm(ctx context.Context, r *pb.AlarmRequest) (*pb.AlarmResponse, error)
	// Snapshot opens a copy of this member's state. It includes every write that was
	// acknowledged before the call. The caller may close it at any time, from any goroutine.
	// NativeSnapshot leaves compressed values as they are; etcd cannot read that.
	Snapshot(ctx context.Context) (member.Snapshot, error)
	NativeSnapshot(ctx context.Context) (member.Snapshot, error)
	// Hash returns a checksum of this member's whole state. HashKV returns one of its key-value
	// history up to a revision; 0 means the newest.
	Hash(ctx context.Context) (*pb.HashResponse, error)
	HashKV(ctx context.Context, revision int64) (*pb.HashKVResponse, error)
	// Downgrade checks whether a downgrade is possible, starts it or cancels it. The action is valid.
	Downgrade(ctx context.Context, r *pb.DowngradeRequest) (*pb.DowngradeResponse, error)
	// Defragment returns free space in this member's state file to the file system. It returns
	// when that is done.
	Defragment(ctx context.Context) error
}

// UpgradeBackend serves the Upgrade service.
type UpgradeBackend interface {
	// UpgradeStatus returns the feature levels of the cluster and its members; linearizable.
	// FinishUpgrade activates the highest level that all members support.
	UpgradeStatus(ctx context.Context) (*conclavepb.UpgradeStatusResponse, error)
	FinishUpgrade(ctx context.Context) (*conclavepb.UpgradeStatusResponse, error)
}

// FollowBackend serves the Follow service, and the relay to a followed cluster.
type FollowBackend interface {
	// Following returns the cluster that this one copies, nil for none. It does not block; it
	// is called for each request about keys.
	Following() *member.Following
	// AwaitRevision returns once this member's state has reached a revision.
	AwaitRevision(ctx context.Context, revision int64) error
	// FollowStatus returns which cluster this one follows; linearizable. FollowStep commits one
	// step of that. FollowKeys sends the existing keys in parts.
	FollowStatus(ctx context.Context, r *conclavepb.FollowStatusRequest) (*conclavepb.FollowStatusResponse, error)
	FollowStep(ctx context.Context, r *conclavepb.FollowStep) (*conclavepb.FollowStatusResponse, error)
	FollowKeys(ctx context.Context, send func(*conclavepb.FollowKeysResponse) error) error
}

// AuditBackend serves the Audit service.
type AuditBackend interface {
	// Anchors returns what the cluster has recorded about a member's audit log; linearizable.
	Anchors(ctx context.Context, r *conclavepb.AnchorsRequest) (*conclavepb.AnchorsResponse, error)
}

// TimelineBackend serves the Timeline service.
type TimelineBackend interface {
	// LookupTimes maps a time to a revision, and revisions to times; linearizable.
	LookupTimes(ctx context.Context, r *conclavepb.LookupRequest) (*conclavepb.LookupResponse, error)
}

// StatusBackend describes this member, for the interceptor, health checks and debug reports.
type StatusBackend interface {
	// Alarms returns all alarms in this member's own state, without quorum.
	Alarms(ctx context.Context) (*pb.AlarmResponse, error)
	// RaftReport describes this member's view of itself and the others, without quorum and without
	// waiting. The caller may change the result.
	RaftReport() *conclavepb.RaftReport
	// Stuck returns how long the current write to the log has taken so far; 0 if there is none.
	// It does not block.
	Stuck() time.Duration
	// Hung is like Stuck, but is 0 if a restart would not help, as during a stall that the other members share.
	Hung() time.Duration

	// Leader returns the ID of the leader that this member knows, 0 for none. It does not
	// block; it is called once per request with the metadata `hasleader`.
	Leader() uint64
	// LeaderChanged returns a channel that is closed at the next change of leadership.
	LeaderChanged() <-chan struct{}
	// Damaged reports whether this member's data differ from a majority's; then it must serve
	// no request for keys. Corrupt reports whether it cannot serve clients, because of that
	// or because a user raised the alarm CORRUPT. Neither blocks; Damaged is called once per
	// request.
	Damaged() bool
	Corrupt() bool
	// Repairing returns an error while this member has damaged values, and clients should use another
	// one. LostKeys describes the lost values that the caller may read. Neither blocks.
	Repairing() error
	LostKeys(ctx context.Context) []string
	// IsLearner reports whether this member has no vote. It does not block; it is called once
	// per request.
	IsLearner() bool
	// ClusterVersion returns the committed cluster version ("3.7.0"), or "not_decided" until it
	// is known. It does not block.
	ClusterVersion() string
}
