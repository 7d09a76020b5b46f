package grpcserver

import (
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/keepalive"
)

// Options configure a Server. All fields but Append, Decode, Closed and Panicked are required.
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
}

const (
	// streamWindow is how much a client may send on a stream before a handler reads it.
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
