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
	if n := new(mvccpb.KeyValue).ProtoReflect().Descriptor().Fields().Len(); n != 6 {
		t.Errorf("KeyValue has %d fields, and appendRecord knows 6", n)
	}
}

func TestAppendList_matchesProtobuf(t *testing.T) {
	records := []*mvccpb.KeyValue{
		{},
		{Key: []byte("k"), Value: []byte{}},
		{Key: []byte("k"), CreateRevision: 127, ModRevision: 128, Version: 1 << 40, Value: make([]byte, 128), Lease: -1},
	}
	for _, list := range []*pb.RangeResponse{
		{},
		{Header: &pb.ResponseHeader{}, Kvs: records},
		{Header: &pb.ResponseHeader{Revision: 7}, Kvs: records, More: true, Count: 300},
	} {
		want, err := proto.Marshal(list)
		must(t, err)
		got, err := appendList(nil, list)
		must(t, err)

		if !bytes.Equal(got, want) || listSize(list) != len(want) {
			t.Errorf("%v: got %x with a size of %d, want %x", list, got, listSize(list), want)
		}
	}
}

func BenchmarkCodec_list(b *testing.B) {
	for _, valueSize := range []int{0, 256} {
		b.Run(fmt.Sprintf("value=%d", valueSize), func(b *testing.B) {
			enc := newAccountingCodec(codec{})
			for b.Loop() {
				b.StopTimer()
				list := listOf(30_000, valueSize)
				b.StartTimer()

				enc.add(b.Context(), list, &countedBytes{})
				parts, err := enc.Marshal(list)
				if err != nil {
					b.Fatal(err)
				}
				parts.Free()
			}
		})
	}
}

func listOf(keys, valueSize int) *pb.RangeResponse {
	list := &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: 1 << 20}, Count: int64(keys)}
	value := make([]byte, valueSize)
	for i := range int64(keys) {
		key := fmt.Appendf(nil, "/registry/pods/%012d", i)
		list.Kvs = append(list.Kvs, &mvccpb.KeyValue{Key: key, Value: value, CreateRevision: i, ModRevision: 2 * i, Version: 2})
	}
	return list
}
