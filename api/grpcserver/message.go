package grpcserver

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
)

const (
	// prefixLen is the length of what precedes each message: a byte for compression, and the size.
	prefixLen = 5
	// flagCompressed is the first byte of a compressed message.
	flagCompressed = 1
)

// The texts in this file are those of grpc-go: clients show them, and some match them.
var (
	errTruncatedMessage = status.Error(codes.Internal, io.ErrUnexpectedEOF.Error())
	errNoMessage        = status.Error(codes.Internal, "cardinality violation: received no request message from non-client-streaming RPC")
	errManyMessages     = status.Error(codes.Internal, "cardinality violation: received multiple request messages for non-client-streaming RPC")
)

// sizeOf reads the size of the message at the beginning of b.
func (c *call) sizeOf(b []byte) (int, error) {
	size := binary.BigEndian.Uint32(b[1:])
	limit := c.conn.opts.MaxMessage
	if int64(size) > int64(limit) {
		return 0, status.Errorf(codes.ResourceExhausted, "grpc: received message larger than max (%d vs. %d)", size, limit)
	}
	return int(size), nil
}

// unmarshal decodes a message with its prefix. It copies what v keeps of b.
func (c *call) unmarshal(b []byte, v any) (err error) {
	format, b := b[0], b[prefixLen:]
	if format != 0 {
		if b, err = c.decompress(format, b); err != nil {
			return err
		}
		c.decompressed(len(b))
	}

	if o := &c.conn.opts; o.Decode != nil {
		err = o.Decode(b, v)
	} else {
		err = o.Codec.Unmarshal(mem.BufferSlice{mem.SliceBuffer(b)}, v)
	}
	if err != nil {
		return status.Errorf(codes.Internal, "grpc: failed to unmarshal the received message: %v", err)
	}
	return nil
}

// decompress stops as soon as the result exceeds Options.MaxMessage.
func (c *call) decompress(format byte, b []byte) ([]byte, error) {
	switch {
	case format != flagCompressed:
		return nil, status.Errorf(codes.Internal, "grpc: received unexpected payload format %d", format)
	case c.request.compressor == nil:
		return nil, status.Error(codes.Internal, "grpc: compressed flag set with identity or empty encoding")
	}

	r, err := c.request.compressor.Decompress(bytes.NewReader(b))
	if err != nil {
		return nil, status.Errorf(codes.Internal, "grpc: failed to decompress the message: %v", err)
	}
	if closer, ok := r.(io.Closer); ok {
		defer func() { _ = closer.Close() }()
	}

	limit := c.conn.opts.MaxMessage
	if b, err = io.ReadAll(io.LimitReader(r, int64(limit)+1)); err != nil {
		return nil, status.Errorf(codes.Internal, "grpc: failed to read decompressed data: %v", err)
	}
	if len(b) > limit {
		return nil, status.Errorf(codes.ResourceExhausted, "grpc: received message after decompression larger than max %d", limit)
	}
	return b, nil
}

// compress compresses a message, and takes it over. The message is freed with the result, because a codec
// may count the memory of responses that wait for their client.
func compress(compressor encoding.Compressor, message mem.BufferSlice) (mem.BufferSlice, error) {
	var out bytes.Buffer
	w, err := compressor.Compress(&out)
	if err == nil {
		for _, b := range message {
			_, writeErr := w.Write(b.ReadOnlyData())
			err = errors.Join(err, writeErr)
		}
		err = errors.Join(err, w.Close())
	}
	if err != nil {
		message.Free()
		return nil, status.Errorf(codes.Internal, "grpc: error while compressing: %v", err)
	}

	b := out.Bytes()
	if mem.IsBelowBufferPoolingThreshold(cap(b)) { // such a buffer is never returned to its pool
		message.Free()
		return mem.BufferSlice{mem.SliceBuffer(b)}, nil
	}
	return mem.BufferSlice{mem.NewBuffer(&b, uncompressedPool{message: message})}, nil
}

// uncompressedPool is the buffer pool of one compressed message. Its Put frees the uncompressed message.
type uncompressedPool struct {
	mem.NopBufferPool
	message mem.BufferSlice
}

func (o uncompressedPool) Put(*[]byte) { o.message.Free() }
