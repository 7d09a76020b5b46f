package grpcserver

import (
	"container/list"
	"context"
	"time"

	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/base/refusal"
)

const (
	// shortCallBytes is the memory up to which a unary call is short.
	shortCallBytes = 64 << 10
	// maxExpansion is the highest ratio of DEFLATE: a match of 258 bytes in two bits (RFC 1951, 3.2.5).
	maxExpansion = 258 * 4
	// tinyMessage is the size up to which not even a compressed message of a stream needs admission.
	tinyMessage = 64
)

// A line has unary calls that wait for the memory of their messages, oldest first. One goroutine waits for
// all of them, so a waiting call takes a small part of the memory of a running one.
type line struct {
	list.List      // of *waiter
	served    bool // a goroutine is running serveLine
}

type waiter struct {
	call   *call
	length int   // of the message, with its prefix
	bytes  int64 // of memory
	since  time.Time
	line   *line
	place  *list.Element
}

// messageBytes returns the most memory that a message may need, given its prefix.
func (c *call) messageBytes(format byte, size int) int64 {
	if format == compressed {
		return copies * min(int64(size)*maxExpansion, int64(c.conn.opts.MaxMessage))
	}
	return copies * int64(size)
}

// decompressed corrects the memory of a call, now that the size of its message is known.
func (c *call) decompressed(size int) {
	c.conn.mu.Lock()
	defer c.conn.mu.Unlock()
	c.lowerWork(handlerBytes + c.messageBytes(0, size))
}

// admit gets the memory for the message of a unary call, or queues the call, or refuses it. conn.mu is held.
func (c *call) admit(format byte, size int) {
	conn := c.conn
	needed := handlerBytes + c.messageBytes(format, size)

	var admitted bool
	var queue *line
	switch {
	case c.request.method.blocking:
		admitted = c.raise(&c.work, needed)
	case needed <= shortCallBytes:
		queue = &conn.shortCalls
		admitted = (queue.Len() == 0 && c.tryRaise(&c.work, needed)) || c.raiseExempt(&c.work, needed)
	default:
		queue = &conn.longCalls
		admitted = queue.Len() == 0 && c.tryHold(needed)
	}

	switch {
	case admitted:
		c.admitted = prefix + size
	case queue == nil:
		c.turnAway(refusal.Streams)
	default:
		c.waiter = &waiter{call: c, length: prefix + size, bytes: needed, since: time.Now(), line: queue}
		c.waiter.place = queue.PushBack(c.waiter)
		if !queue.served {
			queue.served = true
			conn.running.Go(func() { conn.serveLine(queue) })
		}
	}
}

// tryHold gets a hold of n bytes if they are available now. conn.mu is held.
func (c *call) tryHold(n int64) bool {
	hold := c.newHold(budget.Requests)
	if !hold.TryGrow(n) {
		return false
	}
	c.keepHold(&hold)
	return true
}

// leaveLine does nothing unless the call waits. conn.mu is held.
func (c *call) leaveLine() {
	if w := c.waiter; w != nil {
		w.line.Remove(w.place)
		c.waiter = nil
	}
}

// serveLine admits calls until the queue is empty. It refuses a call that has waited for the timeout without any
// other call being admitted.
func (c *conn) serveLine(l *line) {
	var lastAdmission time.Time
	for w := c.firstIn(l); w != nil; w = c.firstIn(l) {
		waited := min(time.Since(w.since), time.Since(lastAdmission))
		hold := w.call.awaitHold(w.bytes, c.opts.Memory.Timeout-waited)
		if hold != nil {
			lastAdmission = time.Now()
		}

		if message := c.endWait(w, hold); message != nil && w.call.decode(message) {
			c.start(w.call)
			continue
		}
		c.mu.Lock()
		c.flushSoon() // endWait may have queued a window update or a status
		c.mu.Unlock()
	}
}

// firstIn returns the oldest waiter. If there is none, the caller must stop serving the queue.
func (c *conn) firstIn(l *line) *waiter {
	c.mu.Lock()
	defer c.mu.Unlock()
	if l.Len() == 0 {
		l.served = false
		return nil
	}
	return l.Front().Value.(*waiter)
}

// awaitHold waits for n bytes. It returns nil after the timeout, or when the call ends.
func (c *call) awaitHold(n int64, timeout time.Duration) *budget.Hold {
	hold := c.newHold(budget.Requests)
	if b := c.conn.opts.Memory.Budget; b != nil {
		n = min(n, b.Largest()) // an estimate must not rule out a message that is within MaxMessage
	}
	if hold.TryGrow(n) {
		return &hold
	}

	ctx, cancel := context.WithTimeout(c, timeout)
	defer cancel()
	if hold.Grow(ctx, n) != nil {
		return nil
	}
	return &hold
}

// endWait admits a call, or refuses it if hold is nil. It returns the message if the handler can start.
func (c *conn) endWait(w *waiter, hold *budget.Hold) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()

	call := w.call
	call.leaveLine()
	switch {
	case hold == nil && call.open() && call.expired():
		call.reject(context.DeadlineExceeded)
	case hold == nil && call.open():
		call.turnAway(refusal.Memory)
	case hold == nil:
	case !call.open():
		hold.Release()
	default:
		call.keepHold(hold)
		call.admitted = w.length
		call.receivedAt = c.checks
		c.lower(&call.input, int64(max(cap(call.body)-call.admitted, 0)))
		if call.received {
			return call.takeBody()
		}
		call.invite(len(call.body))
	}
	return nil
}

// invite sends a WINDOW_UPDATE if the client needs one to finish an admitted message, and reports whether it did.
// sent is the number of bytes received so far. conn.mu is held.
func (c *call) invite(sent int) bool {
	missing := max(c.admitted-sent, 0)
	increment := c.unread + missing
	if increment < c.conn.receiveWindow || c.received {
		return false
	}

	increment = min(increment, maxWindow-c.conn.receiveWindow)
	c.unread -= increment
	_ = c.conn.framer.WriteWindowUpdate(c.id, uint32(increment))
	return true
}

// unadmitted returns the size of the stream's next message and its memory, or zeros unless it needs admission.
// conn.mu is held.
func (s *stream) unadmitted() (size int, bytes int64) {
	if s.admitted > 0 || len(s.in) < prefix {
		return 0, 0
	}
	size, _ = s.sizeOf(s.in) // next reports the error
	bytes = s.messageBytes(s.in[0], size)
	if size <= tinyMessage || bytes <= copies*streamBuffer {
		return 0, 0
	}
	return size, bytes
}

// admitNext waits for the memory of the stream's next message, if that is long. conn.mu is held, except
// during the wait.
func (s *stream) admitNext() error {
	c := s.conn
	size, bytes := s.unadmitted()
	if size == 0 {
		return nil
	}

	s.releaseHold()
	c.mu.Unlock()
	hold := s.awaitHold(bytes, c.opts.Memory.Timeout)
	c.mu.Lock()

	if hold != nil && s.open() {
		s.keepHold(hold)
		s.admitted = prefix + size
		s.receivedAt = c.checks
		return nil
	}

	if hold != nil {
		hold.Release()
	}
	if !s.open() || s.expired() {
		return s.closedError()
	}
	c.opts.Memory.Refused.Report(s.request.ctx, refusal.Memory)
	return c.opts.Memory.exhaustedStream().Err()
}
