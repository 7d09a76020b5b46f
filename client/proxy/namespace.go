package proxy

import (
	"bytes"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/client"
)

// namespace restricts clients to the keys with a prefix, and hides the prefix from them.
type namespace struct {
	prefix []byte
	end    []byte // the first key after the namespace
}

// newNamespace returns nil for no prefix.
func newNamespace(prefix string) *namespace {
	if prefix == "" {
		return nil
	}
	return &namespace{prefix: []byte(prefix), end: []byte(clientv3.GetPrefixRangeEnd(prefix))}
}

// rewriter rewrites the keys in the messages of one method. A nil rewriter changes nothing.
type rewriter struct {
	requestType, responseType proto.Message // empty messages; nil: the message has no keys
	namespace                 *namespace
}

// rewriters lists the methods that are allowed to access keys.
var rewriters = map[string]rewriter{
	pb.KV_Range_FullMethodName:              {requestType: &pb.RangeRequest{}, responseType: &pb.RangeResponse{}},
	pb.KV_RangeStream_FullMethodName:        {requestType: &pb.RangeRequest{}, responseType: &pb.RangeStreamResponse{}},
	pb.KV_Put_FullMethodName:                {requestType: &pb.PutRequest{}, responseType: &pb.PutResponse{}},
	pb.KV_DeleteRange_FullMethodName:        {requestType: &pb.DeleteRangeRequest{}, responseType: &pb.DeleteRangeResponse{}},
	pb.KV_Txn_FullMethodName:                {requestType: &pb.TxnRequest{}, responseType: &pb.TxnResponse{}},
	pb.KV_Compact_FullMethodName:            {},
	pb.Watch_Watch_FullMethodName:           {requestType: &pb.WatchRequest{}, responseType: &pb.WatchResponse{}},
	pb.Lease_LeaseTimeToLive_FullMethodName: {responseType: &pb.LeaseTimeToLiveResponse{}},
}

// rewriterFor returns the rewriter of a method. It rejects unknown methods that access keys, which
// could escape the namespace.
func (n *namespace) rewriterFor(method string) (*rewriter, error) {
	if n == nil {
		return nil, nil
	}
	if r, ok := rewriters[method]; ok {
		r.namespace = n
		return &r, nil
	}
	for _, service := range []string{"/etcdserverpb.KV/", "/etcdserverpb.Watch/", "/v3lockpb.Lock/", "/v3electionpb.Election/"} {
		if strings.HasPrefix(method, service) {
			return nil, status.Errorf(codes.Unimplemented, "%s does not go through a proxy with --namespace: use a lock or an election of etcd's client, or a proxy without", method)
		}
	}
	return nil, nil
}

func (r *rewriter) request(m *client.RawMessage) error {
	if r == nil || r.requestType == nil {
		return nil
	}
	msg := r.requestType.ProtoReflect().New().Interface()
	if err := proto.Unmarshal(m.Data, msg); err != nil {
		return status.Errorf(codes.Internal, "the request cannot be decoded: %v", err)
	}
	r.namespace.addPrefix(msg)
	return m.Encode(msg)
}

func (r *rewriter) response(m *client.RawMessage) error {
	if r == nil || r.responseType == nil {
		return nil
	}
	msg := r.responseType.ProtoReflect().New().Interface()
	if err := proto.Unmarshal(m.Data, msg); err != nil {
		return status.Errorf(codes.Internal, "the answer cannot be decoded: %v", err)
	}
	r.namespace.removePrefix(msg)
	return m.Encode(msg)
}

// addPrefix adds the prefix to the keys of a request. An empty key stays empty, so that the member
// rejects it.
func (n *namespace) addPrefix(msg any) {
	switch r := msg.(type) {
	case *pb.RangeRequest:
		n.add(&r.Key, &r.RangeEnd)
	case *pb.PutRequest:
		n.add(&r.Key, nil)
	case *pb.DeleteRangeRequest:
		n.add(&r.Key, &r.RangeEnd)
	case *pb.TxnRequest:
		for _, c := range r.Compare {
			n.add(&c.Key, &c.RangeEnd)
		}
		for _, op := range slices.Concat(r.Success, r.Failure) {
			switch o := op.Request.(type) {
			case *pb.RequestOp_RequestRange:
				n.addPrefix(o.RequestRange)
			case *pb.RequestOp_RequestPut:
				n.addPrefix(o.RequestPut)
			case *pb.RequestOp_RequestDeleteRange:
				n.addPrefix(o.RequestDeleteRange)
			case *pb.RequestOp_RequestTxn:
				n.addPrefix(o.RequestTxn)
			}
		}
	case *pb.WatchRequest:
		if w := r.GetCreateRequest(); w != nil {
			if len(w.Key) == 0 {
				w.Key = []byte{0} // as servers interpret it
			}
			n.add(&w.Key, &w.RangeEnd)
		}
	}
}

func (n *namespace) add(key, end *[]byte) {
	if len(*key) == 0 {
		return
	}
	*key = append(bytes.Clone(n.prefix), *key...)
	switch {
	case end == nil || len(*end) == 0:
	case len(*end) == 1 && (*end)[0] == 0: // up to the last key
		*end = n.end
	default:
		*end = append(bytes.Clone(n.prefix), *end...)
	}
}

func (n *namespace) removePrefix(msg any) {
	switch r := msg.(type) {
	case *pb.RangeResponse:
		n.stripPrefix(r.GetKvs()...)
	case *pb.RangeStreamResponse:
		n.stripPrefix(r.GetRangeResponse().GetKvs()...)
	case *pb.PutResponse:
		n.stripPrefix(r.GetPrevKv())
	case *pb.DeleteRangeResponse:
		n.stripPrefix(r.GetPrevKvs()...)
	case *pb.TxnResponse:
		for _, op := range r.Responses {
			switch o := op.Response.(type) {
			case *pb.ResponseOp_ResponseRange:
				n.removePrefix(o.ResponseRange)
			case *pb.ResponseOp_ResponsePut:
				n.removePrefix(o.ResponsePut)
			case *pb.ResponseOp_ResponseDeleteRange:
				n.removePrefix(o.ResponseDeleteRange)
			case *pb.ResponseOp_ResponseTxn:
				n.removePrefix(o.ResponseTxn)
			}
		}
	case *pb.WatchResponse:
		for _, e := range r.Events {
			n.stripPrefix(e.GetKv(), e.GetPrevKv())
		}
	case *pb.LeaseTimeToLiveResponse:
		keys := r.Keys[:0]
		for _, key := range r.Keys {
			if stripped, ok := bytes.CutPrefix(key, n.prefix); ok {
				keys = append(keys, stripped)
			}
		}
		r.Keys = keys
	}
}

func (n *namespace) stripPrefix(kvs ...*mvccpb.KeyValue) {
	for _, kv := range kvs {
		if kv != nil {
			kv.Key = bytes.TrimPrefix(kv.Key, n.prefix)
		}
	}
}
