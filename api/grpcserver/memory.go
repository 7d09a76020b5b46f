package grpcserver

import (
	"context"
	"net/http"
	"slices"

	"golang.org/x/net/http2"

	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/base/refusal"
)

// Estimates of memory, in bytes.
const (
	callBytes    = 640      // a call without its headers and its handler
	handlerBytes = 16 << 10 // the goroutine of a unary call, and a short response
	streamBytes  = 19 << 10 // the goroutines of a stream, and a streamBuffer in each direction
	streamBuffer = 2 << 10
	bufferBytes  = 64 // an element of call.pending, without its data

	// messageCopies is how often a message is in memory: as received, decoded, and twice more if it is stored.
	messageCopies = 4
)

// exemptWindows bounds the memory of a connection's exempt calls, in stream windows.
const exemptWindows = 3

// connMemory is a connection's part of the budget. The conn's mu protects it.
type connMemory struct {
	allowance *allowance // never changes

	queuedPool, requestPool, streamPool pool

	shortCalls, longCalls waitQueue
	exempt                []*call // have exceeded the budget; at most one for each method
	holds                 int     // calls that have a hold

	headerBuffers budget.Hold // for the longest header block so far: the decoder keeps its buffer
	writeBuffers  budget.Hold // as of the last check
}

// callMemory is a call's part of the budget. The conn's mu protects it.
type callMemory struct {
	overhead charge       // with its headers
	input    charge       // data that came without being admitted
	work     charge       // the handler of a unary call, with a short message
	unsent   charge       // the responses of a stream
	hold     *budget.Hold // a message that is long, or had to wait
	admitted int          // the length of the message that work or hold is for, with its prefix
}

func (c *conn) initMemory() {
	c.queuedPool = pool{kind: budget.Queued, included: c.allowance.queued}
	c.requestPool = pool{kind: budget.Requests, included: c.allowance.requests}
	c.streamPool = pool{kind: budget.Streams}
	c.headerBuffers = c.holdFor(c.baseCtx, budget.Connections)
	c.writeBuffers = c.holdFor(c.baseCtx, budget.Connections)
}

// trimPools returns unused memory to the budget. c.mu is held.
func (c *conn) trimPools() {
	c.queuedPool.trim()
	c.requestPool.trim()
	c.streamPool.trim()
}

// windowFor returns how much a client may send on a stream before the server admits it. At least several
// hundred such windows fit one client's share of the budget.
func windowFor(b *budget.Budget) int {
	const windowsInLimit = 8192
	if b == nil || b.Limit() == 0 {
		return streamWindow
	}
	// A client may use initialWindow before it has seen the server's settings.
	return int(min(max(b.Limit()/windowsInLimit, initialWindow), streamWindow))
}

func (s *Server) holdFor(ctx context.Context, kind budget.Kind) budget.Hold {
	m := &s.opts.Memory
	if m.Budget == nil {
		return budget.Hold{}
	}
	return m.Budget.Hold(kind, m.Client(ctx))
}

func (c *call) newHold(kind budget.Kind) budget.Hold { return c.conn.holdFor(c.request.ctx, kind) }

// reserveHeaders counts n bytes for a header block that continues in another frame. The connection cannot proceed
// without decoding the block, so it ends if they are not available.
func (c *conn) reserveHeaders(n int64) error {
	missing := n - maxCachedHeaderSize - c.headerBuffers.Bytes()
	if missing <= 0 || c.headerBuffers.TryGrow(missing) {
		return nil
	}
	c.opts.Memory.Refused.Report(c.baseCtx, refusal.Memory)
	return floodError("not enough memory for a long header block")
}

// reserve counts a new call, or refuses it. conn.mu is held.
func (c *call) reserve(headerBytes int64) bool {
	owner := c.conn
	c.overhead.pool = &owner.queuedPool
	c.input.pool = &owner.queuedPool
	c.work.pool = &owner.requestPool
	c.unsent.pool = &owner.streamPool
	c.receivedAt = owner.checks

	n := callBytes + headerBytes
	lacking := refusal.Memory
	switch {
	case c.request.needsStream():
		c.overhead.pool = &owner.streamPool
		n += streamBytes
		lacking = refusal.Streams
	case c.request.method.blocking:
		c.overhead.pool = &owner.streamPool
		c.work.pool = &owner.streamPool
		lacking = refusal.Streams
	}

	if !c.raise(&c.overhead, n) {
		c.rejectExhausted(lacking)
		return false
	}
	return true
}

// raise is tryRaise, followed by raiseExempt. conn.mu is held.
func (c *call) raise(ch *charge, n int64) bool { return c.tryRaise(ch, n) || c.raiseExempt(ch, n) }

// raiseExempt lets one small call of each method exceed the budget. So a flood of calls does not stop the
// connection's calls of other methods. conn.mu is held.
func (c *call) raiseExempt(ch *charge, n int64) bool {
	owner := c.conn
	total := c.charged() - ch.bytes + n
	for _, other := range owner.exempt {
		if other == c {
			continue
		}
		if other.request.method == c.request.method {
			return false
		}
		total += other.charged()
	}
	if total > int64(exemptWindows*owner.receiveWindow) {
		return false
	}

	if !slices.Contains(owner.exempt, c) {
		if !c.takeExemption() {
			return false
		}
		owner.exempt = append(owner.exempt, c)
	}

	c.forceRaise(ch, n)
	return true
}

func (c *call) charged() int64 { return c.overhead.bytes + c.input.bytes + c.work.bytes }

// rejectExhausted refuses an open call whose handler has not started. conn.mu is held.
func (c *call) rejectExhausted(lacking refusal.Resource) {
	owner := c.conn
	owner.opts.Memory.Refused.Report(c.request.ctx, lacking)
	switch {
	case c.request.plain != nil:
		_ = owner.framer.WriteRSTStream(c.id, http2.ErrCodeRefusedStream)
		owner.removeCall(c)
	case c.request.needsStream():
		owner.setStatus(c, owner.opts.Memory.exhaustedStream(), http.StatusOK)
	default:
		owner.setStatus(c, owner.opts.Memory.Exhausted, http.StatusOK)
	}
	c.cancel()
}

// interrupt resets an open call whose handler has started. gRPC's clients report the code Internal, which does
// not suggest that the call had no effect, and after which etcd's client resumes a watch. conn.mu is held.
func (c *call) interrupt(lacking refusal.Resource) {
	owner := c.conn
	owner.opts.Memory.Refused.Report(c.request.ctx, lacking)
	_ = owner.framer.WriteRSTStream(c.id, http2.ErrCodeInternal)
	owner.abandon(c)
}

// keepHold replaces the hold for the call's message. conn.mu is held.
func (c *call) keepHold(hold *budget.Hold) {
	c.releaseHold()
	c.hold = hold
	c.conn.holds++
	c.conn.checkSoon()
}

// releaseHold reverses keepHold. conn.mu is held.
func (c *call) releaseHold() {
	if c.hold != nil {
		c.hold.Release()
		c.hold = nil
		c.conn.holds--
	}
}

// lowerWork lowers the memory of a call's handler and message to at most n bytes. conn.mu is held.
func (c *call) lowerWork(n int64) {
	c.conn.lower(&c.work, n)
	if c.hold != nil {
		c.hold.Shrink(c.hold.Bytes() - n)
	}
}

// releaseMemory is called when a call is closed and has no running handler. conn.mu is held.
func (c *call) releaseMemory() {
	owner := c.conn
	c.body = nil
	c.leaveQueue()
	c.releaseHold()
	for _, ch := range [...]*charge{&c.overhead, &c.input, &c.work, &c.unsent} {
		owner.lower(ch, 0)
	}
	if i := slices.Index(owner.exempt, c); i >= 0 {
		owner.exempt = slices.Delete(owner.exempt, i, i+1)
		c.returnExemption()
		owner.trimPools() // or other calls would reuse what exceeded the budget
	}
}
