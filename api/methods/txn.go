package methods

import (
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/audit"
)

// AnyOp reports whether an operation in either branch of a transaction matches. It does not look
// into nested transactions.
func AnyOp(r *pb.TxnRequest, matches func(*pb.RequestOp) bool) bool {
	return slices.ContainsFunc(r.GetSuccess(), matches) || slices.ContainsFunc(r.GetFailure(), matches)
}

// TxnWrites reports whether a transaction may change a key.
func TxnWrites(r *pb.TxnRequest) bool {
	return AnyOp(r, func(op *pb.RequestOp) bool {
		switch o := op.GetRequest().(type) {
		case *pb.RequestOp_RequestPut, *pb.RequestOp_RequestDeleteRange:
			return true
		case *pb.RequestOp_RequestTxn:
			return TxnWrites(o.RequestTxn)
		}
		return false
	})
}

// OnlyRanges reports whether a transaction needs no log entry. A nested one does, even if it only reads.
func OnlyRanges(r *pb.TxnRequest) bool {
	return !AnyOp(r, func(op *pb.RequestOp) bool { return op.GetRequestRange() == nil })
}

func txnTarget(r *pb.TxnRequest) audit.Target {
	var t audit.Target
	listOps(&t, r, "")
	if t.Left > 0 {
		t.Facts = []audit.Fact{{Name: "more_writes", Value: countWrites(r) - listedWrites(t.Ops)}}
	}
	return t
}

// maxPath bounds the names of branches, in bytes: they are built before a transaction is refused for
// its depth.
const maxPath = 64

// listOps lists the compares and operations of a transaction, in order.
func listOps(t *audit.Target, r *pb.TxnRequest, path string) {
	if len(path) > maxPath {
		t.Left++
		return
	}

	for _, c := range r.GetCompare() {
		listOp(t, audit.Op{Kind: "compare", In: path + "if", Key: c.GetKey(), End: c.GetRangeEnd()})
	}

	for _, branch := range [2]struct {
		name string
		ops  []*pb.RequestOp
	}{{"then", r.GetSuccess()}, {"else", r.GetFailure()}} {
		for _, op := range branch.ops {
			switch o := op.GetRequest().(type) {
			case *pb.RequestOp_RequestRange:
				listOp(t, audit.Op{Kind: "range", In: path + branch.name, Key: o.RequestRange.GetKey(), End: o.RequestRange.GetRangeEnd()})
			case *pb.RequestOp_RequestPut:
				listOp(t, audit.Op{Kind: "put", In: path + branch.name, Key: o.RequestPut.GetKey()})
			case *pb.RequestOp_RequestDeleteRange:
				listOp(t, audit.Op{Kind: "delete", In: path + branch.name, Key: o.RequestDeleteRange.GetKey(), End: o.RequestDeleteRange.GetRangeEnd()})
			case *pb.RequestOp_RequestTxn:
				listOps(t, o.RequestTxn, path+branch.name+"/")
			}
		}
	}
}

// countWrites counts the puts and deletes in all branches of a transaction.
func countWrites(r *pb.TxnRequest) (n int) {
	for _, branch := range [][]*pb.RequestOp{r.GetSuccess(), r.GetFailure()} {
		for _, op := range branch {
			switch o := op.GetRequest().(type) {
			case *pb.RequestOp_RequestPut, *pb.RequestOp_RequestDeleteRange:
				n++
			case *pb.RequestOp_RequestTxn:
				n += countWrites(o.RequestTxn)
			}
		}
	}
	return n
}

func listedWrites(ops []audit.Op) (n int) {
	for _, op := range ops {
		if op.Kind == "put" || op.Kind == "delete" {
			n++
		}
	}
	return n
}

func listOp(t *audit.Target, op audit.Op) {
	if len(t.Ops) >= audit.MaxOps {
		t.Left++
		return
	}
	t.Ops = append(t.Ops, op)
}
