package fair

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
)

// The most requests that wait for an Anonymous semaphore, in total and of one client.
const (
	maxWaiting      = 1000
	maxWaitingOfOne = maxWaiting / 4
)

// ErrBusy means that too many requests wait for an Anonymous semaphore.
var ErrBusy = errors.New("too many requests are waiting")

// A Semaphore is held by one request at a time, or by as many as there are Seats. Waiting clients
// acquire it in fair order. While nobody waits, it takes no lock.
type Semaphore struct {
	Seats int // 0: one

	held    atomic.Int32
	waiting atomic.Int32 // queued requests that are not canceled

	mu        sync.Mutex
	queue     Queue[*place]
	waitingOf map[Client]int // nil unless the semaphore is Anonymous
}

// Anonymous returns a Semaphore for clients that have not authenticated yet. Its queue is bounded. A new client
// waits for one turn of each other client, so that a stream of new addresses cannot starve those.
func Anonymous(seats int) *Semaphore {
	return &Semaphore{Seats: seats, queue: Queue[*place]{delay: 1}, waitingOf: make(map[Client]int)}
}

// A place is the queue entry of one waiting request.
type place struct {
	ready chan struct{} // closed when the request holds the semaphore
	gone  bool          // the request was canceled
	flow  Flow
}

// Begin waits until the request holds the semaphore, which End releases. Errors: those of ctx, and
// ErrBusy if the semaphore is Anonymous.
func (s *Semaphore) Begin(ctx context.Context, f Flow) error {
	if s.waiting.Load() == 0 && s.take() {
		return nil
	}

	p, err := s.enqueue(f)
	if err != nil {
		return err
	}

	select {
	case <-p.ready:
		return nil
	case <-ctx.Done():
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-p.ready: // granted just as ctx was canceled: pass the seat on
		s.held.Add(-1)
		s.pass()
	default:
		p.gone = true
		s.count(f.Caller, -1)
		s.sweep()
	}
	return ctx.Err()
}

// enqueue adds a request to the queue, unless that is full.
func (s *Semaphore) enqueue(f Flow) (*place, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	bounded := s.waitingOf != nil
	full := s.waiting.Load() >= maxWaiting || s.waitingOf[f.Caller] >= maxWaitingOfOne
	if bounded && full {
		return nil, ErrBusy
	}

	p := &place{ready: make(chan struct{}), flow: f}
	s.queue.Push(f, 1, p)
	s.count(f.Caller, 1)
	s.pass() // a concurrent End may have freed a seat without seeing this request
	return p, nil
}

// count changes the number of a client's waiting requests. mu is held.
func (s *Semaphore) count(c Client, change int32) {
	s.waiting.Add(change)
	if s.waitingOf == nil {
		return
	}

	s.waitingOf[c] += int(change)
	if s.waitingOf[c] == 0 {
		delete(s.waitingOf, c)
	}
}

// End releases the semaphore.
func (s *Semaphore) End() {
	s.held.Add(-1)
	if s.waiting.Load() > 0 {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.pass()
	}
}

// Waiting returns how many requests hold the semaphore or wait for it.
func (s *Semaphore) Waiting() int { return int(s.held.Load() + s.waiting.Load()) }

// take takes a seat if one is free.
func (s *Semaphore) take() bool {
	for {
		held := s.held.Load()
		if int(held) >= max(s.Seats, 1) {
			return false
		}
		if s.held.CompareAndSwap(held, held+1) {
			return true
		}
	}
}

// pass gives free seats to the next waiters. mu is held.
func (s *Semaphore) pass() {
	for s.waiting.Load() > 0 && s.take() {
		next, _ := s.queue.Pop()
		for next.gone {
			next, _ = s.queue.Pop()
		}
		s.count(next.flow.Caller, -1)
		close(next.ready)
	}
}

// sweep drops the places of canceled requests once they are the majority, so that clients that keep retrying
// take no memory. mu is held.
func (s *Semaphore) sweep() {
	if canceled := s.queue.Len() - int(s.waiting.Load()); canceled < 64 || 2*canceled < s.queue.Len() {
		return
	}

	kept := Queue[*place]{delay: s.queue.delay}
	for p, ok := s.queue.Pop(); ok; p, ok = s.queue.Pop() {
		if !p.gone {
			kept.Push(p.flow, 1, p)
		}
	}
	s.queue = kept
}
