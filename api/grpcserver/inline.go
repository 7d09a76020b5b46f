package grpcserver

import (
	"errors"
	"sync"
	"time"
)

// Many clients make one call at a time. Their handlers run inline, on the goroutine that reads the
// connection, because waking another goroutine takes longer than most of them. Meanwhile the
// connection is not read. If a handler is slow, the sweeper starts a new reader, and the old one
// exits after its handler.

const (
	// inlineAfter is the number of consecutive sequential calls after which handlers run inline.
	inlineAfter = 16
	// slowPenalty is how many of them a slow handler cancels out. So inlining survives the hiccups of
	// a busy machine, but at most one call in a hundred blocks the reader.
	slowPenalty = 100
	// maxInlineScore caps the credit that sequential calls can accumulate.
	maxInlineScore = 5 * slowPenalty
	// sweepInterval is the time between two sweeps. A handler that two of them see is slow.
	sweepInterval = 2 * time.Millisecond
)

var errReaderReplaced = errors.New("grpcserver: another goroutine reads the connection")

func (c *conn) serve(call *call) error {
	if !c.sequential() {
		c.start(call)
		return nil
	}
	c.inline.Store(call)
	if !c.swept.Load() {
		c.sweeper.add(c)
	}
	call.run()
	if !c.inline.CompareAndSwap(call, nil) {
		return errReaderReplaced
	}
	return nil
}

// sequential reports whether the client makes one call at a time, and now waits for one.
func (c *conn) sequential() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.calls)-c.streams != 1 || c.reader.Buffered() > 0 {
		c.inlineScore = min(c.inlineScore, 0)
	} else {
		c.inlineScore = min(c.inlineScore+1, maxInlineScore)
	}
	return c.inlineScore > inlineAfter
}

// penalizeSlow notes that a handler has blocked the reader.
func (c *conn) penalizeSlow() { c.inlineScore -= slowPenalty }

// A sweeper checks the connections with inline handlers. It runs only while there are some.
type sweeper struct {
	*Server
	mu    sync.Mutex
	conns map[*conn]*call // with the call seen by the last sweep
}

func (s *sweeper) add(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.conns) == 0 {
		s.running.Go(s.run)
	}
	c.swept.Store(true)
	s.conns[c] = nil
}

func (s *sweeper) run() {
	for tick := time.NewTicker(sweepInterval); ; <-tick.C {
		if !s.sweep() {
			tick.Stop()
			return
		}
	}
}

// sweep checks each connection. It returns false when there are none left.
func (s *sweeper) sweep() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c, previous := range s.conns {
		current := c.inline.Load()
		if current != previous {
			s.conns[c] = current
			continue
		}

		// The client is idle, or this call is slow.
		c.swept.Store(false)
		if current = c.inline.Load(); current != previous {
			c.swept.Store(true) // a call has begun just now
			continue
		}

		delete(s.conns, c)
		if current != nil && c.inline.CompareAndSwap(current, nil) {
			s.running.Go(func() {
				c.penalizeSlow()
				c.read()
			})
		}
	}
	return len(s.conns) > 0
}
