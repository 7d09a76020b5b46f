package client

import (
	"context"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// RawMessage is an encoded message that is forwarded without decoding.
type RawMessage struct{ Data []byte }

// Encode replaces Data with the encoding of msg.
func (m *RawMessage) Encode(msg proto.Message) (err error) {
	if m.Data, err = proto.Marshal(msg); err != nil {
		return status.Error(codes.Internal, err.Error())
	}
	return nil
}

// RawCodec is the gRPC codec of RawMessage.
type RawCodec struct{}

// Name implements encoding.CodecV2.
func (RawCodec) Name() string { return "proto" }

// Marshal returns the data of a *RawMessage.
func (RawCodec) Marshal(v any) (mem.BufferSlice, error) {
	m, ok := v.(*RawMessage)
	if !ok {
		return nil, fmt.Errorf("%T is not a raw message", v)
	}
	return mem.BufferSlice{mem.SliceBuffer(m.Data)}, nil
}

// Unmarshal copies data into a *RawMessage.
func (RawCodec) Unmarshal(data mem.BufferSlice, v any) error {
	m, ok := v.(*RawMessage)
	if !ok {
		return fmt.Errorf("%T is not a raw message", v)
	}
	m.Data = data.Materialize()
	return nil
}

// preventRetry stops etcd's client from retrying a call with an unknown outcome, which it does if
// the server reports a timeout or a cancellation.
func preventRetry(ctx context.Context, err error) error {
	if code := status.Code(err); ctx.Err() == nil && (code == codes.Canceled || code == codes.DeadlineExceeded) {
		return status.Error(codes.Unavailable, status.Convert(err).Message())
	}
	return err
}
