package grpcloop

import (
	"errors"
	"sync"
	"time"
)

// Many clients make one call at a time. Their handlers run on the goroutine that reads the
// connection, because waking another one takes longer than most of them. Meanwhile nobody reads. If
// a handler takes long, the sweeper starts a goroutine that reads on, and the first one only ends
// its handler.

const (
	// aloneCalls is how many calls in a row have to come alone before this begins.
	aloneCalls = 16
	// slowCalls is how many of them a handler that took long cancels out. So this goes on through the
	// hiccups of a busy machine, but at most one call in a hundred keeps the connection from being read.
	slowCalls = 100
	// mostCalls bounds how many count.
	mostCalls = 5 * slowCalls
	// sweepInterval is the time between two looks of the sweeper. A handler that it sees twice
	// takes long.
	sweepInterval = 2 * time.Millisecond
)

// errRelieved: another goroutine reads the connection.
var errRelieved = errors.New("grpcloop: another goroutine reads on")

// serve runs the handler of a unary call.
func (c *conn) serve(call *call) error {
	if !c.alone() {
		c.start(call)
		return nil
	}
	c.here.Store(call)
	if !c.swept.Load() {
		c.sweeper.add(c)
	}
	call.run()
	if !c.here.CompareAndSwap(call, nil) {
		return errRelieved
	}
	return nil
}

// alone reports whether the client makes one call at a time, and now waits for one.
func (c *conn) alone() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.calls)-c.streams != 1 || c.reader.Buffered() > 0 {
		c.lonely = min(c.lonely, 0)
	} else {
		c.lonely = min(c.lonely+1, mostCalls)
	}
	return c.lonely > aloneCalls
}

// tookLong notes that a handler has kept the connection from being read.
func (c *conn) tookLong() { c.lonely -= slowCalls }

// A sweeper looks at the connections whose readers run handlers. It runs only while there are some.
type sweeper struct {
	*Server
	mu    sync.Mutex
	conns map[*conn]*call // with the call of the last look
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

// sweep takes a look at each connection. It returns false when there are none left.
func (s *sweeper) sweep() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c, before := range s.conns {
		now := c.here.Load()
		if now != before {
			s.conns[c] = now
			continue
		}
		// The client makes no calls any more, or this one takes long.
		c.swept.Store(false)
		if now = c.here.Load(); now != before {
			c.swept.Store(true) // a call has begun just now
			continue
		}
		delete(s.conns, c)
		if now != nil && c.here.CompareAndSwap(now, nil) {
			s.running.Go(func() {
				c.tookLong()
				c.read()
			})
		}
	}
	return len(s.conns) > 0
}
