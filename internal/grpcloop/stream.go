package grpcloop

import (
	"context"
	"errors"
	"io"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// maxUnsent is how much of a stream's messages may wait when its handler sends another one.
const maxUnsent = 64 << 10

// A stream is a call with many messages, as its handler sees it.
type stream struct {
	*call
	// One goroutine may wait to read while another one waits to send.
	came signal // something came
	room signal // there is room for messages

	// Under conn.mu.
	in      []byte // what came, and was not read yet
	header  metadata.MD
	trailer metadata.MD
}

var _ grpc.ServerStream = (*stream)(nil)

// openStream begins a stream.
func (c *call) openStream() {
	s := &stream{call: c, came: make(signal, 1), room: make(signal, 1)}
	c.conn.mu.Lock()
	c.stream, c.running = s, true
	c.conn.streams++
	c.conn.mu.Unlock()
	c.conn.start(c)
}

func (c *call) runStream() {
	m := c.request.method
	err := c.conn.opts.Stream(m.service, c.stream, m.info, m.stream.Handler)
	c.finish(encoded{}, err)
	c.cancel()
	c.conn.flush()
}

// A signal wakes one goroutine, now or when it waits next.
type signal chan struct{}

func (s signal) give() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// take adds what the client sent. length is what it used of the window. conn.mu is held.
func (s *stream) take(b []byte, length int) error {
	if s.unread += length; s.unread > streamWindow {
		return http2.StreamError{StreamID: s.id, Code: http2.ErrCodeFlowControl}
	}
	s.in = append(s.in, b...)
	s.came.give()
	return nil
}

// await waits for a signal, or the end of the call.
func (s *stream) await(what signal) error {
	select {
	case <-what:
		return nil
	case <-s.Done():
		return status.FromContextError(s.Err()).Err()
	}
}

// Context implements grpc.ServerStream.
func (s *stream) Context() context.Context { return s.call }

// RecvMsg implements grpc.ServerStream.
func (s *stream) RecvMsg(m any) error {
	for {
		b, granted, err := s.next()
		if granted { // the reader sends it only when something comes, and the client may be waiting
			s.conn.flush()
		}
		if err != nil {
			return err
		}
		if b != nil {
			return s.conn.decode(b, m)
		}
		if err := s.await(s.came); err != nil {
			return err
		}
	}
}

// next returns the next message, or nil if it is not all there. granted: the client may send more, and
// does not know yet. Error: io.EOF after the last message.
func (s *stream) next() (b []byte, granted bool, err error) {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(s.in) < prefix {
		switch {
		case !s.received:
			return nil, false, nil
		case len(s.in) > 0:
			return nil, false, errWithinMessage
		}
		return nil, false, io.EOF
	}
	size, refused := s.sizeOf(s.in)
	switch {
	case refused != nil:
		return nil, false, refused.why.Err()
	case len(s.in) >= prefix+size:
		b = s.in[prefix : prefix+size : prefix+size]
		if s.in = s.in[prefix+size:]; len(s.in) == 0 {
			s.in = nil // b keeps the memory as long as it needs it
		}
		return b, s.giveBack(len(s.in)), nil
	case s.received:
		return nil, false, errWithinMessage
	}
	return nil, s.giveBack(0), nil
}

var errWithinMessage = status.Error(codes.Internal, "the client ended the stream within a message")

// giveBack lets the client send as much as was read: all that came but the last kept bytes. conn.mu
// is held.
func (s *stream) giveBack(kept int) bool {
	n := s.unread - kept
	if n < streamWindow/4 || s.received || s.conn.calls[s.id] != s.call {
		return false
	}
	s.unread -= n
	_ = s.conn.framer.WriteWindowUpdate(s.id, uint32(n))
	return true
}

// SendMsg implements grpc.ServerStream.
func (s *stream) SendMsg(m any) error {
	room := rooms.Get().(*[]byte)
	defer rooms.Put(room)
	data, err := s.conn.encode((*room)[:0], m, nil)
	if err != nil {
		return err
	}
	for {
		if ok, err := s.trySend(data); ok || err != nil {
			return err
		}
		if err := s.await(s.room); err != nil {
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
	case c.calls[s.id] != s.call:
		data.free()
		return false, status.Error(codes.Canceled, "the client has ended the call")
	case s.left > maxUnsent:
		return false, nil
	}
	c.send(s.call, data)
	c.flushSoon()
	return true, nil
}

var errHeadersSent = errors.New("grpcloop: the headers of the answer were sent already")

// SetHeader implements grpc.ServerStream.
func (s *stream) SetHeader(md metadata.MD) error {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	if s.opened {
		return errHeadersSent
	}
	s.header = metadata.Join(s.header, md)
	return nil
}

// SendHeader implements grpc.ServerStream.
func (s *stream) SendHeader(md metadata.MD) error {
	if err := s.SetHeader(md); err != nil {
		return err
	}
	s.conn.mu.Lock()
	if s.conn.calls[s.id] == s.call {
		s.conn.openAnswer(s.call)
	}
	s.conn.mu.Unlock()
	s.conn.flush()
	return nil
}

// SetTrailer implements grpc.ServerStream.
func (s *stream) SetTrailer(md metadata.MD) {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	s.trailer = metadata.Join(s.trailer, md)
}
