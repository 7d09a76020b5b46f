package grpcserver

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/base/refusal"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

// maxUnsent is how much of a stream's messages may wait when its handler sends another one.
const maxUnsent = 64 << 10

// A stream is a call with many messages, as its handler sees it.
type stream struct {
	*call
	// One goroutine may wait to read while another one waits to send.
	readable signal // input has arrived
	writable signal // the unsent messages have dropped to maxUnsent or less

	// Under conn.mu.
	in       []byte // received data that the handler has not read yet
	header   metadata.MD
	trailer  metadata.MD
	trailers []byte // the encoded trailers of a plain HTTP response

	receivedFirst bool // RecvMsg has returned a message
}

var _ grpc.ServerStream = (*stream)(nil)

func (c *call) openStream() {
	s := &stream{call: c, readable: make(signal, 1), writable: make(signal, 1)}
	c.conn.mu.Lock()
	if !c.isOpen() { // its deadline has passed
		c.conn.mu.Unlock()
		return
	}
	c.stream = s
	c.running = true
	c.conn.streams++
	c.conn.mu.Unlock()
	c.conn.start(c)
}

func (c *call) runStream() {
	var err error
	m := c.request.method
	switch {
	case c.request.plain != nil:
		c.stream.servePlain()
	case c.expired():
		err = context.DeadlineExceeded
	default:
		err = c.conn.opts.Stream(m.service, c.stream, m.info, m.stream.Handler)
	}
	c.finish(encoded{}, err)
	c.cancel()
	c.conn.flush()
}

// A signal wakes one goroutine, now or when it waits next.
type signal chan struct{}

func (s signal) notify() { wait.Signal(s) }

// appendData adds received data, which used length bytes of the window. conn.mu is held.
func (s *stream) appendData(b []byte, length int) error {
	if s.unread += length; s.unread > s.conn.receiveWindow {
		return http2.StreamError{StreamID: s.id, Code: http2.ErrCodeFlowControl}
	}
	if !s.raise(&s.input, int64(len(s.in)+len(b)-s.admitted-streamBuffer)) {
		s.interrupt(refusal.Memory)
		return nil
	}
	s.in = append(s.in, b...)
	s.readable.notify()
	return nil
}

// consume removes the first n bytes of s.in. conn.mu is held.
func (s *stream) consume(n int) {
	switch s.in = s.in[n:]; {
	case len(s.in) == 0:
		s.in = nil
	case len(s.in) < n:
		s.in = bytes.Clone(s.in) // a short rest must not keep a long message in memory
	default:
		return
	}
	s.conn.lower(&s.input, int64(max(len(s.in)-streamBuffer, 0)))
}

// await waits for a signal, or the end of the call.
func (s *stream) await(event signal) error {
	select {
	case <-event:
		return nil
	case <-s.Done():
		return status.FromContextError(s.Err()).Err()
	}
}

func (s *stream) Context() context.Context { return s.call }

// RecvMsg implements grpc.ServerStream. As in grpc-go, an error is also the status of the call,
// whatever the handler does with it.
func (s *stream) RecvMsg(m any) error {
	err := s.receive(m)
	if !s.request.method.info.IsClientStream {
		err = s.checkSingleMessage(m, err)
	}
	if err != nil && !errors.Is(err, io.EOF) {
		s.conn.mu.Lock()
		if s.isOpen() {
			s.conn.setStatus(s.call, statusOf(err), http.StatusOK)
			s.conn.flushSoon()
		}
		s.conn.mu.Unlock()
		s.cancel()
	}
	return err
}

// checkSingleMessage checks that the client sends exactly one message. err is the result of receiving m.
func (s *stream) checkSingleMessage(m any, err error) error {
	if errors.Is(err, io.EOF) && !s.receivedFirst {
		return errNoMessage
	} else if err != nil {
		return err
	}

	s.receivedFirst = true
	if err = s.receive(m); err == nil {
		return errManyMessages
	} else if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

func (s *stream) receive(m any) error {
	for {
		if s.expired() {
			return status.FromContextError(context.DeadlineExceeded).Err()
		}

		b, granted, err := s.next()
		if granted { // the reader flushes only after input, and the client may be waiting for this window
			s.conn.flush()
		}
		if err != nil {
			return err
		}
		if b != nil {
			return s.unmarshal(b, m)
		}

		if err := s.await(s.readable); err != nil {
			return err
		}
	}
}

// next returns the next message with its prefix, or nil if it is incomplete. granted reports that it has queued a
// WINDOW_UPDATE, which the caller must flush. After the last message, the error is io.EOF.
func (s *stream) next() (b []byte, granted bool, err error) {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()

	if s.admitted == 0 && s.request.method.info.IsClientStream {
		s.releaseHold() // the handler is done with the previous message
	}
	if err := s.admitNext(); err != nil {
		return nil, false, err
	}

	if len(s.in) < prefixLen {
		switch {
		case !s.halfClosed:
			return nil, s.releaseWindow(len(s.in)), nil // padding uses the window too
		case len(s.in) > 0:
			return nil, false, errTruncatedMessage
		}
		return nil, false, io.EOF
	}

	size, err := s.sizeOf(s.in)
	switch {
	case err != nil:
		return nil, false, err
	case len(s.in) >= prefixLen+size:
		b = s.in[: prefixLen+size : prefixLen+size]
		s.consume(len(b))
		s.admitted = 0
		return b, s.releaseWindow(len(s.in)), nil
	case s.halfClosed:
		return nil, false, errTruncatedMessage
	case s.admitted > 0:
		return nil, s.isOpen() && s.grantWindow(len(s.in)), nil
	}
	return nil, s.releaseWindow(0), nil
}

// releaseWindow returns window to the client for all received data except the last kept bytes, once that is a
// quarter of the window. It reports whether it queued a WINDOW_UPDATE. conn.mu is held.
func (s *stream) releaseWindow(kept int) bool {
	n := s.unread - kept
	if n < s.conn.receiveWindow/4 || s.halfClosed || !s.isOpen() {
		return false
	}
	s.unread -= n
	_ = s.conn.framer.WriteWindowUpdate(s.id, uint32(n))
	return true
}

func (s *stream) SendMsg(m any) error {
	scratch := scratchPool.Get().(*[]byte)
	defer scratchPool.Put(scratch)
	data, err := s.encode((*scratch)[:0], m, nil)
	if err != nil {
		return err
	}
	return s.send(data)
}

// send waits until there is room for data, and sends it.
func (s *stream) send(data encoded) error {
	for {
		if ok, err := s.trySend(data); ok || err != nil {
			return err
		}
		if err := s.await(s.writable); err != nil {
			data.free()
			return err
		}
	}
}

// trySend sends a message unless too many wait.
func (s *stream) trySend(data encoded) (bool, error) {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case !s.isOpen() || s.hasStatus:
		data.free()
		return false, s.closedError()
	case s.pendingBytes > maxUnsent:
		return false, nil
	case s.pendingBytes > 0 && !s.tryRaise(&s.unsent, s.unsentBytes(data.size())): // one message at a time needs no memory
		return false, nil
	}
	c.send(s.call, data)
	c.flushSoon()
	return true, nil
}

// unsentBytes returns the memory of the waiting responses with n more bytes. The codec counts long messages.
// conn.mu is held.
func (s *stream) unsentBytes(n int) int64 {
	return int64(min(s.pendingBytes+n, maxUnsent) + len(s.pending)*bufferBytes - streamBuffer)
}

// closedError returns the error for a handler that uses a stream that has ended.
func (s *stream) closedError() error {
	if s.expired() {
		return status.FromContextError(context.DeadlineExceeded).Err()
	}
	return status.Error(codes.Canceled, "the client has ended the call")
}

var errHeadersSent = errors.New("grpcserver: the response headers were already sent")

func (s *stream) SetHeader(md metadata.MD) error {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	if s.headersSent {
		return errHeadersSent
	}
	s.header = metadata.Join(s.header, md)
	return nil
}

func (s *stream) SendHeader(md metadata.MD) error {
	if err := s.SetHeader(md); err != nil {
		return err
	}
	s.conn.mu.Lock()
	if s.isOpen() {
		s.conn.openResponse(s.call)
	}
	s.conn.mu.Unlock()
	s.conn.flush()
	return nil
}

func (s *stream) SetTrailer(md metadata.MD) {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	s.trailer = metadata.Join(s.trailer, md)
}
