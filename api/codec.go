package api

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/api/outbox"
	"github.com/conclave-kv/conclave/kv"
)

// Field numbers of etcdserverpb.WatchResponse.
const (
	fieldHeader  protowire.Number = 1
	fieldWatchID protowire.Number = 2
	fieldEvents  protowire.Number = 11
)

// eventsResponse is a pb.WatchResponse whose events are already encoded. The store has each event in its wire
// format, shared by all watches. Decoding and encoding it again for each watch would add a third to the time
// to send an event.
type eventsResponse struct {
	header *pb.ResponseHeader
	id     int64
	events []*kv.Event
}

// codec is gRPC's own codec, with a faster path for eventsResponse, and with messageBuffers.
type codec struct{ encoding.CodecV2 }

// Marshal returns buffers that belong to the caller. They share no memory with the store.
func (c codec) Marshal(v any) (mem.BufferSlice, error) {
	switch m := v.(type) {
	case *outbox.Message:
		return m.Buffers(), nil
	case *eventsResponse:
		size, header := m.size()
		return encodeInto(size, func(b []byte) ([]byte, error) { return m.append(b, header) })
	case proto.Message:
		return encodeInto(proto.Size(m), func(b []byte) ([]byte, error) {
			return proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(b, m)
		})
	}
	return c.CodecV2.Marshal(v)
}

// Unmarshal decodes every message that the server receives.
func (c codec) Unmarshal(data mem.BufferSlice, v any) error {
	buf := data.MaterializeToBuffer(messageBuffers)
	defer buf.Free()
	return decodeRequest(buf.ReadOnlyData(), v)
}

// encodeInto returns a buffer to which encode has appended size bytes.
func encodeInto(size int, encode func([]byte) ([]byte, error)) (mem.BufferSlice, error) {
	if mem.IsBelowBufferPoolingThreshold(size) {
		b, err := encode(make([]byte, 0, size))
		return mem.BufferSlice{mem.SliceBuffer(b)}, err
	}
	buf := messageBuffers.Get(size)
	if _, err := encode((*buf)[:0]); err != nil {
		messageBuffers.Put(buf)
		return nil, err
	}
	return mem.BufferSlice{mem.NewBuffer(buf, messageBuffers)}, nil
}

// messageBuffers has buffers of each power of two from 1 KiB to 1 MiB. gRPC's own pool has none between 32
// KiB and 1 MiB, and clears the larger one each time, which costs a tenth of the time to send events to
// watches that are behind.
var messageBuffers = newMessageBuffers()

func newMessageBuffers() mem.BufferPool {
	var exponents []uint8
	for e := uint8(10); e <= 20; e++ {
		exponents = append(exponents, e)
	}
	pool, err := mem.NewBinaryTieredBufferPool(exponents...)
	if err != nil {
		panic(err) // no exponent is too large
	}
	return pool
}

// size returns the encoded length of r, and that of its header.
func (r *eventsResponse) size() (total, header int) {
	header = proto.Size(r.header)
	total = protowire.SizeTag(fieldHeader) + protowire.SizeBytes(header)
	if r.id != 0 {
		total += protowire.SizeTag(fieldWatchID) + protowire.SizeVarint(uint64(r.id))
	}
	for _, e := range r.events {
		total += e.FieldSize(fieldEvents)
	}
	return total, header
}

// append encodes r. header is the encoded length of its header.
func (r *eventsResponse) append(b []byte, header int) ([]byte, error) {
	b = protowire.AppendTag(b, fieldHeader, protowire.BytesType)
	b = protowire.AppendVarint(b, uint64(header))
	b, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(b, r.header)
	if r.id != 0 {
		b = protowire.AppendTag(b, fieldWatchID, protowire.VarintType)
		b = protowire.AppendVarint(b, uint64(r.id))
	}
	for _, e := range r.events {
		b = e.AppendField(b, fieldEvents)
	}
	return b, err
}
