package cluster_test

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// A rejectedRequest is a request that must change nothing, and its expected error.
type rejectedRequest struct {
	name string
	req  proto.Message
	code codes.Code
	text string
}

const (
	msgEmptyKey       = "etcdserver: key is not provided"
	msgTooManyOps     = "etcdserver: too many operations in txn request"
	msgDuplicateKey   = "etcdserver: duplicate key given in txn request"
	msgKeyNotFound    = "etcdserver: key not found"
	msgInvalidSort    = "etcdserver: invalid sort option"
	msgCompacted      = "etcdserver: mvcc: required revision has been compacted"
	msgFutureRevision = "etcdserver: mvcc: required revision is a future revision"
	msgLeaseNotFound  = "etcdserver: requested lease not found"
	msgTooLarge       = "etcdserver: request is too large"
)

func putKeyOp(key string) *pb.RequestOp { return putOp(&pb.PutRequest{Key: []byte(key)}) }

func putOp(r *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: r}}
}

func getOp(r *pb.RangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: r}}
}

func deleteOp(key, end string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte(key), RangeEnd: []byte(end)}}}
}

func nestedTxnOp(success ...*pb.RequestOp) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Success: success}}}
}

func txnThen(ops ...*pb.RequestOp) *pb.TxnRequest { return &pb.TxnRequest{Success: ops} }

func txnElse(ops ...*pb.RequestOp) *pb.TxnRequest { return &pb.TxnRequest{Failure: ops} }

// putOps returns puts of n different keys.
func putOps(n int) (ops []*pb.RequestOp) {
	for i := range n {
		ops = append(ops, putKeyOp(fmt.Sprint("many-", i)))
	}
	return ops
}

// deeplyNestedPut returns a put nested in n transactions.
func deeplyNestedPut(n int) *pb.RequestOp {
	op := putKeyOp("deep")
	for range n {
		op = nestedTxnOp(op)
	}
	return op
}

// rejectedRequests returns invalid requests for a store at revision 12 with the keys a and b, compacted at 10, and the
// default limits.
func rejectedRequests() []rejectedRequest {
	bad := codes.InvalidArgument
	k := []byte("a")
	compares := func(n int) (cs []*pb.Compare) {
		for range n {
			cs = append(cs, &pb.Compare{Key: k})
		}
		return cs
	}
	return []rejectedRequest{
		{"range without key", &pb.RangeRequest{}, bad, msgEmptyKey},
		{"range without key, with end", &pb.RangeRequest{RangeEnd: k}, bad, msgEmptyKey},
		{"unknown sort order", &pb.RangeRequest{Key: k, SortOrder: 3}, bad, msgInvalidSort},
		{"negative sort order", &pb.RangeRequest{Key: k, SortOrder: -1}, bad, msgInvalidSort},
		{"unknown sort target", &pb.RangeRequest{Key: k, SortTarget: 5}, bad, msgInvalidSort},
		{"future range", &pb.RangeRequest{Key: k, Revision: 13}, codes.OutOfRange, msgFutureRevision},
		{"compacted range", &pb.RangeRequest{Key: k, Revision: 9}, codes.OutOfRange, msgCompacted},
		{"compacted count", &pb.RangeRequest{Key: k, Revision: 9, CountOnly: true, Serializable: true}, codes.OutOfRange, msgCompacted},

		{"put without key", &pb.PutRequest{Value: k}, bad, msgEmptyKey},
		{"put of a value to ignore", &pb.PutRequest{Key: k, Value: k, IgnoreValue: true}, bad, "etcdserver: value is provided"},
		{"put of a lease to ignore", &pb.PutRequest{Key: k, Lease: 1, IgnoreLease: true}, bad, "etcdserver: lease is provided"},
		{"put that keeps no value", &pb.PutRequest{Key: []byte("new"), IgnoreValue: true}, bad, msgKeyNotFound},
		{"put that keeps no lease", &pb.PutRequest{Key: []byte("new"), IgnoreLease: true}, bad, msgKeyNotFound},
		{"put on no lease", &pb.PutRequest{Key: k, Lease: 77}, codes.NotFound, msgLeaseNotFound},
		{"put too large", &pb.PutRequest{Key: k, Value: make([]byte, 1572864)}, bad, msgTooLarge},
		{"put far too large", &pb.PutRequest{Key: k, Value: make([]byte, 3<<20)}, codes.ResourceExhausted,
			"grpc: received message larger than max (3145736 vs. 2097152)"},
		{"delete without key", &pb.DeleteRangeRequest{RangeEnd: k}, bad, msgEmptyKey},
		{"delete too large", &pb.DeleteRangeRequest{Key: make([]byte, 1572864)}, bad, msgTooLarge},

		{"txn of too many", txnThen(putOps(129)...), bad, msgTooManyOps},
		{"txn of too many else", txnElse(putOps(129)...), bad, msgTooManyOps},
		{"txn of too many compares", &pb.TxnRequest{Compare: compares(129)}, bad, msgTooManyOps},
		{"nested beyond what is left", txnThen(append(putOps(127), nestedTxnOp(putOps(2)...))...), bad, msgTooManyOps},
		{"too deep", txnThen(deeplyNestedPut(128)), bad, msgTooManyOps},
		{"compare without key", &pb.TxnRequest{Compare: []*pb.Compare{{}}}, bad, msgEmptyKey},
		{"txn of an empty operation", txnThen(&pb.RequestOp{}), bad, msgKeyNotFound},
		{"else of an empty operation", txnElse(putKeyOp("new"), &pb.RequestOp{}), bad, msgKeyNotFound},
		{"nested empty operation", txnThen(putKeyOp("new"), nestedTxnOp(&pb.RequestOp{})), bad, msgKeyNotFound},
		{"txn with a bad range", txnThen(putKeyOp("new"), getOp(&pb.RangeRequest{Key: k, SortTarget: 9})), bad, msgInvalidSort},
		{"txn with a bad put", txnThen(putKeyOp("new"), putOp(&pb.PutRequest{Key: k, Value: k, IgnoreValue: true})), bad, "etcdserver: value is provided"},
		{"txn with a bad delete", txnElse(putKeyOp("new"), deleteOp("", "b")), bad, msgEmptyKey},
		{"same key twice", txnThen(putKeyOp("new"), putKeyOp("new")), bad, msgDuplicateKey},
		{"same key twice otherwise", txnElse(putKeyOp("new"), putKeyOp("new")), bad, msgDuplicateKey},
		{"put in a deleted range", txnThen(deleteOp("n", "o"), putKeyOp("new")), bad, msgDuplicateKey},
		{"put before a deletion of all", txnThen(putKeyOp("new"), deleteOp("a", "\x00")), bad, msgDuplicateKey},
		{"nested against outer", txnThen(putKeyOp("new"), nestedTxnOp(putKeyOp("new"))), bad, msgDuplicateKey},
		{"txn reads the future", txnThen(putKeyOp("new"), getOp(&pb.RangeRequest{Key: k, Revision: 13})), codes.OutOfRange, msgFutureRevision},
		{"txn reads what is compacted", txnThen(putKeyOp("new"), getOp(&pb.RangeRequest{Key: k, Revision: 9})), codes.OutOfRange, msgCompacted},
		{"txn that only reads what is compacted", txnThen(getOp(&pb.RangeRequest{Key: k, Revision: 9})), codes.OutOfRange, msgCompacted},
		{"nested reads the future", txnThen(putKeyOp("new"), nestedTxnOp(getOp(&pb.RangeRequest{Key: k, Revision: 13}))), codes.OutOfRange, msgFutureRevision},
		{"txn on no lease", txnThen(putKeyOp("new"), putOp(&pb.PutRequest{Key: k, Lease: 77})), codes.NotFound, msgLeaseNotFound},
		{"txn that keeps no value", txnThen(putKeyOp("new"), putOp(&pb.PutRequest{Key: []byte("newer"), IgnoreValue: true})), bad, msgKeyNotFound},
		{"txn that keeps what it deletes", txnThen(deleteOp("a", "c"), nestedTxnOp(putOp(&pb.PutRequest{Key: k, IgnoreValue: true}))), bad, msgDuplicateKey},
		{"txn too large", txnThen(putOp(&pb.PutRequest{Key: k, Value: make([]byte, 1572864)})), bad, msgTooLarge},

		{"compaction of the future", &pb.CompactionRequest{Revision: 13}, codes.OutOfRange, msgFutureRevision},
		{"compaction again", &pb.CompactionRequest{Revision: 10, Physical: true}, codes.OutOfRange, msgCompacted},
		{"compaction of nothing", &pb.CompactionRequest{}, codes.OutOfRange, msgCompacted},
		{"negative compaction", &pb.CompactionRequest{Revision: -5}, codes.OutOfRange, msgCompacted},
	}
}

// sendKV sends a KV request of any kind.
func sendKV(ctx context.Context, kv pb.KVClient, req proto.Message) (resp proto.Message, err error) {
	switch r := req.(type) {
	case *pb.RangeRequest:
		return kv.Range(ctx, r)
	case *pb.PutRequest:
		return kv.Put(ctx, r)
	case *pb.DeleteRangeRequest:
		return kv.DeleteRange(ctx, r)
	case *pb.TxnRequest:
		return kv.Txn(ctx, r)
	case *pb.CompactionRequest:
		return kv.Compact(ctx, r)
	}
	return nil, fmt.Errorf("no RPC for a %T", req)
}

// seedStore brings a new store into the state that refusals assumes.
func seedStore(t *testing.T, kv pb.KVClient) {
	t.Helper()
	for i := range 11 {
		key := []byte{"ab"[i%2]}
		if _, err := kv.Put(testContext(t), &pb.PutRequest{Key: key, Value: fmt.Append(nil, i)}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := kv.Compact(testContext(t), &pb.CompactionRequest{Revision: 10}); err != nil {
		t.Fatal(err)
	}
}

// dumpStore returns everything that a client can see of the store.
func dumpStore(t *testing.T, kv pb.KVClient) string {
	t.Helper()
	resp, err := kv.Range(testContext(t), &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint(resp.Header.Revision, resp.Kvs)
}

// Every invalid request gets exactly etcd's code and text, and changes nothing.
func TestKV_refusals(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{})
		kv := pb.NewKVClient(client(t, c.Endpoints()...).ActiveConnection())
		seedStore(t, kv)
		before := dumpStore(t, kv)
		for _, r := range rejectedRequests() {
			_, err := sendKV(testContext(t), kv, r.req)
			if s := status.Convert(err); s.Code() != r.code || s.Message() != r.text {
				t.Errorf("%s: %v %q, want %v %q", r.name, s.Code(), s.Message(), r.code, r.text)
			}
			if now := dumpStore(t, kv); now != before {
				t.Fatalf("%s changed %s to %s", r.name, before, now)
			}
		}
	})
}

// Requests exactly at the limits are accepted.
func TestKV_limitsAreInclusive(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{Configure: func(_ int, cfg *daemon.Config) { cfg.MaxTxnOps = 200 }})
		kv := pb.NewKVClient(client(t, c.Endpoints()...).ActiveConnection())

		for name, req := range map[string]proto.Message{
			"--max-txn-ops":        txnThen(putOps(200)...),
			"nested":               txnThen(append(putOps(197), nestedTxnOp(putKeyOp("x"), putKeyOp("y")))...),
			"deep":                 txnThen(deeplyNestedPut(199)),
			"largest":              &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 1572864-8)}, // the default limit of 1.5 MiB, less the encoding overhead
			"unknown compare":      &pb.TxnRequest{Compare: []*pb.Compare{{Key: []byte("k"), Result: 9, Target: 9}}, Success: putOps(1)},
			"overlapping deletes":  txnThen(deleteOp("a", "c"), deleteOp("b", "\x00")),
			"either of two":        txnThen(&pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Success: putOps(1), Failure: putOps(1)}}}),
			"backward range":       &pb.RangeRequest{Key: []byte("z"), RangeEnd: []byte("a")},
			"deletion of nothing":  &pb.DeleteRangeRequest{Key: []byte("z"), RangeEnd: []byte("a")},
			"revision below zero":  &pb.RangeRequest{Key: []byte("k"), Revision: -1, Limit: -1},
			"huge limit":           &pb.RangeRequest{Key: []byte("k"), Limit: 1<<63 - 1},
			"transaction of none":  &pb.TxnRequest{},
			"a nested one of none": txnThen(&pb.RequestOp{Request: &pb.RequestOp_RequestTxn{}}),
		} {
			if _, err := sendKV(testContext(t), kv, req); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}

		if _, err := kv.Txn(testContext(t), txnThen(putOps(201)...)); status.Convert(err).Message() != msgTooManyOps {
			t.Errorf("one more than --max-txn-ops: %v", err)
		}
	})
}

// rawCodec is a gRPC codec that poses as protobuf and passes bytes through unchanged.
type rawCodec struct{}

func (rawCodec) Name() string                  { return "proto" }
func (rawCodec) Marshal(v any) ([]byte, error) { return v.([]byte), nil }
func (rawCodec) Unmarshal(b []byte, v any) error {
	*v.(*[]byte) = bytes.Clone(b)
	return nil
}

var _ encoding.Codec = rawCodec{}

// Malformed requests are rejected, and the member keeps serving.
func TestKV_malformedRequests(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{})
		cl := client(t, c.Endpoints()...)
		conn := cl.ActiveConnection()
		kv := pb.NewKVClient(cl.ActiveConnection())
		seedStore(t, kv)
		before := dumpStore(t, kv)

		nestedTxns := []byte{} // transactions nested until the encoding exceeds 50 kB
		for len(nestedTxns) < 1<<20 {
			inner := append(appendLen([]byte{0x22}, len(nestedTxns)), nestedTxns...) // RequestOp.request_txn
			nestedTxns = append(appendLen([]byte{0x12}, len(inner)), inner...)       // TxnRequest.success
			if len(nestedTxns) > 50_000 {
				break
			}
		}

		for name, body := range map[string][]byte{
			"cut length":     {0x0a, 0x05, 'k'},
			"cut varint":     {0x18, 0xff},
			"long varint":    bytes.Repeat([]byte{0xff}, 20),
			"wrong wire":     {0x0f, 0x01},
			"huge length":    {0x0a, 0xff, 0xff, 0xff, 0xff, 0x0f},
			"field zero":     {0x02, 0x00},
			"end of a group": {0x0c},
			"nested forever": nestedTxns,
		} {
			for _, method := range []string{pb.KV_Range_FullMethodName, pb.KV_Put_FullMethodName, pb.KV_DeleteRange_FullMethodName, pb.KV_Txn_FullMethodName, pb.KV_Compact_FullMethodName} {
				var resp []byte
				err := conn.Invoke(testContext(t), method, body, &resp, grpc.ForceCodec(rawCodec{}))
				if err == nil || strings.Contains(err.Error(), "panic") {
					t.Errorf("%s to %s: %v, %d bytes", name, method, err, len(resp))
				}
			}
		}

		if now := dumpStore(t, kv); now != before {
			t.Errorf("%s became %s", before, now)
		}
		if _, err := cl.Put(testContext(t), "after", "v"); err != nil {
			t.Error(err)
		}
	})
}

// appendLen appends n as a protobuf varint.
func appendLen(b []byte, n int) []byte {
	for ; n >= 0x80; n >>= 7 {
		b = append(b, byte(n)|0x80)
	}
	return append(b, byte(n))
}
