package api

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/api/jsongateway"
	"github.com/conclave-kv/conclave/api/methods"
	"github.com/conclave-kv/conclave/member"
)

// minCountedResponse is the size, in bytes, from which the memory of a response counts until its
// client has read it.
const minCountedResponse = 8 << 10

// jsonWeight is how many times the memory of a response counts for a JSON client. The gateway receives
// the encoded response, decodes it, and encodes it again with base64.
const jsonWeight = 4

// heldMemory is the memory that is counted for one response.
type heldMemory interface {
	Shrink(to int64)
	Sent()
}

// accountingCodec counts the memory of large responses, from their handler until gRPC has sent them.
// It is the server's codec, because gRPC returns a response's buffer when it has sent that.
type accountingCodec struct {
	encoding.CodecV2
	mu    sync.Mutex
	held  map[any]heldMemory // by response message
	count atomic.Int32       // len(held)
}

// newAccountingCodec returns a codec that uses c for all other messages.
func newAccountingCodec(c encoding.CodecV2) *accountingCodec {
	return &accountingCodec{CodecV2: c, held: make(map[any]heldMemory)}
}

// withResponseMemory runs a call whose response may be large. It counts the memory of the response until it is
// sent; for a JSON client, until the client has all of it. If s is nil, the response is not sent,
// and nothing is counted.
func withResponseMemory[Q any, T proto.Message](ctx context.Context, s *accountingCodec, request *Q, call func(context.Context, *Q) (T, error)) (T, error) {
	if s == nil {
		return call(ctx, request)
	}
	ctx, memory := newResponseMemory(ctx, request)
	if _, isRange := any(request).(*pb.RangeRequest); isRange && jsongateway.CallerOf(ctx) == nil {
		memory.Overlap(maxUnchunkedList)
	}

	resp, err := call(ctx, request)
	if err != nil || memory.Bytes() < minCountedResponse {
		memory.Sent()
		return resp, err
	}
	retained := *memory
	s.countUntilSent(ctx, resp, &retained)
	return resp, nil
}

// newResponseMemory returns a context in which the member counts the memory of the response to a request.
func newResponseMemory(ctx context.Context, request any) (context.Context, *member.ResponseMemory) {
	ctx, memory := member.WithResponseMemory(ctx)
	memory.To(request)
	if jsongateway.CallerOf(ctx) != nil {
		memory.Weigh(jsonWeight)
	}
	return ctx, memory
}

// countUntilSent releases the memory of a unary call's response when the client has received it, or has gone.
func (s *accountingCodec) countUntilSent(ctx context.Context, resp any, memory heldMemory) {
	if c := jsongateway.CallerOf(ctx); c != nil { // the JSON client gets another form, made from this response
		c.AfterResponse(memory.Sent)
		return
	}
	s.add(ctx, resp, memory)
}

// sendCounted sends a message of a stream, and releases its memory when the server has written it.
func (s *accountingCodec) sendCounted(stream grpc.ServerStream, message any, memory heldMemory) error {
	s.add(stream.Context(), message, unshrinkableMemory{memory})
	err := stream.SendMsg(message)
	s.discard(message)
	return err
}

// discard releases the memory of a response that Marshal will not get.
func (s *accountingCodec) discard(resp any) {
	if unsent := s.remove(resp); unsent != nil {
		unsent.Sent()
	}
}

// unshrinkableMemory is the memory of a message that stays alive beside its encoding, because its sender is blocked.
type unshrinkableMemory struct{ heldMemory }

func (unshrinkableMemory) Shrink(int64) {}

// add makes Marshal tie the memory of a response to its buffer.
func (s *accountingCodec) add(ctx context.Context, resp any, memory heldMemory) {
	if grpc.ServerTransportStreamFromContext(ctx) != nil {
		// grpc-go would return the buffer after compressing it, and keep the result without counting it.
		_ = grpc.SetSendCompressor(ctx, encoding.Identity)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.held[resp] = memory
	s.count.Add(1)
}

// remove removes a response from the held ones, and returns its memory.
func (s *accountingCodec) remove(v any) heldMemory {
	s.mu.Lock()
	defer s.mu.Unlock()
	memory := s.held[v]
	if memory != nil {
		delete(s.held, v)
		s.count.Add(-1)
	}
	return memory
}

// Marshal encodes every message that the server sends.
func (s *accountingCodec) Marshal(v any) (mem.BufferSlice, error) {
	if _, isMessage := v.(proto.Message); !isMessage || s.count.Load() == 0 {
		return s.CodecV2.Marshal(v)
	}
	memory := s.remove(v)
	if memory == nil {
		return s.CodecV2.Marshal(v)
	}

	var buf []byte
	var err error
	if list, ok := v.(*pb.RangeResponse); ok {
		size := listSize(list)
		if size > maxUnchunkedList {
			return encodeList(list, memory)
		}
		buf, err = appendList(responseBuffer(size), list)
	} else {
		m := v.(proto.Message)
		buf, err = proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(responseBuffer(proto.Size(m)), m)
	}
	if err != nil {
		memory.Sent()
		return nil, err
	}
	memory.Shrink(int64(cap(buf)))
	if mem.IsBelowBufferPoolingThreshold(cap(buf)) { // gRPC does not return a buffer as small as this
		memory.Sent()
		return mem.BufferSlice{mem.SliceBuffer(buf)}, nil
	}
	return mem.BufferSlice{newReleasingBuffer(buf, memory)}, nil
}

// newReleasingBuffer returns a buffer that releases memory when gRPC is done with it. The capacity of buf must be
// above gRPC's threshold for pooling.
func newReleasingBuffer(buf []byte, memory heldMemory) mem.Buffer {
	r := &releasePool{sent: memory.Sent}
	// If a connection ends, gRPC drops its buffers without returning them.
	runtime.AddCleanup(&buf, (*releasePool).once, r)
	return mem.NewBuffer(&buf, r)
}

// releasePool is the pool to which gRPC returns a buffer.
type releasePool struct {
	sent func()
	done sync.Once
}

func (r *releasePool) once()           { r.done.Do(r.sent) }
func (r *releasePool) Get(int) *[]byte { panic("api: this pool only accepts buffers") }

func (r *releasePool) Put(buf *[]byte) {
	r.once()
	reuseResponseBuffer(*buf)
}

// returnsRecords reports whether the response to a transaction may have keys and values.
func returnsRecords(r *pb.TxnRequest) bool {
	return methods.AnyOp(r, func(op *pb.RequestOp) bool {
		previous := op.GetRequestPut().GetPrevKv() || op.GetRequestDeleteRange().GetPrevKv()
		return previous || op.GetRequestRange() != nil || op.GetRequestTxn() != nil
	})
}

// appendShort appends the encoding of a message if b has space for it.
func (s *accountingCodec) appendShort(b []byte, v any) ([]byte, bool) {
	free := cap(b) - len(b)

	var err error
	switch m := v.(type) {
	case *eventsResponse:
		size, header := m.size()
		if size > free {
			return nil, false
		}
		b, err = m.append(b, header)
	case proto.Message:
		// A response whose memory is counted needs Marshal.
		if s.count.Load() > 0 || proto.Size(m) > free {
			return nil, false
		}
		b, err = proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(b, m)
	default:
		return nil, false
	}
	return b, err == nil
}
