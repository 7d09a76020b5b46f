package proposal

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/member/shares"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// The time that a request may wait counts from its arrival. A request that waited in the queue
// while earlier batches timed out does not get the whole time again.
func TestProposer_waitingInQueueCounts(t *testing.T) {
	p := newTestProposer(t)
	b := newBatch(1)
	b.createdAt = time.Now().Add(-2 * time.Minute)
	b.waiters = append(b.waiters, newWaiter())
	ctx, cancel := p.batchContext(b)
	defer cancel()
	if err := ctx.Err(); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("a batch that waited longer than it may still has time: %v", err)
	}

	fresh, cancel := p.batchContext(newBatch(2))
	defer cancel()
	if fresh.Err() != nil {
		t.Fatal("a new batch has no time")
	}
}

// testHost allows every request.
type testHost struct{}

func (testHost) CheckLevel(fsm.Kind) error                            { return nil }
func (testHost) CompleteResponse(context.Context, *kv.Deferred) error { return nil }
func (testHost) TimeoutError() error                                  { return ErrTimeout }
func (testHost) RoundTrip() time.Duration                             { return 0 }
func (testHost) DiskRoom() (int64, bool)                              { return 1 << 30, false }
func (testHost) Forward(context.Context, uint64, []byte) ([]byte, error) {
	return nil, errors.New("alone")
}

// Caller returns the user in ctx.
func (testHost) Caller(ctx context.Context) shares.Caller {
	if id := auth.FromContext(ctx); id != nil {
		return shares.Caller{Name: id.User}
	}
	return shares.Caller{}
}

func newTestProposer(t *testing.T) *Proposer {
	return New(t.Context(), Config{ID: 1, RequestTimeout: time.Minute, FirstBatch: 1}, testHost{})
}
