package admission

import (
	"bufio"
	"context"
	"encoding/binary"
	"io"
	"net/http"
)

// prefixBytes is the length of what precedes a gRPC message: a flag for compression, and its size.
const prefixBytes = 5

// A grpcBody admits each message of a gRPC call that net/http serves. grpc-go would read all of them at once.
type grpcBody struct {
	body   io.Closer
	in     *bufio.Reader
	call   *Call
	ctx    context.Context
	cancel func()
	stream bool // the client may send many messages

	remaining int64 // unread bytes of the current message
	reserved  bool  // the current message has its own memory reservation
}

// LimitGRPC prepares a request for grpc.Server.ServeHTTP. That server must use
// InterceptStream. stream says whether the method takes many messages.
func LimitGRPC(r *http.Request, stream bool) *http.Request {
	b := &grpcBody{body: r.Body, in: bufio.NewReader(r.Body), call: CallOf(r.Context()), stream: stream}
	b.ctx, b.cancel = context.WithCancel(r.Context())
	r = r.WithContext(r.Context()) // a copy
	r.Body = b
	return r
}

// Read fills p where it can, because grpc-go keeps a whole buffer for each read.
func (b *grpcBody) Read(p []byte) (n int, err error) {
	if b.remaining == 0 {
		if err := b.nextMessage(); err != nil {
			return 0, err
		}
	}
	defer b.call.watchStall(b.call.readStalled)()
	n, err = io.ReadFull(b.in, p[:min(int64(len(p)), b.remaining)])
	b.remaining -= int64(n)
	return n, err
}

// nextMessage waits for the prefix of the next message, and reserves memory for that message.
func (b *grpcBody) nextMessage() error {
	if b.stream && b.reserved {
		if err := b.call.Inbound.Wait(b.ctx); err != nil {
			return err
		}
		b.call.ReleaseRequest()
	}

	stop := b.call.watchStall(b.call.readStalled)
	prefix, err := b.in.Peek(prefixBytes)
	stop()
	if err != nil {
		return err
	}

	size := int64(binary.BigEndian.Uint32(prefix[1:]))
	largest := int64(b.call.opts.MaxMessageBytes)
	b.remaining = prefixBytes + size
	// The decompressed size is not known yet, so assume the maximum. No message needs more.
	if compressed := prefix[0] != 0; compressed || size > largest {
		size = largest
	}

	b.reserved = size > SmallMessage
	if b.reserved {
		if err := b.call.ReserveRequest(b.ctx, grpcRequestCopies*size); err != nil {
			return err // grpc-go sends its text with the code Unavailable
		}
	}
	return b.call.Inbound.Add(b.ctx)
}

func (b *grpcBody) Close() error {
	b.cancel()
	return b.body.Close()
}
