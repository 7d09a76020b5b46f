package grpcserver

import (
	"context"
	"net/http"
	"runtime"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
)

// handleData takes a part of what the client sends in a call.
func (c *conn) handleData(f *http2.DataFrame) error {
	call, err := c.receive(f)
	if call == nil || err != nil {
		return err
	}
	return call.appendPart(f.Data(), int(f.Length), f.StreamEnded())
}

// receive counts a data frame. It gives the data to a stream, or returns the unary call that it is for.
func (c *conn) receive(f *http2.DataFrame) (*call, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if f.StreamID > c.last {
		return nil, violation(f, notOpened)
	}
	if f.Length == 0 && !f.StreamEnded() {
		if err := c.countControlFrame(); err != nil {
			return nil, err
		}
	}
	// Padding, and data for calls that are gone, use up the window too.
	if c.taken += int64(f.Length); c.taken >= connWindow/4 {
		_ = c.framer.WriteWindowUpdate(0, uint32(c.taken))
		c.taken = 0
	}
	call := c.calls[f.StreamID]
	if call == nil || call.hasStatus {
		return nil, nil // it has ended or crossed the final GOAWAY, and the client does not know yet
	}
	if call.received {
		return nil, http2.StreamError{StreamID: f.StreamID, Code: http2.ErrCodeStreamClosed}
	}
	call.received = f.StreamEnded()
	if call.stream != nil { // under this lock, or the handler could see the end before the last message
		return nil, call.stream.appendData(f.Data(), int(f.Length))
	}
	call.running = call.received // its handler begins now
	return call, nil
}

// appendPart collects the message of a unary call. Most messages come in one frame, and are
// decoded where they are.
func (c *call) appendPart(b []byte, length int, ended bool) error {
	if ended && len(c.body) == 0 {
		return c.decode(b)
	}
	if size := len(c.body) + len(b); size > cap(c.body) { // append would grow by a quarter, and copy a long message five times
		if !ended {
			size *= 2
		}
		c.body = append(make([]byte, 0, size), c.body...)
	}
	c.body = append(c.body, b...)
	if len(c.body) >= prefix {
		if _, err := c.sizeOf(c.body); err != nil {
			c.fail(err)
			return nil
		}
	}
	switch {
	case ended:
		return c.decode(c.body)
	case len(c.body) > prefix+c.conn.opts.MaxMessage:
		c.fail(errManyMessages)
	default:
		if c.unread += length; c.unread >= streamWindow/4 {
			c.conn.releaseWindow(c, c.unread)
			c.unread = 0
		}
	}
	return nil
}

// releaseWindow lets the client send n bytes more in a call.
func (c *conn) releaseWindow(call *call, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if n > 0 && !call.received && c.calls[call.id] == call {
		_ = c.framer.WriteWindowUpdate(call.id, uint32(n))
	}
}

// decode decodes the message of a unary call, and serves the call. Error: errReaderReplaced.
func (c *call) decode(b []byte) error {
	m := c.request.method
	// The generated code decodes the message, and gives it to capture.
	_, err := m.unary.Handler(m.service, c, func(v any) error { return c.unmarshalOnly(b, v) }, capture)
	c.body = nil
	if err != nil {
		c.fail(err)
		return nil
	}
	return c.conn.serve(c)
}

// unmarshalOnly decodes b, which must be exactly one message.
func (c *call) unmarshalOnly(b []byte, v any) error {
	if len(b) == 0 {
		return errNoMessage
	}
	for first := true; len(b) > 0; first = false {
		if len(b) < prefix {
			return errWithinMessage
		}
		size, err := c.sizeOf(b)
		if err != nil {
			return err
		}
		if size > len(b)-prefix {
			return errWithinMessage
		}
		if err := c.unmarshal(b[:prefix+size], v); err != nil {
			return err
		}
		if !first {
			return errManyMessages
		}
		b = b[prefix+size:]
	}
	return nil
}

// fail rejects a call whose message is not valid.
func (c *call) fail(err error) { c.refuse(&refusal{http.StatusOK, statusOf(err)}) }

// capture is an interceptor that only keeps what it is given, for runUnary.
func capture(ctx context.Context, message any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	c := ctx.(*call)
	c.message, c.info, c.handler = message, info, handler
	return nil, nil
}

func (c *call) runUnary() {
	var answer any
	err := context.DeadlineExceeded
	if !c.expired() {
		answer, err = c.conn.opts.Unary(c, c.message, c.info, c.handler)
	}
	c.message = nil // a stopped timer may refer to the call for a while
	room := rooms.Get().(*[]byte)
	data, err := c.encode((*room)[:0], answer, err)
	busy := c.finish(data, err)
	rooms.Put(room)
	c.cancel()
	if busy {
		runtime.Gosched() // others may have responses for the same write
	}
	c.conn.flush()
}

// finish sends the end of a call, and with it the response to a unary one. busy: other calls of the
// connection continue.
func (c *call) finish(data encoded, err error) (busy bool) {
	k := c.conn
	k.mu.Lock()
	defer k.mu.Unlock()
	k.handlerReturned(c)
	if k.calls[c.id] != c {
		data.free()
		return false
	}
	if err == nil && data.size() > 0 {
		k.send(c, data)
	}
	k.setStatus(c, statusOf(err), http.StatusOK)
	return len(k.calls) > 0 && !k.writing
}

// refuse rejects a call that no handler gets.
func (c *call) refuse(r *refusal) {
	k := c.conn
	k.mu.Lock()
	defer k.mu.Unlock()
	k.handlerReturned(c)
	if k.calls[c.id] == c {
		k.setStatus(c, r.why, r.http)
	}
}

func statusOf(err error) *status.Status {
	if s, ok := status.FromError(err); ok {
		return s
	}
	return status.FromContextError(err)
}
