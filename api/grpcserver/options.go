package grpcserver

import (
	"context"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/base/refusal"
)

// Options configure a Server. All fields but Append, Decode, Closed, Panicked and Memory are required.
type Options struct {
	Unary  grpc.UnaryServerInterceptor
	Stream grpc.StreamServerInterceptor

	// Codec encodes and decodes messages.
	Codec encoding.CodecV2
	// Append appends the encoding of a short message to b. It returns false if Codec must do
	// it. nil: Codec always does.
	Append func(b []byte, message any) ([]byte, bool)
	// Decode decodes a message without Codec's buffers. It must not keep b. nil: Codec does it.
	Decode func(b []byte, message any) error

	// Closed is called once for each connection that the server closes, with the reason. It is not
	// called when the client closes the connection.
	Closed func(client net.Addr, reason error)
	// Panicked is called with the value of a panic in the handler of a plain HTTP request.
	Panicked func(v any)

	MaxMessage int    // bytes of a message that a client sends, before and after decompression
	MaxCalls   uint32 // at the same time, per connection
	MaxHeaders uint32 // bytes of a call's headers, counted as in RFC 9113, 6.5.2
	Workers    int    // the most goroutines that wait for calls
	// PrefaceTimeout is how long a client may take to send its settings.
	PrefaceTimeout time.Duration
	// CloseTimeout is how long a client may take to close a connection that was drained.
	CloseTimeout time.Duration

	Pings       keepalive.ServerParameters // only Time and Timeout
	ClientPings keepalive.EnforcementPolicy

	Memory MemoryOptions
}

// MemoryOptions bound the memory of all calls together. Without a Budget, there is no such bound.
type MemoryOptions struct {
	Budget *budget.Budget
	// Client returns whose memory a call or a connection uses. It must not block.
	Client func(context.Context) budget.Client
	// Timeout is how long calls wait for memory while none of them gets any.
	Timeout time.Duration
	// Exhausted is the status of a unary call that gets no memory. Its handler has not run.
	Exhausted *status.Status
	Refused   refusal.Reporter

	// Blocking reports whether a unary method may wait indefinitely. Its calls count as streams. nil: none does.
	Blocking func(method string) bool
	// Paced has the streaming methods whose handlers deal with slow readers themselves.
	Paced []string
}

// exhaustedStream is Exhausted for a stream. With this code, etcd's client resumes the stream's watches.
func (o *MemoryOptions) exhaustedStream() *status.Status {
	return status.New(codes.Unavailable, o.Exhausted.Message())
}

const (
	// streamWindow is the most that a client may send on a stream before the server asks for it; see windowFor.
	streamWindow = 2 << 20
	// connWindow is the same for a connection.
	connWindow = 2 * streamWindow

	// maxFrame is the largest payload that a client may send; the least that RFC 9113 allows.
	maxFrame = 16 << 10
	// tableSize is the size of both HPACK tables, in bytes; the default of RFC 7541.
	tableSize = 4096

	// lingerTime and maxLinger are how long, and how many bytes, a client may still send after its
	// connection was ended.
	lingerTime = 200 * time.Millisecond
	maxLinger  = 1 << 20

	// maxOutput is how many bytes may wait to be written before the reader stops.
	maxOutput = 256 << 10
	// maxAbandoned is how many calls of a connection may still run after their client has
	// reset them, before the reader stops.
	maxAbandoned = 256
	// maxControlFrames is how many frames in a row may carry no request within controlFramePeriod. Without the
	// period, keepalive pings would eventually close every quiet connection.
	maxControlFrames   = 10_000
	controlFramePeriod = 10 * time.Second

	// drainTimeout is how long the final GOAWAY waits for the client to acknowledge the first one.
	drainTimeout = 5 * time.Second
)
