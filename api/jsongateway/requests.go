package jsongateway

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"math"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/api/admission"
)

const (
	// requestWeight is the memory of a request for each byte of its JSON text. The gateway buffers, decodes
	// and encodes it, and the server receives, decodes and proposes it.
	requestWeight = 5
	// freeElements is how many elements of a request are part of the fixed cost of its call.
	freeElements = 32
	// maxReadAhead bounds what a decoder reads beyond the end of a large message, in bytes.
	maxReadAhead = 16 << 10
)

// A source is the body of a request, or a WebSocket.
type source interface {
	io.ReadCloser
	// next prepares for another message.
	next()
	// withoutDeadline runs wait, whose duration is not the client's fault.
	withoutDeadline(wait func() error) error
}

// requests decodes the messages of one call. It waits for memory before it reads more than the beginning
// of a message. To the gateway's routes it is the body of the request.
type requests struct {
	source
	call     *admission.Call
	bulk     BulkOptions
	ctx      context.Context
	cancel   func()
	stream   bool  // the call takes many messages
	maxSize  int64 // the maximum size of a message, in bytes
	oversize bool  // Content-Length says that the one message is too large, so it is not buffered

	decoder   *json.Decoder // of a stream
	readAhead bytes.Reader  // what an earlier decoder has read beyond its message
	size      int64         // read for the current message
	reserved  bool          // the current message has memory
	decoded   bool          // the call's only message was decoded; further input is discarded

	started atomic.Bool           // a message has been decoded
	refusal atomic.Pointer[error] // for the client; the routes report every error of a decoder as InvalidArgument
}

func (q *requests) Read(p []byte) (n int, err error) {
	if !q.reserved && !q.decoded && q.size >= admission.SmallMessage {
		if err := q.reserve(requestWeight * q.maxSize); err != nil {
			return 0, err
		}
	}

	switch {
	case q.readAhead.Len() > 0:
		n, err = q.readAhead.Read(p)
	case q.reserved:
		n, err = q.call.ReadReserved(q.source, p[:min(len(p), maxReadAhead)])
	default:
		n, err = q.source.Read(p[:min(len(p), admission.SmallMessage)])
	}
	q.size += int64(n)
	return n, err
}

func (q *requests) reserve(n int64) error {
	if err := q.withoutDeadline(func() error { return q.call.ReserveRequest(q.ctx, n) }); err != nil {
		return q.refuse(err)
	}
	q.reserved = true
	return nil
}

func (q *requests) refuse(err error) error {
	q.refusal.Store(&err)
	return err
}

// decode reads the next message.
func (q *requests) decode(o protojson.UnmarshalOptions, m proto.Message) (err error) {
	switch {
	case q.oversize:
		err = errBodyTooLarge // reading it below adds the limit
	case q.stream:
		err = q.decodeNext(o, m)
	default:
		err = q.decodeSingle(o, m)
	}
	q.decoded = !q.stream
	if err == nil {
		q.started.Store(true)
		return nil
	}

	q.decoder = nil
	q.call.ReleaseRequest()
	if q.stream && q.refusal.Load() != nil {
		q.cancel()
		return io.EOF // the routes would log any other error
	}
	_, _ = io.Copy(io.Discard, q.source) // a stream may continue, and must notice when its client disconnects
	return err
}

// decodeSingle reads the one message of a call. It refuses a transaction with too many operations as
// soon as they have arrived.
func (q *requests) decodeSingle(o protojson.UnmarshalOptions, m proto.Message) error {
	counter := &jsonCounter{Reader: q, maxItems: math.MaxInt, bulkElements: q.bulk.Elements}
	if _, txn := m.(*pb.TxnRequest); txn {
		counter.maxItems = q.bulk.MaxTxnOps
	}
	var input io.Reader = q
	if hasLists(m) {
		input = counter
	}

	decode := unmarshalFunc(func(text []byte) error {
		q.shrink()
		if counter.elements > freeElements {
			if err := q.reserve(int64(counter.elements) * q.bulk.ElementBytes); err != nil {
				return err
			}
		}
		return o.Unmarshal(text, m)
	})

	err := json.NewDecoder(input).Decode(&decode)
	if counter.exceedsLimit() {
		return q.refuse(rpctypes.ErrGRPCTooManyOps)
	}
	return err
}

// decodeNext reads a message of a stream.
func (q *requests) decodeNext(o protojson.UnmarshalOptions, m proto.Message) error {
	if q.decoder == nil {
		q.decoder = json.NewDecoder(q)
	} else if q.finishMessage() != nil {
		return io.EOF // the call has ended
	}

	decode := unmarshalFunc(func(text []byte) error { return o.Unmarshal(text, m) })
	if err := q.decoder.Decode(&decode); err != nil {
		return err
	}

	q.shrink()
	if q.withoutDeadline(func() error { return q.call.Inbound.Add(q.ctx) }) != nil {
		return io.EOF
	}
	return nil
}

// finishMessage releases the memory of a stream's last message, once the server has received it.
func (q *requests) finishMessage() error {
	q.next()
	q.size = 0
	if !q.reserved {
		return nil
	}

	ahead, _ := io.ReadAll(io.MultiReader(q.decoder.Buffered(), &q.readAhead))
	q.readAhead.Reset(ahead)
	q.decoder = json.NewDecoder(q) // a decoder never shrinks its buffer
	q.reserved = false
	defer q.call.ReleaseRequest()
	return q.call.Inbound.Wait(q.ctx)
}

// shrink reduces the memory of a message to what it needs, now that its size is known.
func (q *requests) shrink() {
	if q.reserved {
		q.call.ShrinkRequest(requestWeight * q.size)
	}
}

// An unmarshalFunc gets the text of a JSON value without a copy of it.
type unmarshalFunc func([]byte) error

func (f *unmarshalFunc) UnmarshalJSON(text []byte) error { return (*f)(text) }

// releaseAfterCall releases a request's memory before the response is written, which a client may delay.
func releaseAfterCall(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn,
	invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
) error {
	if c, ok := ctx.Value(inboundKey{}).(inbound); ok {
		defer c.requests.call.ReleaseRequest()
	}
	return invoke(ctx, method, req, reply, cc, opts...)
}
