package grpcserver

import (
	"context"
	"net/http"
	"runtime"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/base/refusal"
)

// handleData handles a DATA frame, and serves a unary call once its message is complete.
func (c *conn) handleData(f *http2.DataFrame) error {
	call, message, err := c.receive(f)
	if message == nil || !call.decode(message) {
		return err
	}
	return c.serve(call)
}

// receive counts a data frame. It gives the data to its call, and returns the message of a unary call whose
// handler can start.
func (c *conn) receive(f *http2.DataFrame) (*call, []byte, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if f.StreamID > c.lastStreamID {
		return nil, nil, protocolError(f, notOpened)
	}
	if f.Length == 0 && !f.StreamEnded() {
		if err := c.countControlFrame(); err != nil {
			return nil, nil, err
		}
	}

	// Padding, and data for calls that are gone, use up the window too.
	if c.unackedBytes += int64(f.Length); c.unackedBytes >= connWindow/4 {
		_ = c.framer.WriteWindowUpdate(0, uint32(c.unackedBytes))
		c.unackedBytes = 0
	}

	call := c.calls[f.StreamID]
	if call == nil || call.hasStatus {
		return nil, nil, nil // it has ended or crossed the final GOAWAY, and the client does not know yet
	}
	if call.halfClosed {
		return nil, nil, http2.StreamError{StreamID: f.StreamID, Code: http2.ErrCodeStreamClosed}
	}

	call.halfClosed = f.StreamEnded()
	if len(f.Data()) > 0 {
		call.receivedAt = c.checks
	}
	if call.stream != nil { // under this lock, or the handler could see the end before the last message
		return nil, nil, call.stream.appendData(f.Data(), int(f.Length))
	}
	call.unread += int(f.Length)
	return call, call.collect(f.Data()), nil
}

// collect collects the message of a unary call, and returns it when it is complete and admitted. Most messages
// come in one frame, and are decoded where they are. conn.mu is held.
func (c *call) collect(b []byte) []byte {
	if c.admitted == 0 && c.waiter == nil && !c.readPrefix(b) {
		return nil
	}

	ready := c.halfClosed && c.admitted > 0
	switch {
	case ready && len(c.body) == 0:
		c.running = true
		return b
	case !c.appendBody(b):
		c.rejectExhausted(refusal.Memory)
	case ready:
		return c.takeBody()
	case len(c.body) > prefixLen+c.conn.opts.MaxMessage:
		c.reject(errManyMessages)
	case c.waiter == nil:
		c.grantWindow(len(c.body))
	}
	return nil
}

// readPrefix asks for the admission of the message if b completes its prefix. It reports whether the call
// is still open. conn.mu is held.
func (c *call) readPrefix(b []byte) bool {
	var head [prefixLen]byte
	n := copy(head[:], c.body)
	n += copy(head[n:], b)

	switch {
	case n == prefixLen:
		size, err := c.sizeOf(head[:])
		if err != nil {
			c.reject(err)
			return false
		}
		c.admit(head[0], size)
		return c.admitted > 0 || c.waiter != nil
	case !c.halfClosed:
		return true
	case n == 0:
		c.reject(errNoMessage)
	default:
		c.reject(errTruncatedMessage)
	}
	return false
}

// appendBody keeps b, and reports whether there was memory for it. conn.mu is held.
func (c *call) appendBody(b []byte) bool {
	if size := len(c.body) + len(b); size > cap(c.body) { // append would copy a long message five times
		switch window := c.conn.receiveWindow; {
		case c.halfClosed:
		case size <= c.admitted:
			size = min(8*size, c.admitted) // a prefix alone must not cause a large allocation
		case size <= window:
			size = min(2*size, window)
		default:
			size *= 2
		}
		if !c.tryRaise(&c.input, int64(size-max(c.admitted, 2*prefixLen))) {
			return false
		}
		c.body = append(make([]byte, 0, size), c.body...)
	}
	c.body = append(c.body, b...)
	return true
}

// takeBody returns the message for the handler, which counts as running from now on. conn.mu is held.
func (c *call) takeBody() []byte {
	b := c.body
	c.body = nil
	c.running = true
	return b
}

// reject is fail for an open call without a handler. conn.mu is held.
func (c *call) reject(err error) {
	c.conn.setStatus(c, statusOf(err), http.StatusOK)
	c.cancel()
}

// decode decodes the message of a unary call. If that is not valid, it ends the call and returns false.
func (c *call) decode(b []byte) bool {
	m := c.request.method
	// The generated code decodes the message, and gives it to capture.
	_, err := m.unary.Handler(m.service, c, func(v any) error { return c.unmarshalOnly(b, v) }, capture)
	if err != nil {
		c.fail(err)
	}
	return err == nil
}

// unmarshalOnly decodes b, which must be exactly one message.
func (c *call) unmarshalOnly(b []byte, v any) error {
	// A second message is decoded too, so that an error in it takes precedence over errManyMessages.
	for first := true; len(b) > 0; first = false {
		if len(b) < prefixLen {
			return errTruncatedMessage
		}
		size, err := c.sizeOf(b)
		if err != nil {
			return err
		}
		if size > len(b)-prefixLen {
			return errTruncatedMessage
		}

		if err := c.unmarshal(b[:prefixLen+size], v); err != nil {
			return err
		}
		if !first {
			return errManyMessages
		}
		b = b[prefixLen+size:]
	}
	return nil
}

// fail rejects a call whose message is not valid.
func (c *call) fail(err error) { c.refuse(&rejection{http.StatusOK, statusOf(err)}) }

// capture is an interceptor that saves its arguments for runUnary instead of calling the handler.
func capture(ctx context.Context, message any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	c := ctx.(*call)
	c.message = message
	c.info = info
	c.handler = handler
	return nil, nil
}

func (c *call) runUnary() {
	var resp any
	err := context.DeadlineExceeded
	if !c.expired() {
		resp, err = c.conn.opts.Unary(c, c.message, c.info, c.handler)
	}
	c.message = nil // a stopped timer may refer to the call for a while

	scratch := scratchPool.Get().(*[]byte)
	data, err := c.encode((*scratch)[:0], resp, err)
	busy := c.finish(data, err)
	scratchPool.Put(scratch)
	c.cancel()

	if busy {
		runtime.Gosched() // others may have responses for the same write
	}
	c.conn.flush()
}

// finish sends the end of a call, and with it the response to a unary one. busy: other calls of the
// connection continue.
func (c *call) finish(data encoded, err error) (busy bool) {
	owner := c.conn
	owner.mu.Lock()
	defer owner.mu.Unlock()
	owner.handlerReturned(c)
	if !c.isOpen() {
		data.free()
		return false
	}

	if err == nil && data.size() > 0 {
		owner.send(c, data)
	}
	owner.setStatus(c, statusOf(err), http.StatusOK)
	if c.pendingBytes > 0 {
		c.lowerWork(handlerBytes)
	}
	return len(owner.calls) > 0 && !owner.writing
}

// refuse rejects a call that no handler gets.
func (c *call) refuse(r *rejection) {
	owner := c.conn
	owner.mu.Lock()
	defer owner.mu.Unlock()
	owner.handlerReturned(c)
	if c.isOpen() {
		owner.setStatus(c, r.grpcStatus, r.httpStatus)
	}
}

func statusOf(err error) *status.Status {
	if s, ok := status.FromError(err); ok {
		return s
	}
	return status.FromContextError(err)
}
