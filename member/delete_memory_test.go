package member

import (
	"errors"
	"fmt"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/base/budget"
)

func TestDeletionGate_refusedOnlyIfTheyCannotFit(t *testing.T) {
	const limit = 32 << 20
	f := newFixtures(t, 1)[0]
	f.cfg.Memory = budget.New(limit)
	f.start(t)

	want := func(err, want error) {
		t.Helper()
		if !errors.Is(err, want) {
			t.Fatalf("got %v, want %v", err, want)
		}
	}
	put := func(i int) error { // its deletion takes almost 1 MiB
		_, err := f.Put(testContext(t), &pb.PutRequest{Key: fmt.Appendf(nil, "%d%340000s", i, ""), Lease: 1})
		return err
	}
	deleteUpTo := func(end string) *pb.DeleteRangeRequest {
		return &pb.DeleteRangeRequest{Key: []byte("0"), RangeEnd: []byte(end)}
	}
	deleteTwiceInTxn := func(r *pb.DeleteRangeRequest) error {
		op := &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: r}}
		nested := &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Success: []*pb.RequestOp{op, op}}}
		_, err := f.Txn(testContext(t), &pb.TxnRequest{Success: []*pb.RequestOp{{Request: nested}}})
		return err
	}

	_, err := f.LeaseGrant(testContext(t), &pb.LeaseGrantRequest{ID: 1, TTL: 600})
	want(err, nil)
	for i := range 8 {
		want(put(i), nil)
	}
	want(put(8), ErrLeaseTooLarge)
	want(put(0), nil)

	// Leave 4 MiB of the heap free, which is too little to delete all eight keys at once.
	f.cfg.Memory.Measured(f.cfg.Memory.HeapLimit() - 4<<20)
	_, err = f.DeleteRange(testContext(t), deleteUpTo("\x00"))
	want(err, ErrDeleteTooLarge)
	want(deleteTwiceInTxn(deleteUpTo("9")), ErrDeleteTooLarge)
	_, err = f.LeaseRevoke(testContext(t), &pb.LeaseRevokeRequest{ID: 1})
	want(err, ErrDeleteTooLarge)
	if n := f.View().KV.Len(); n != 8 {
		t.Fatalf("%d keys are left after the refusals, want 8", n)
	}

	want(deleteTwiceInTxn(deleteUpTo("3")), nil)
	want(deleteTwiceInTxn(deleteUpTo("6")), nil)

	f.cfg.Memory.Measured(limit)
	want(deleteTwiceInTxn(deleteUpTo("7")), nil)
	_, err = f.LeaseRevoke(testContext(t), &pb.LeaseRevokeRequest{ID: 1})
	want(err, nil)
}
