package proxy

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

func TestNamespace_confinesRequests(t *testing.T) {
	txn := func(key, end string) *pb.TxnRequest {
		del := &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte(key), RangeEnd: []byte(end)}}}
		nested := &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Success: []*pb.RequestOp{del}}}}
		return &pb.TxnRequest{Compare: []*pb.Compare{{Key: []byte(key), RangeEnd: []byte(end)}}, Failure: []*pb.RequestOp{nested}}
	}

	for _, c := range []struct{ prefix, key, end, wantKey, wantEnd string }{
		{"app/", "a", "", "app/a", ""},
		{"app/", "a", "b", "app/a", "app/b"},
		{"app/", "\x00", "\x00", "app/\x00", "app0"},
		{"a\xff", "k", "\x00", "a\xffk", "b"},
	} {
		got := txn(c.key, c.end)
		newNamespace(c.prefix).addPrefix(got)
		if want := txn(c.wantKey, c.wantEnd); !proto.Equal(got, want) {
			t.Errorf("prefix %q: got %v, want %v", c.prefix, got, want)
		}
	}

	if _, err := newNamespace("app/").rewriterFor("/v3lockpb.Lock/Lock"); status.Code(err) != codes.Unimplemented {
		t.Errorf("a method whose keys are not rewritten: %v", err)
	}
}

func TestNamespace_hidesOtherKeysOfLease(t *testing.T) {
	resp := &pb.LeaseTimeToLiveResponse{Keys: [][]byte{[]byte("other"), []byte("app/a")}}
	newNamespace("app/").removePrefix(resp)
	if len(resp.Keys) != 1 || string(resp.Keys[0]) != "a" {
		t.Errorf("got %q", resp.Keys)
	}
}
