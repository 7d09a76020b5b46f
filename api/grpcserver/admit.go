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

// A waitQueue has unary calls that wait for the memory of their messages, oldest first. One goroutine waits for
// all of them, so a waiting call takes a small part of the memory of a running one.
type waitQueue struct {
	list.List      // of *waiter
	served    bool // a goroutine is running serveQueue
}

type waiter struct {
	call    *call
	length  int   // of the message, with its prefix
	bytes   int64 // of memory
	since   time.Time
	queue   *waitQueue
	element *list.Element
}

// messageBytes returns the most memory that a message may need, given its prefix.
func (c *call) messageBytes(format byte, size int) int64 {
	if format == flagCompressed {
		return messageCopies * min(int64(size)*maxExpansion, int64(c.conn.opts.MaxMessage))
	}
	return messageCopies * int64(size)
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
	var queue *waitQueue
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
		c.admitted = prefixLen + size
	case queue == nil:
		c.rejectExhausted(refusal.Streams)
	default:
		c.waiter = &waiter{call: c, length: prefixLen + size, bytes: needed, since: time.Now(), queue: queue}
		c.waiter.element = queue.PushBack(c.waiter)
		if !queue.served {
			queue.served = true
			conn.running.Go(func() { conn.serveQueue(queue) })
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

// leaveQueue does nothing unless the call waits. conn.mu is held.
func (c *call) leaveQueue() {
	if w := c.waiter; w != nil {
		w.queue.Remove(w.element)
		c.waiter = nil
	}
}

// serveQueue admits calls until the queue is empty. It refuses a call that has waited for the timeout without any
// other call being admitted.
func (c *conn) serveQueue(l *waitQueue) {
	var lastAdmission time.Time
	for w := c.oldestWaiter(l); w != nil; w = c.oldestWaiter(l) {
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

// oldestWaiter returns the oldest waiter. If there is none, the caller must stop serving the queue.
func (c *conn) oldestWaiter(l *waitQueue) *waiter {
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
	call.leaveQueue()
	switch {
	case hold == nil && call.isOpen() && call.expired():
		call.reject(context.DeadlineExceeded)
	case hold == nil && call.isOpen():
		call.rejectExhausted(refusal.Memory)
	case hold == nil:
	case !call.isOpen():
		hold.Release()
	default:
		call.keepHold(hold)
		call.admitted = w.length
		call.receivedAt = c.checks
		c.lower(&call.input, int64(max(cap(call.body)-call.admitted, 0)))
		if call.halfClosed {
			return call.takeBody()
		}
		call.grantWindow(len(call.body))
	}
	return nil
}

// grantWindow sends a WINDOW_UPDATE if the client needs one to finish an admitted message, and reports whether it did.
// sent is the number of bytes received so far. conn.mu is held.
func (c *call) grantWindow(sent int) bool {
	missing := max(c.admitted-sent, 0)
	increment := c.unread + missing
	if increment < c.conn.receiveWindow || c.halfClosed {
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
	if s.admitted > 0 || len(s.in) < prefixLen {
		return 0, 0
	}
	size, _ = s.sizeOf(s.in) // next reports the error
	bytes = s.messageBytes(s.in[0], size)
	if size <= tinyMessage || bytes <= messageCopies*streamBuffer {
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

	if hold != nil && s.isOpen() {
		s.keepHold(hold)
		s.admitted = prefixLen + size
		s.receivedAt = c.checks
		return nil
	}

	if hold != nil {
		hold.Release()
	}
	if !s.isOpen() || s.expired() {
		return s.closedError()
	}
	c.opts.Memory.Refused.Report(s.request.ctx, refusal.Memory)
	return c.opts.Memory.exhaustedStream().Err()
}
