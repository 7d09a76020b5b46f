package fair

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
)

// The most requests that wait for an Anonymous semaphore, in total and of one client.
const (
	maxWaiting          = 1000
	maxWaitingPerClient = maxWaiting / 4
)

// ErrBusy means that too many requests wait for an Anonymous semaphore.
var ErrBusy = errors.New("too many requests are waiting")

// A Semaphore is held by one request at a time, or by as many as there are Seats. Waiting clients
// acquire it in fair order. While nobody waits, it takes no lock.
type Semaphore struct {
	Seats int // 0: one

	held    atomic.Int32
	waiting atomic.Int32 // queued requests that are not canceled

	mu              sync.Mutex
	queue           Queue[*waiter]
	waitingByClient map[Client]int // nil unless the semaphore is Anonymous
}

// Anonymous returns a Semaphore for clients that have not authenticated yet. Its queue is bounded. A new client
// waits for one turn of each other client, so that a stream of new addresses cannot starve those.
func Anonymous(seats int) *Semaphore {
	return &Semaphore{Seats: seats, queue: Queue[*waiter]{delay: 1}, waitingByClient: make(map[Client]int)}
}

// A waiter is the queue entry of one waiting request.
type waiter struct {
	ready    chan struct{} // closed when the request holds the semaphore
	canceled bool          // the request was canceled
	flow     Flow
}

// Begin waits until the request holds the semaphore, which End releases. Errors: those of ctx, and
// ErrBusy if the semaphore is Anonymous.
func (s *Semaphore) Begin(ctx context.Context, f Flow) error {
	if s.waiting.Load() == 0 && s.tryAcquire() {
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
		s.wakeWaiters()
	default:
		p.canceled = true
		s.addWaiting(f.Caller, -1)
		s.sweep()
	}
	return ctx.Err()
}

// enqueue adds a request to the queue, unless that is full.
func (s *Semaphore) enqueue(f Flow) (*waiter, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	bounded := s.waitingByClient != nil
	full := s.waiting.Load() >= maxWaiting || s.waitingByClient[f.Caller] >= maxWaitingPerClient
	if bounded && full {
		return nil, ErrBusy
	}

	p := &waiter{ready: make(chan struct{}), flow: f}
	s.queue.Push(f, 1, p)
	s.addWaiting(f.Caller, 1)
	s.wakeWaiters() // a concurrent End may have freed a seat without seeing this request
	return p, nil
}

// addWaiting changes the number of a client's waiting requests. mu is held.
func (s *Semaphore) addWaiting(c Client, change int32) {
	s.waiting.Add(change)
	if s.waitingByClient == nil {
		return
	}

	s.waitingByClient[c] += int(change)
	if s.waitingByClient[c] == 0 {
		delete(s.waitingByClient, c)
	}
}

// End releases the semaphore.
func (s *Semaphore) End() {
	s.held.Add(-1)
	if s.waiting.Load() > 0 {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.wakeWaiters()
	}
}

// Waiting returns how many requests hold the semaphore or wait for it.
func (s *Semaphore) Waiting() int { return int(s.held.Load() + s.waiting.Load()) }

// tryAcquire takes a seat if one is free.
func (s *Semaphore) tryAcquire() bool {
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

// wakeWaiters gives free seats to the next waiters. mu is held.
func (s *Semaphore) wakeWaiters() {
	for s.waiting.Load() > 0 && s.tryAcquire() {
		next, _ := s.queue.Pop()
		for next.canceled {
			next, _ = s.queue.Pop()
		}
		s.addWaiting(next.flow.Caller, -1)
		close(next.ready)
	}
}

// sweep drops the places of canceled requests once they are the majority, so that clients that keep retrying
// take no memory. mu is held.
func (s *Semaphore) sweep() {
	if canceled := s.queue.Len() - int(s.waiting.Load()); canceled < 64 || 2*canceled < s.queue.Len() {
		return
	}

	kept := Queue[*waiter]{delay: s.queue.delay}
	for p, ok := s.queue.Pop(); ok; p, ok = s.queue.Pop() {
		if !p.canceled {
			kept.Push(p.flow, 1, p)
		}
	}
	s.queue = kept
}
