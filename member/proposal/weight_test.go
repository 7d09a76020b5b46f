package proposal

import (
	"fmt"
	"path/filepath"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// stateAfter returns the state in which some requests were applied.
func stateAfter(t *testing.T, requests ...any) *fsm.View {
	t.Helper()
	machine, err := fsm.Open(fsm.Options{Path: filepath.Join(t.TempDir(), "db"), Quota: 64 << 20})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { machine.Close() })

	entry := fsm.AppendHeader(nil, 1, 0)
	for _, r := range requests {
		var kind fsm.Kind
		switch r.(type) {
		case *pb.PutRequest:
			kind = fsm.KindPut
		case *pb.LeaseGrantRequest:
			kind = fsm.KindLeaseGrant
		case *pb.AuthUserAddRequest:
			kind = fsm.KindUserAdd
		case *pb.AuthUserGrantRoleRequest:
			kind = fsm.KindUserGrantRole
		}
		if entry, err = fsm.AppendRequest(entry, kind, fsm.ByMember, r.(proto.Message)); err != nil {
			t.Fatal(err)
		}
	}

	machine.Configure(1, 1, &conclavepb.Configuration{})
	machine.Command(2, 1, 0, entry)
	machine.Publish()
	return machine.View()
}

func putOp(r *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: r}}
}

// The weight of a request comes from the keys in its ranges, in both branches of a transaction.
func TestWeigh_ranges(t *testing.T) {
	requests := []any{&pb.LeaseGrantRequest{ID: 7, TTL: 100}}
	for i := range 1000 {
		requests = append(requests, &pb.PutRequest{Key: fmt.Appendf(nil, "p%06d", i), Value: []byte("value")})
	}
	for i := range 5 {
		requests = append(requests, &pb.PutRequest{Key: fmt.Appendf(nil, "leased%d", i), Lease: 7})
	}

	drop := &pb.DeleteRangeRequest{Key: []byte("p"), RangeEnd: []byte("q")}
	dropOp := &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: drop}}
	v := stateAfter(t, requests...).KV

	for name, c := range map[string]struct{ got, want weight }{
		"put":            {weigh(v, &pb.PutRequest{Key: []byte("p000001")}), weight{keys: 1}},
		"kept value":     {weigh(v, &pb.PutRequest{Key: []byte("p000001"), IgnoreValue: true}), weight{keys: 1, bytes: 5}},
		"delete":         {weigh(v, drop), weight{keys: 1001}},
		"revocation":     {weigh(v, &pb.LeaseRevokeRequest{ID: 7}), weight{keys: 6}},
		"nested, failed": {weigh(v, &pb.TxnRequest{Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Success: []*pb.RequestOp{dropOp}}}}}}), weight{keys: 1003}},
		"compare":        {weigh(v, &pb.TxnRequest{Compare: []*pb.Compare{{Key: drop.Key, RangeEnd: drop.RangeEnd}}}), weight{keys: 1001}},
	} {
		if c.got != c.want {
			t.Errorf("%s: %+v, want %+v", name, c.got, c.want)
		}
	}
}

// The keys that are read to authorize a request count too: all keys of each lease that it
// attaches keys to, once. For root no keys are read.
func TestWeighAuth_leases(t *testing.T) {
	noPassword := &authpb.UserAddOptions{NoPassword: true}
	requests := []any{&pb.AuthUserAddRequest{Name: "root", Options: noPassword}, &pb.AuthUserAddRequest{Name: "alice", Options: noPassword},
		&pb.AuthUserGrantRoleRequest{User: "root", Role: "root"}}
	for id := range int64(2) {
		requests = append(requests, &pb.LeaseGrantRequest{ID: 7 + id, TTL: 100})
		for i := range 5 {
			requests = append(requests, &pb.PutRequest{Key: fmt.Appendf(nil, "leased%d-%d", id, i), Lease: 7 + id})
		}
	}

	put := &pb.PutRequest{Key: []byte("k"), Lease: 7}
	otherLeasePut := &pb.PutRequest{Key: []byte("l"), Lease: 8}
	txn := &pb.TxnRequest{Success: []*pb.RequestOp{putOp(put), putOp(put)}, Failure: []*pb.RequestOp{
		{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Success: []*pb.RequestOp{putOp(put), putOp(otherLeasePut)}}}},
	}}
	v := stateAfter(t, requests...)

	for name, c := range map[string]struct{ got, want int }{
		"put":         {weighAuth(v, "alice", put), 5},
		"no lease":    {weighAuth(v, "alice", &pb.PutRequest{Key: []byte("k")}), 0},
		"transaction": {weighAuth(v, "alice", txn), 10},
		"root":        {weighAuth(v, "root", txn), 0},
		"unknown":     {weighAuth(v, "nobody", txn), 0},
	} {
		if c.got != c.want {
			t.Errorf("%s: %d keys, want %d", name, c.got, c.want)
		}
	}
}
