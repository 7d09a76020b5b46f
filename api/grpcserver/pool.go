package grpcserver

import "github.com/conclave-kv/conclave/internal/base/budget"

const (
	// maxPrealloc is how many bytes a pool takes from the budget beyond what it needs.
	maxPrealloc = 256 << 10
	// maxUnused is how many unused bytes a pool keeps until the connection's next check.
	maxUnused = 2 << 20
)

// A pool is a connection's memory of one kind. It takes that from the budget in chunks, so that a short call
// only adds and subtracts a number. The conn's mu protects it.
type pool struct {
	kind     budget.Kind
	included int64 // in the fixed cost of a connection
	held     int64 // in chunks
	used     int64
	chunks   []chunk
}

// A chunk is a hold of its own, because the budget would treat one growing hold as one large request.
type chunk struct {
	hold  budget.Hold
	bytes int64
}

// A charge is the part of a pool that one thing uses.
type charge struct {
	pool  *pool
	bytes int64
}

func (p *pool) unused() int64 { return p.included + p.held - p.used }

func (p *pool) add(hold budget.Hold, bytes int64) {
	p.chunks = append(p.chunks, chunk{hold, bytes})
	p.held += bytes
}

// trim returns the unused memory to the budget.
func (p *pool) trim() {
	for p.held > 0 && p.unused() > 0 {
		last := &p.chunks[len(p.chunks)-1]
		n := min(last.bytes, p.unused())
		last.hold.Shrink(n)
		last.bytes -= n
		p.held -= n
		if last.bytes == 0 {
			p.chunks = p.chunks[:len(p.chunks)-1]
		}
	}
}

func (ch *charge) set(n int64) {
	ch.pool.used += n - ch.bytes
	ch.bytes = n
}

// missing returns how many bytes the pool lacks for a charge of n bytes.
func (ch *charge) missing(n int64) int64 { return n - ch.bytes - ch.pool.unused() }

// tryRaise raises a charge to at least n bytes, and reports whether the budget allowed it. conn.mu is held.
func (c *call) tryRaise(ch *charge, n int64) bool {
	if missing := ch.missing(n); missing > 0 {
		hold := c.newHold(ch.pool.kind)
		size := missing + min(ch.pool.held/2, maxPrealloc)
		if !hold.TryGrow(size) {
			return false
		}
		ch.pool.add(hold, size)
		c.conn.checkSoon()
	}
	ch.set(max(ch.bytes, n))
	return true
}

// forceRaise is tryRaise without the budget's consent. conn.mu is held.
func (c *call) forceRaise(ch *charge, n int64) {
	if missing := ch.missing(n); missing > 0 {
		hold := c.newHold(ch.pool.kind)
		hold.Force(missing)
		ch.pool.add(hold, missing)
		c.conn.checkSoon()
	}
	ch.set(max(ch.bytes, n))
}

// lower lowers a charge to at most n bytes. c.mu is held.
func (c *conn) lower(ch *charge, n int64) {
	if ch.bytes <= n {
		return
	}
	ch.set(n)
	switch p := ch.pool; {
	case p.held == 0:
	case c.ended || c.shortCalls.Len() > 0 || p.unused() > maxUnused:
		p.trim()
	default:
		c.checkSoon()
	}
}
