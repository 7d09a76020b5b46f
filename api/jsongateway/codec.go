package jsongateway

import (
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
)

// exactCodec is the codec of the gateway's connection. gRPC's own takes a buffer of 1 MiB for each message
// above 32 KiB, which is far more than the budget has counted.
type exactCodec struct{}

// Name is empty, so that the content type has no subtype. JSON clients see it in a header.
func (exactCodec) Name() string { return "" }

func (exactCodec) Marshal(v any) (mem.BufferSlice, error) {
	b, err := proto.Marshal(v.(proto.Message))
	return mem.BufferSlice{mem.SliceBuffer(b)}, err
}

func (exactCodec) Unmarshal(data mem.BufferSlice, v any) error {
	buf := data.MaterializeToBuffer(mem.NopBufferPool{})
	defer buf.Free()
	return proto.Unmarshal(buf.ReadOnlyData(), v.(proto.Message))
}
