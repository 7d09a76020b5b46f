package grpcserver

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
)

// A call is one HTTP/2 stream. It is also the context of its handler. Most handlers of short calls never
// call Done, so the cancelable context is allocated lazily.
type call struct {
	conn     *conn
	id       uint32
	request  *request
	deadline time.Time // zero: none

	lazyCtx  atomic.Pointer[cancelable] // created by the first Done
	canceled atomic.Bool                // the call was canceled, or has ended

	// A unary call.
	message any
	info    *grpc.UnaryServerInfo
	handler grpc.UnaryHandler

	stream *stream // nil for a unary call

	// Under conn.mu.
	body             []byte          // the buffered part of a unary message that spans several frames, or waits for memory
	waiter           *waiter         // nil unless the message waits for memory
	unread           int             // bytes of the receive window not yet returned to the client; negative: extra credit
	receivedAt       uint32          // the last progress of the request, in conn.checks
	sentAt           uint32          // the same for pending
	expires          int64           // the age of the connection at which the stream is reset; 0: never
	halfClosed       bool            // the client has half-closed the stream
	running          bool            // a handler has started and not yet returned
	countedAbandoned bool            // among conn.abandoned
	headersSent      bool            // the headers of the response were sent
	window           int64           // the stream's send window, in bytes
	pending          mem.BufferSlice // messages that wait for a window
	pendingOffset    int             // bytes of pending[0] that were sent
	pendingBytes     int             // unsent bytes in pending
	hasStatus        bool            // the call ends with status when everything else is sent
	status           *status.Status
	callMemory
}

// cancelable is the ordinary context behind a call.
type cancelable struct {
	context.Context
	cancel context.CancelFunc
}

var _ context.Context = (*call)(nil)

func (c *call) Deadline() (time.Time, bool) { return c.deadline, !c.deadline.IsZero() }

func (c *call) Done() <-chan struct{} { return c.cancelContext().Done() }

func (c *call) Err() error {
	if w := c.lazyCtx.Load(); w != nil {
		return w.Err()
	}
	if c.canceled.Load() || c.expired() {
		return c.cancelContext().Err()
	}
	return nil
}

// Value implements context.Context. Derived contexts use it to find the underlying cancelable context, and
// then need no goroutine to propagate cancellation.
func (c *call) Value(key any) any {
	if w := c.lazyCtx.Load(); w != nil {
		return w.Value(key)
	}
	return c.request.ctx.Value(key)
}

// cancelContext returns the ordinary context, and creates it if necessary.
func (c *call) cancelContext() *cancelable {
	if w := c.lazyCtx.Load(); w != nil {
		return w
	}

	w := &cancelable{}
	if c.deadline.IsZero() {
		w.Context, w.cancel = context.WithCancel(c.request.ctx)
	} else {
		w.Context, w.cancel = context.WithDeadline(c.request.ctx, c.deadline)
	}

	if !c.lazyCtx.CompareAndSwap(nil, w) {
		w.cancel()
		return c.lazyCtx.Load()
	}
	if c.canceled.Load() { // cancel may have come before the swap
		w.cancel()
	}
	return w
}

func (c *call) cancel() {
	c.canceled.Store(true)
	if w := c.lazyCtx.Load(); w != nil {
		w.cancel()
	}
}

// begin starts a call whose headers have arrived. ended reports whether they carried END_STREAM.
func (c *call) begin(ended bool) {
	switch {
	case c.request.needsStream():
		c.openStream()
	case ended:
		c.fail(errNoMessage)
	}
}

// isOpen reports whether the stream has neither ended nor been reset. conn.mu is held.
func (c *call) isOpen() bool { return c.conn.calls[c.id] == c }

func (c *call) run() {
	if c.stream != nil {
		c.runStream()
		return
	}
	c.runUnary()
}

// drop discards the unsent messages and status. conn.mu is held.
func (c *call) drop() {
	c.pending.Free()
	c.pending = nil
	c.pendingBytes = 0
	c.pendingOffset = 0
	c.hasStatus = false
}
