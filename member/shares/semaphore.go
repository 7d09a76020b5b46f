package shares

import (
	"context"
	"sync"
	"sync/atomic"
)

// A Semaphore is held by one request at a time, or by as many as there are Seats. Waiting callers
// acquire it in fair order. While nobody waits, it takes no lock.
type Semaphore struct {
	Seats int // 0: one

	held    atomic.Int32
	waiting atomic.Int32 // requests in the queue that have not gone

	mu    sync.Mutex
	queue Queue[*place]
}

// A place is that of one waiting request.
type place struct {
	ready chan struct{} // closed when the request holds the semaphore
	gone  bool
	flow  Flow
}

// Begin waits until the request holds the semaphore, which End releases. The error is that of ctx.
func (s *Semaphore) Begin(ctx context.Context, f Flow) error {
	if s.waiting.Load() == 0 && s.take() {
		return nil
	}
	p := &place{ready: make(chan struct{}), flow: f}
	s.mu.Lock()
	s.queue.Push(f, 1, p)
	s.waiting.Add(1)
	s.pass() // an End that did not see the request has left its seat
	s.mu.Unlock()
	select {
	case <-p.ready:
		return nil
	case <-ctx.Done():
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-p.ready: // at the same moment
		s.held.Add(-1)
		s.pass()
	default:
		p.gone = true
		s.waiting.Add(-1)
		s.sweep()
	}
	return ctx.Err()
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
		s.waiting.Add(-1)
		close(next.ready)
	}
}

// sweep drops the places of canceled requests once they are the majority, so that clients that keep retrying
// take no memory. mu is held.
func (s *Semaphore) sweep() {
	if gone := s.queue.Len() - int(s.waiting.Load()); gone < 64 || 2*gone < s.queue.Len() {
		return
	}
	var kept Queue[*place]
	for p, ok := s.queue.Pop(); ok; p, ok = s.queue.Pop() {
		if !p.gone {
			kept.Push(p.flow, 1, p)
		}
	}
	s.queue = kept
}
