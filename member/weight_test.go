package member

import (
	"errors"
	"fmt"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/member/proposal"
)

func putOp(r *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: r}}
}

// putMany puts n keys p000000 and so on, in transactions.
func putMany(t testing.TB, m *Member, n int, value []byte) {
	t.Helper()
	const each = 5000
	for i := 0; i < n; i += each {
		r := &pb.TxnRequest{}
		for j := i; j < min(n, i+each); j++ {
			r.Success = append(r.Success, putOp(&pb.PutRequest{Key: fmt.Appendf(nil, "p%06d", j), Value: value}))
		}
		if _, err := m.Txn(testContext(t), r); err != nil {
			t.Fatal(err)
		}
	}
}

// Long parts of a response are read after the transaction was applied, and the response is still
// complete.
func TestTxn_largeResponses(t *testing.T) {
	parallelUnlessShort(t)
	members := startCluster(t, 3)
	_, m := leaderAndFollower(t, members)
	const keys = 6000 // more than are read at once
	putMany(t, m.Member, keys, []byte("v"))

	rangeAll := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("p"), RangeEnd: []byte("q")}}}
	deleteAll := &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte("p"), RangeEnd: []byte("q"), PrevKv: true}}}
	resp, err := m.Txn(testContext(t), &pb.TxnRequest{Success: []*pb.RequestOp{rangeAll, deleteAll, rangeAll}})
	if err != nil {
		t.Fatal(err)
	}

	before := resp.Responses[0].GetResponseRange()
	deleted := resp.Responses[1].GetResponseDeleteRange()
	after := resp.Responses[2].GetResponseRange()
	if len(before.Kvs) != keys || deleted.Deleted != keys || len(deleted.PrevKvs) != keys || len(after.Kvs) != 0 {
		t.Errorf("%d keys before, %d deleted with %d old values, %d keys after", len(before.Kvs), deleted.Deleted, len(deleted.PrevKvs), len(after.Kvs))
	}
	if rev := resp.Header.Revision; before.Header.Revision != rev-1 || deleted.Header.Revision != rev || string(deleted.PrevKvs[keys-1].Value) != "v" {
		t.Errorf("revisions %d, %d, %d", before.Header.Revision, deleted.Header.Revision, rev)
	}
}

// The size of old values that a request writes again is limited, because the request itself is
// short.
func TestTxn_keptValues(t *testing.T) {
	parallelUnlessShort(t)
	m := startCluster(t, 1)[0]
	const size = 1 << 20 * 3 / 4
	r := &pb.TxnRequest{}
	for i := range proposal.MaxKept/size + 1 {
		key := fmt.Appendf(nil, "large%02d", i)
		if _, err := m.Put(testContext(t), &pb.PutRequest{Key: key, Value: make([]byte, size)}); err != nil {
			t.Fatal(err)
		}
		r.Success = append(r.Success, putOp(&pb.PutRequest{Key: key, IgnoreValue: true}))
	}

	rev := m.View().KV.Rev()
	if _, err := m.Txn(testContext(t), r); !errors.Is(err, ErrRequestTooLarge) || m.View().KV.Rev() != rev {
		t.Errorf("%d values of %d bytes: %v, revision %d after %d", len(r.Success), size, err, m.View().KV.Rev(), rev)
	}

	r.Success = r.Success[:proposal.MaxKept/size]
	if _, err := m.Txn(testContext(t), r); err != nil {
		t.Errorf("%d values: %v", len(r.Success), err)
	}
}
