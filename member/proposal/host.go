package proposal

import (
	"context"
	"time"

	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/member/shares"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// A Host is the member that a Proposer works for. Several goroutines call it at once.
type Host interface {
	// CheckLevel refuses a kind of request that some member of the cluster may not
	// understand.
	CheckLevel(kind fsm.Kind) error
	// CompleteResponse reads the parts of a response that were left out while the request
	// was applied.
	CompleteResponse(ctx context.Context, deferred *kv.Deferred) error
	// TimeoutError returns the error for a request that got no outcome in time.
	TimeoutError() error
	// DiskRoom returns how many more bytes may wait for the state file. behind means that the backlog is so
	// large that callers must share that budget. It does not block.
	DiskRoom() (left int64, behind bool)
	// Caller identifies the client of a request. It does not block.
	Caller(ctx context.Context) shares.Caller
	// RoundTrip returns the ping time to the other members. Zero means unknown.
	RoundTrip() time.Duration
	// Forward sends a message to Proposer.AnswerForward of the leader.
	Forward(ctx context.Context, leader uint64, message []byte) ([]byte, error)
}
