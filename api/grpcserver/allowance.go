package grpcserver

import (
	"math"
	"sync"
)

// An allowance is the memory that a connection uses without asking the budget, in bytes.
type allowance struct {
	readBuffer       int
	fill             int   // taken out of waiting messages for one write
	spare            int   // the largest write buffer that is kept for the next write
	queued, requests int64 // for short calls
}

var (
	// largeAllowance makes a busy connection fast. Only a limited number of connections have it.
	largeAllowance = &allowance{readBuffer: 32 << 10, fill: maxFill, spare: 2 * maxFill, queued: 12 << 10, requests: 20 << 10}
	// smallAllowance is for all others. The listener counts it in the fixed cost of a connection.
	smallAllowance = &allowance{readBuffer: 2 << 10, fill: maxFrame, spare: 1 << 10, queued: 2 << 10}
)

// A sharedBuffer has room for a frame of a small-allowance connection, and for the short frames around it.
type sharedBuffer [maxFrame + 2<<10]byte

// sharedBuffers are for the long writes of small-allowance connections, which would otherwise allocate all that they send.
var sharedBuffers = sync.Pool{New: func() any { return new(sharedBuffer) }}

// borrowBuffer prepares the output for n more bytes. c.mu is held.
func (c *conn) borrowBuffer(n int) {
	if n > c.allowance.spare && cap(c.out) < len(sharedBuffer{}) {
		c.out = append(sharedBuffers.Get().(*sharedBuffer)[:0], c.out...)
	}
}

// keepBuffer keeps the buffer of a finished write for another one. c.mu is held.
func (c *conn) keepBuffer(b buffer) {
	switch {
	case cap(b) <= c.allowance.spare:
		c.spare = b
	case cap(b) == len(sharedBuffer{}):
		sharedBuffers.Put((*sharedBuffer)(b[:cap(b)]))
	}
}

// maxLargeConns returns how many connections may have the large allowance: 256 with a limit of 512 MiB.
func (s *Server) maxLargeConns() int64 {
	const limitPerConnection, least = 2 << 20, 32

	b := s.opts.Memory.Budget
	if b == nil || b.Limit() == 0 {
		return math.MaxInt64
	}
	return max(b.Limit()/limitPerConnection, least)
}

// takeAllowance returns the allowance of a new connection.
func (s *Server) takeAllowance() *allowance {
	if s.largeConns.Add(1) > s.maxLargeConns() {
		s.largeConns.Add(-1)
		return smallAllowance
	}
	return largeAllowance
}

// returnAllowance reverses takeAllowance.
func (s *Server) returnAllowance(a *allowance) {
	if a == largeAllowance {
		s.largeConns.Add(-1)
	}
}

// takeExemption reports whether another call may exceed the budget. Small-allowance connections share a limited number of
// exemptions, because thousands of them may call at once.
func (c *call) takeExemption() bool {
	owner := c.conn
	if owner.allowance == largeAllowance {
		return true
	}

	limit := owner.maxLargeConns()
	if c.overhead.pool == &owner.streamPool { // may never end, so it must leave some for short calls
		limit /= 2
	}
	if owner.smallExemptions.Add(1) > limit {
		owner.smallExemptions.Add(-1)
		return false
	}
	return true
}

// returnExemption reverses takeExemption.
func (c *call) returnExemption() {
	if c.conn.allowance == smallAllowance {
		c.conn.smallExemptions.Add(-1)
	}
}
