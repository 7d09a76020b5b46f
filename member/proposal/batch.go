package proposal

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/member/shares"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// Bounds of one batch. A batch becomes one raft entry, so they also bound one message to a
// follower and one write to the log.
const (
	batchBytes    = 1 << 20
	batchRequests = 4096
)

// fullBytes is the size at which a batch takes no further request. The batches in flight, and the entries that
// Raft reads at once, are bounded in number, so a member with little memory makes them smaller.
var fullBytes = int(max(budget.Scaled(batchBytes), batchBytes/2))

// A batch is a group of requests that are proposed and applied as one log entry.
type batch struct {
	id        uint64
	createdAt time.Time // of its oldest request; how long it may wait counts from here
	payload   []byte    // encoded requests without the entry's header
	waiters   []*waiter
	weight    weight // total of all requests
	checkedAt uint64 // the lowest certificateCheck.index of its requests; 0: none can be stale

	mu       sync.Mutex
	term     uint64        // term of the newest attempt, 0 before the first
	lost     chan struct{} // closed when that attempt will never be applied
	done     chan struct{} // closed when the results were delivered
	finished bool
}

func newBatch(id uint64) *batch {
	return &batch{id: id, createdAt: time.Now(), done: make(chan struct{})}
}

func (b *batch) full() bool {
	return b.size() >= fullBytes || len(b.waiters) >= batchRequests || b.weight.keys >= heavyKeys
}

// size is the memory that the batch takes before and after it is applied, in bytes.
func (b *batch) size() int { return len(b.payload) + b.weight.bytes }

// attempt records that the batch is proposed in term. The channel is closed when that attempt
// can no longer succeed.
func (b *batch) attempt(term uint64) <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.term = term
	b.lost = make(chan struct{})
	return b.lost
}

// markLost ends the attempt of term, because members skipped the entry or a later term has begun
// without it.
func (b *batch) markLost(term uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.finished || b.lost == nil || b.term > term {
		return
	}
	close(b.lost)
	b.lost = nil
}

// markRejected ends the newest attempt, which was definitely not proposed.
func (b *batch) markRejected() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.lost = nil
}

// mayBeInLog reports whether the newest attempt may be in the log, or may still get there.
func (b *batch) mayBeInLog() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.lost != nil
}

// deliver answers all requests, unless they were answered before.
func (b *batch) deliver(results []fsm.Result) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.finished {
		drop(results)
		return
	}
	b.finished = true
	for _, w := range b.waiters {
		var own fsm.Result
		own, results = w.takeResult(results)
		w.deliver(own)
	}
	close(b.done)
}

// fail answers all requests with err, unless they were answered before.
func (b *batch) fail(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.finished {
		return
	}
	b.finished = true
	for _, w := range b.waiters {
		w.deliver(fsm.Result{Err: err})
	}
	close(b.done)
}

// A waiter waits for the result of one request, and may give up before it comes.
type waiter struct {
	result    chan fsm.Result // capacity 1
	abandoned atomic.Bool
	heavy     *shares.Semaphore // ends with the response; nil: none

	certificate certificateCheck
	payloadEnd  int             // where the request ends in the payload of its batch
	groupSize   int             // see weight.groupSize
	delayed     *delayedRequest // the request while it is in no batch; guarded by Proposer.mu
}

func newWaiter() *waiter { return &waiter{result: make(chan fsm.Result, 1)} }

// deliver passes the result on. It is called once.
func (w *waiter) deliver(r fsm.Result) {
	w.releaseHeavy()
	w.result <- r
	if w.abandoned.Load() {
		w.dropResult()
	}
}

// abandon stops waiting. The result is dropped, even if it comes later.
func (w *waiter) abandon() {
	w.abandoned.Store(true)
	w.dropResult()
}

func (w *waiter) dropResult() {
	select {
	case r := <-w.result:
		r.Owed.Drop()
	default:
	}
}

// buffers are memory of an answered batch that a later one uses again.
type buffers struct {
	payload []byte
	waiters []*waiter
}

// release returns the buffers of a batch that was answered.
func (b *batch) release() buffers {
	b.mu.Lock()
	defer b.mu.Unlock()
	old := buffers{b.payload[:0], b.waiters[:0]}
	clear(b.waiters)
	b.payload = nil
	b.waiters = nil
	return old
}
