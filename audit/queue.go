package audit

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

// ErrUnavailable means that a request was not executed, because it cannot be recorded at
// present.
var ErrUnavailable = errors.New("the audit log cannot be written, and requests that it misses are refused")

// Bounds of the queue.
const (
	maxRecords = 16 << 10
	maxBytes   = 16 << 20
	// stallTimeout is how long a request waits for room before it is rejected.
	stallTimeout = time.Second
	// retainedCapacity is how much capacity an empty queue keeps, in records.
	retainedCapacity = 2 << 10
)

// queue buffers records for the writer.
type queue struct {
	maxRecords int           // capacity in records: maxRecords, except in tests
	maxBytes   int64         // capacity in bytes: maxBytes, except in tests
	ready      chan struct{} // signals the writer that records are queued

	mu            sync.Mutex
	list          []Record
	bytes         int64
	reserved      int           // slots reserved for admitted requests
	reservedBytes int64         // bytes reserved for their records
	spaceFreed    chan struct{} // closed when there is room; nil: nobody waits
	failing       bool          // nothing can be written
	closed        bool
	dropped       uint64 // since the last drain
	lost          uint64 // since the start

	// Running totals: records passed to add, those covered by the last drain, and those whose outcome is in the
	// output, either as a line or as part of a "dropped" event.
	offered, drained, flushed uint64
}

func newQueue() *queue {
	return &queue{maxRecords: maxRecords, maxBytes: maxBytes, ready: make(chan struct{}, 1)}
}

// full reports whether there is no space for a record of weight bytes. The caller holds mu.
func (q *queue) full(weight int64) bool {
	return len(q.list)+q.reserved >= q.maxRecords || q.bytes+q.reservedBytes+weight > q.maxBytes
}

// add queues a record, or counts it as dropped.
func (q *queue) add(r *Record) {
	r.clip()
	weight := r.weight()

	q.mu.Lock()
	q.offered++
	hasReservation := r.reserved > 0
	if hasReservation {
		q.reserved--
		q.reservedBytes -= r.reserved
	}

	if q.closed || (!hasReservation && q.full(weight)) {
		q.dropped++
		q.lost++
		q.mu.Unlock()
		return
	}

	q.list = append(q.list, *r)
	q.bytes += weight
	wasEmpty := len(q.list) == 1
	q.mu.Unlock()

	if wasEmpty {
		wait.Signal(q.ready)
	}
}

// reserve reserves room for the record of a request, or returns an error if there is none in time.
func (q *queue) reserve(ctx context.Context, r *Record) error {
	r.clip()
	weight := r.weight()

	var timeout <-chan time.Time
	for {
		spaceFreed, err := q.tryReserve(weight)
		if spaceFreed == nil {
			if err == nil {
				r.reserved = weight
			}
			return err
		}

		if timeout == nil {
			timeout = time.After(stallTimeout)
		}
		select {
		case <-spaceFreed:
		case <-ctx.Done():
			return ctx.Err()
		case <-timeout:
			return ErrUnavailable
		}
	}
}

// tryReserve reserves room. If there is none, it returns a channel that is closed when there may be
// some.
func (q *queue) tryReserve(weight int64) (spaceFreed <-chan struct{}, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.failing || q.closed:
		return nil, ErrUnavailable
	case !q.full(weight):
		q.reserved++
		q.reservedBytes += weight
		return nil, nil
	}
	if q.spaceFreed == nil {
		q.spaceFreed = make(chan struct{})
	}
	return q.spaceFreed, nil
}

// drain returns the queued records, and gives the queue the writer's previous list for new ones.
func (q *queue) drain(recycled []Record) (list []Record, dropped uint64) {
	clear(recycled) // releases the keys for garbage collection
	if recycled = recycled[:0]; cap(recycled) > retainedCapacity {
		recycled = nil
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	list, q.list, q.bytes = q.list, recycled, 0
	dropped, q.dropped = q.dropped, 0
	q.drained = q.offered
	q.signalSpaceFreed()
	return list, dropped
}

// signalSpaceFreed wakes the requests that wait for space. The caller holds mu.
func (q *queue) signalSpaceFreed() {
	if q.spaceFreed != nil {
		close(q.spaceFreed)
		q.spaceFreed = nil
	}
}

// setFailing notes whether writes fail at present.
func (q *queue) setFailing(failing bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.failing = failing
	if failing {
		q.signalSpaceFreed() // waiting requests fail immediately
	}
}

func (q *queue) isFailing() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.failing
}

// close refuses further records.
func (q *queue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	q.signalSpaceFreed()
}

// countLost counts records that the writer took and could not write.
func (q *queue) countLost(n uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.lost += n
}

func (q *queue) state() (waiting int, lost uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.list), q.lost
}

// markFlushed notes that everything from the last drain is written.
func (q *queue) markFlushed() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.flushed = q.drained
}

func (q *queue) progress() (offered, settled uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.offered, q.flushed
}
