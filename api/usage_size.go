package api

import (
	"bytes"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/conclave-kv/conclave/api/outbox"
)

// payloadSize returns how many bytes of keys and values a request or a response has for keys with a
// prefix. The ends of a range always count.
func payloadSize(m any, prefix []byte) (n int) {
	switch m := m.(type) {
	case *pb.RangeRequest:
		return len(m.GetKey()) + len(m.GetRangeEnd())
	case *pb.PutRequest:
		return pairSize(m.GetKey(), m.GetValue(), prefix)
	case *pb.DeleteRangeRequest:
		return len(m.GetKey()) + len(m.GetRangeEnd())
	case *pb.TxnRequest:
		for _, c := range m.GetCompare() {
			n += pairSize(c.GetKey(), c.GetValue(), prefix)
		}
		for _, ops := range [2][]*pb.RequestOp{m.GetSuccess(), m.GetFailure()} {
			for _, op := range ops {
				switch o := op.GetRequest().(type) {
				case *pb.RequestOp_RequestRange:
					n += payloadSize(o.RequestRange, prefix)
				case *pb.RequestOp_RequestPut:
					n += payloadSize(o.RequestPut, prefix)
				case *pb.RequestOp_RequestDeleteRange:
					n += payloadSize(o.RequestDeleteRange, prefix)
				case *pb.RequestOp_RequestTxn:
					n += payloadSize(o.RequestTxn, prefix)
				}
			}
		}
	case *pb.RangeResponse:
		return pairsSize(m.GetKvs(), prefix)
	case *pb.RangeStreamResponse:
		return pairsSize(m.GetRangeResponse().GetKvs(), prefix)
	case *pb.PutResponse:
		return pairSize(m.GetPrevKv().GetKey(), m.GetPrevKv().GetValue(), prefix)
	case *pb.DeleteRangeResponse:
		return pairsSize(m.GetPrevKvs(), prefix)
	case *pb.TxnResponse:
		for _, op := range m.GetResponses() {
			switch o := op.GetResponse().(type) {
			case *pb.ResponseOp_ResponseRange:
				n += payloadSize(o.ResponseRange, prefix)
			case *pb.ResponseOp_ResponsePut:
				n += payloadSize(o.ResponsePut, prefix)
			case *pb.ResponseOp_ResponseDeleteRange:
				n += payloadSize(o.ResponseDeleteRange, prefix)
			case *pb.ResponseOp_ResponseTxn:
				n += payloadSize(o.ResponseTxn, prefix)
			}
		}
	case *eventsResponse: // of a watch, to which no limit applies
		for _, e := range m.events {
			n += e.FieldSize(fieldEvents)
		}
	case *outbox.Message:
		return m.Payload
	case *pb.WatchResponse:
		for _, e := range m.GetEvents() {
			n += len(e.GetKv().GetKey()) + len(e.GetKv().GetValue()) + len(e.GetPrevKv().GetValue())
		}
	}
	return n
}

func pairsSize(kvs []*mvccpb.KeyValue, prefix []byte) (n int) {
	for _, kv := range kvs {
		n += pairSize(kv.GetKey(), kv.GetValue(), prefix)
	}
	return n
}

func pairSize(key, value, prefix []byte) int {
	if !bytes.HasPrefix(key, prefix) {
		return 0
	}
	return len(key) + len(value)
}
