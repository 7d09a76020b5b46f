package corruption

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// A Host is the member that a Checker works for. Several goroutines call it at once.
type Host interface {
	// View returns this member's newest state. Changed returns a channel that is closed
	// when its members or alarms change.
	View() *fsm.View
	Changed() <-chan struct{}
	// Damaged reports whether this member has the alarm CORRUPT.
	Damaged() bool
	// Leader returns the id of the leader, 0 if none is known. MoveLeader transfers leadership
	// to another member.
	Leader() uint64
	MoveLeader(ctx context.Context, to uint64) error
	// RaiseAlarm and ClearAlarm change the alarms that members raise themselves.
	RaiseAlarm(ctx context.Context, t pb.AlarmType, member uint64) error
	ClearAlarm(ctx context.Context, t pb.AlarmType, member uint64) error
	// Linearize waits until View contains everything that any member acknowledged before the
	// call.
	Linearize(ctx context.Context) error
	// DatabaseBytes returns the bytes in use in the database.
	DatabaseBytes() int64
	// HashHistory hashes this member's history up to a revision. It calls rest to pause between steps, and
	// stops if that returns an error.
	HashHistory(revision int64, rest func() error) (kv.Hash, error)
	// AskHash sends a request to Checker.Answer of another member and returns the answer.
	// Error: ErrUnreachable.
	AskHash(ctx context.Context, member uint64, request []byte) ([]byte, error)
}

var (
	// ErrDiffers: this member's data differ from a majority's.
	ErrDiffers = errors.New("found data inconsistency with peers")
	// ErrUnreachable: there is no connection to the other member.
	ErrUnreachable = errors.New("no connection")
	// errMalformed: another member's request for a hash is malformed.
	errMalformed = errors.New("malformed request for a hash")
)
