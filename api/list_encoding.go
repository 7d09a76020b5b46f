package api

import (
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/mem"
)

const (
	// maxUnchunkedList is the size, in bytes, up to which the response to Range is encoded into one buffer.
	maxUnchunkedList = 2 << 20
	// listChunkBytes is the size at which a part of a longer one ends.
	listChunkBytes = 256 << 10
)

// encodeList encodes a response in parts, and drops the records of each part, so that the list never exists
// twice. The parts add up to the usual encoding. The response is unusable afterwards, and its memory is
// released with the last part.
func encodeList(list *pb.RangeResponse, memory heldMemory) (mem.BufferSlice, error) {
	var parts mem.BufferSlice
	var allocated int64

	for remaining := list.Kvs; ; {
		part := &pb.RangeResponse{Kvs: nextChunk(remaining)}
		remaining = remaining[len(part.Kvs):]
		if len(parts) == 0 {
			part.Header = list.Header
		}
		if len(remaining) == 0 {
			part.More = list.More
			part.Count = list.Count
		}

		size := max(listSize(part), minCountedResponse) // gRPC does not return a small buffer
		buf, err := appendList(slices.Grow([]byte(nil), size), part)
		if err != nil {
			memory.Sent()
			return nil, err
		}
		allocated += int64(cap(buf))

		// Release the keys and values explicitly: the records share one allocation, which lives as long as any of them.
		for _, record := range part.Kvs {
			record.Key = nil
			record.Value = nil
		}

		if len(remaining) == 0 {
			memory.Shrink(allocated)
			return append(parts, newReleasingBuffer(buf, memory)), nil
		}
		parts = append(parts, mem.SliceBuffer(buf))
	}
}

// nextChunk returns the records that are encoded next.
func nextChunk(records []*mvccpb.KeyValue) []*mvccpb.KeyValue {
	const otherFields = 64 // an upper bound, with tags and lengths

	size := 0
	for i, record := range records {
		size += len(record.Key) + len(record.Value) + otherFields
		if size >= listChunkBytes {
			return records[:i+1]
		}
	}
	return records
}
