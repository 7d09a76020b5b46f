package api

import (
	"errors"
	"fmt"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"
)

// worstCaseTxn returns the slowest transaction that is not too large: as many puts as fit, as deep
// as possible, with a put beside them on every level.
func worstCaseTxn(maxBytes int) *pb.TxnRequest {
	n := 0
	leaf := func(width int) *pb.RequestOp {
		// Multiplying by the prime 7919 yields distinct keys in no sorted order.
		return opTxn(repeat(width, func(int) *pb.RequestOp { n++; return opPut(fmt.Sprintf("%05x", n*7919%(1<<20))) }), nil)
	}

	var inner []*pb.RequestOp
	for size := 0; size < maxBytes*3/4 && len(inner) < 24; {
		mid := opTxn(repeat(20, func(int) *pb.RequestOp {
			return opTxn(repeat(16, func(int) *pb.RequestOp { return leaf(7) }), nil)
		}), nil)
		size += proto.Size(mid)
		inner = append(inner, mid)
	}

	for level := range 30 {
		inner = ops(opTxn(inner, nil), opPut(fmt.Sprintf("level-%d", level)))
	}
	return &pb.TxnRequest{Success: inner}
}

func BenchmarkTxn_hostile(b *testing.B) {
	r := worstCaseTxn(3 << 19)
	const maxOps = 128
	b.ReportMetric(float64(proto.Size(r)), "bytes")
	for b.Loop() {
		must(b, validateTxn(r, maxOps))
	}
}

// One duplicate put is found, however deep and wide the transaction is.
func TestTxn_hostileDuplicate(t *testing.T) {
	r := worstCaseTxn(3 << 18)
	const maxOps = 128
	must(t, validateTxn(r, maxOps))
	r.Success = append(r.Success, opPut(fmt.Sprintf("%05x", 7919))) // the first key that hostile generates
	if err := validateTxn(r, maxOps); !errors.Is(err, rpctypes.ErrGRPCDuplicateKey) {
		t.Errorf("got %v", err)
	}
}
