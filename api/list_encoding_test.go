package api

import (
	"bytes"
	"fmt"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
)

type countedBytes struct{ held int64 }

func (c *countedBytes) Shrink(to int64) { c.held = to }
func (c *countedBytes) Sent()           { c.held = 0 }

func TestCodec_longListNeverExistsTwice(t *testing.T) {
	for _, valueSize := range []int{100, 5000, listChunkBytes, 2 * maxUnchunkedList} {
		list := &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: 7}, More: true, Count: 1 << 30}
		for i := range 2 * maxUnchunkedList / valueSize {
			value := bytes.Repeat([]byte{byte(i)}, valueSize)
			list.Kvs = append(list.Kvs, &mvccpb.KeyValue{Key: fmt.Append(nil, i), Value: value, Lease: -1})
		}
		list.Kvs = append(list.Kvs, &mvccpb.KeyValue{Key: []byte("a short last part")})
		want, err := proto.Marshal(list)
		must(t, err)

		memory := &countedBytes{}
		enc := newAccountingCodec(codec{})
		enc.add(t.Context(), list, memory)
		parts, err := enc.Marshal(list)
		must(t, err)

		if !bytes.Equal(parts.Materialize(), want) {
			t.Errorf("values of %d bytes: the encoding differs from protobuf's", valueSize)
		}
		for _, record := range list.Kvs {
			if record.Key != nil || record.Value != nil {
				t.Fatalf("values of %d bytes: record %q was kept", valueSize, record.Key)
			}
		}
		for _, part := range parts {
			if part.Len() > maxUnchunkedList+valueSize || memory.held < int64(len(want)) {
				t.Fatalf("a part has %d of %d bytes, and %d are counted", part.Len(), len(want), memory.held)
			}
			part.Free()
		}
		if memory.held != 0 {
			t.Errorf("values of %d bytes: %d bytes are counted after the last part", valueSize, memory.held)
		}
	}
}

// encodeList copies the fields by name.
func TestCodec_knowsAllFieldsOfAList(t *testing.T) {
	if n := new(pb.RangeResponse).ProtoReflect().Descriptor().Fields().Len(); n != 4 {
		t.Errorf("RangeResponse has %d fields, and encodeList knows 4", n)
	}
}
