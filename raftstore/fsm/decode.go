package fsm

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// The fields of etcdserverpb.PutRequest.
const (
	putKey         protowire.Number = 1
	putValue       protowire.Number = 2
	putLease       protowire.Number = 3
	putPrevKv      protowire.Number = 4
	putIgnoreValue protowire.Number = 5
	putIgnoreLease protowire.Number = 6
)

// decodePut decodes a put, the most frequent request, into r. It does what proto.Unmarshal does,
// but copies nothing: key and value share the memory of body.
func decodePut(body []byte, r *pb.PutRequest) error {
	r.Key = nil
	r.Value = nil
	r.Lease = 0
	r.PrevKv = false
	r.IgnoreValue = false
	r.IgnoreLease = false

	for b := body; len(b) > 0; {
		field, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return protowire.ParseError(n)
		}
		b = b[n:]

		switch {
		case kind == protowire.BytesType && (field == putKey || field == putValue):
			v, n := protowire.ConsumeBytes(b)
			if n < 0 {
				return protowire.ParseError(n)
			}
			b = b[n:]
			if field == putKey {
				r.Key = v
			} else {
				r.Value = v
			}
		case kind == protowire.VarintType && field >= putLease && field <= putIgnoreLease:
			v, n := protowire.ConsumeVarint(b)
			if n < 0 {
				return protowire.ParseError(n)
			}
			b = b[n:]
			setPut(r, field, v)
		default: // a rare form, for the general decoder
			*r = pb.PutRequest{}
			return proto.Unmarshal(body, r)
		}
	}
	return nil
}

func setPut(r *pb.PutRequest, field protowire.Number, v uint64) {
	switch field {
	case putLease:
		r.Lease = int64(v)
	case putPrevKv:
		r.PrevKv = v != 0
	case putIgnoreValue:
		r.IgnoreValue = v != 0
	case putIgnoreLease:
		r.IgnoreLease = v != 0
	}
}
