package api

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// The records of a list are encoded here, with the same result as proto.Marshal. Its table-driven encoder
// takes about as long for a short record as the store takes to read it.

// Field numbers of RangeResponse and KeyValue. Each has a tag of one byte.
const (
	fieldListRecords protowire.Number = 2

	fieldRecordKey     protowire.Number = 1
	fieldRecordCreate  protowire.Number = 2
	fieldRecordMod     protowire.Number = 3
	fieldRecordVersion protowire.Number = 4
	fieldRecordValue   protowire.Number = 5
	fieldRecordLease   protowire.Number = 6

	shortTagSize = 1
)

// listSize returns how many bytes appendList appends.
func listSize(list *pb.RangeResponse) int {
	size := proto.Size(&pb.RangeResponse{Header: list.Header, More: list.More, Count: list.Count})
	for _, record := range list.Kvs {
		size += shortTagSize + protowire.SizeBytes(recordSize(record))
	}
	return size
}

// appendList appends the encoding of list.
func appendList(b []byte, list *pb.RangeResponse) ([]byte, error) {
	b, err := proto.MarshalOptions{}.MarshalAppend(b, &pb.RangeResponse{Header: list.Header})
	if err != nil {
		return nil, err
	}

	for _, record := range list.Kvs {
		b = protowire.AppendTag(b, fieldListRecords, protowire.BytesType)
		b = protowire.AppendVarint(b, uint64(recordSize(record)))
		b = appendRecord(b, record)
	}
	return proto.MarshalOptions{}.MarshalAppend(b, &pb.RangeResponse{More: list.More, Count: list.Count})
}

func recordSize(r *mvccpb.KeyValue) int {
	return bytesFieldSize(r.Key) + intFieldSize(r.CreateRevision) + intFieldSize(r.ModRevision) +
		intFieldSize(r.Version) + bytesFieldSize(r.Value) + intFieldSize(r.Lease)
}

func appendRecord(b []byte, r *mvccpb.KeyValue) []byte {
	b = appendBytesField(b, fieldRecordKey, r.Key)
	b = appendIntField(b, fieldRecordCreate, r.CreateRevision)
	b = appendIntField(b, fieldRecordMod, r.ModRevision)
	b = appendIntField(b, fieldRecordVersion, r.Version)
	b = appendBytesField(b, fieldRecordValue, r.Value)
	return appendIntField(b, fieldRecordLease, r.Lease)
}

func bytesFieldSize(v []byte) int {
	if len(v) == 0 {
		return 0
	}
	return shortTagSize + protowire.SizeBytes(len(v))
}

func intFieldSize(v int64) int {
	if v == 0 {
		return 0
	}
	return shortTagSize + protowire.SizeVarint(uint64(v))
}

func appendBytesField(b []byte, field protowire.Number, v []byte) []byte {
	if len(v) == 0 {
		return b
	}
	b = append(b, byte(protowire.EncodeTag(field, protowire.BytesType)))
	return protowire.AppendBytes(b, v)
}

func appendIntField(b []byte, field protowire.Number, v int64) []byte {
	if v == 0 {
		return b
	}
	b = append(b, byte(protowire.EncodeTag(field, protowire.VarintType)))
	return protowire.AppendVarint(b, uint64(v))
}
