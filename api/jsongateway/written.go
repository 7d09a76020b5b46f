package jsongateway

import (
	"context"

	"google.golang.org/grpc"
)

// A messageCallback waits until a message of a streaming response is written.
type messageCallback struct {
	number int64
	fn     func()
}

// AfterMessage calls fn once a message of a streaming response is written to the client. Messages are
// numbered from 1. Call it before the message is sent. If the response ends first, fn is never called.
func (c *Caller) AfterMessage(number int64, fn func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unwritten = append(c.unwritten, messageCallback{number, fn})
}

// written calls the function that waits for a message, if there is one.
func (c *Caller) written(number int64) {
	var fn func()
	c.mu.Lock()
	if len(c.unwritten) > 0 && c.unwritten[0].number == number {
		fn, c.unwritten = c.unwritten[0].fn, c.unwritten[1:]
	}
	c.mu.Unlock()
	if fn != nil {
		fn()
	}
}

// reportWritten is the interceptor that makes AfterMessage work.
func (c *callers) reportWritten(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string,
	open grpc.Streamer, opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	stream, err := open(ctx, desc, conn, method, opts...)
	in, _ := ctx.Value(inboundKey{}).(inbound)
	if caller := c.find(in.ticket); caller != nil && err == nil {
		return &reportingStream{ClientStream: stream, caller: caller}, nil
	}
	return stream, err
}

// A reportingStream relies on grpc-gateway writing each message before it receives the next one.
type reportingStream struct {
	grpc.ClientStream
	caller   *Caller
	received int64
}

func (s *reportingStream) RecvMsg(m any) error {
	if s.received > 0 {
		s.caller.written(s.received)
		s.caller.call.Outbound.Done()
	}
	s.received++
	return s.ClientStream.RecvMsg(m)
}
