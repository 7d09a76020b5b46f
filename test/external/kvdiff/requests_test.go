package kvdiff

import (
	"fmt"
	"math/rand/v2"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// unstableSortLen is the length at which sort.Sort stops being stable, so that etcd's order of equal elements
// becomes unpredictable.
const unstableSortLen = 12

// requestGenerator generates random requests. It uses few keys, so that the requests overlap.
type requestGenerator struct {
	rnd  *rand.Rand
	keys int
	rev  func() int64 // newest revision
}

func (r *requestGenerator) key() []byte { return fmt.Appendf(nil, "k%03d", r.rnd.IntN(r.keys)) }

func (r *requestGenerator) value() []byte { return []byte(strings.Repeat("v", r.rnd.IntN(60))) }

// span returns a single key, a possibly empty range, or an open-ended range.
func (r *requestGenerator) span() (key, end []byte) {
	switch r.rnd.IntN(6) {
	case 0:
		return r.key(), []byte{0}
	case 1:
		return []byte{0}, []byte{0}
	case 2, 3:
		return r.key(), r.key()
	}
	return r.key(), nil
}

// write returns a request that changes the store, unless it is rejected.
func (r *requestGenerator) write() proto.Message {
	switch n := r.rnd.IntN(100); {
	case n < 45:
		return r.put()
	case n < 60:
		return r.deleteRange()
	case n < 95:
		// The API refuses to put a key twice, or to put and delete it.
		if r.rnd.IntN(2) == 0 {
			return r.txn(2, r.putOnce(map[string]bool{}))
		}
		return r.txn(2, func() *pb.RequestOp {
			return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: r.deleteRange()}}
		})
	}

	q := &pb.CompactionRequest{Revision: r.rev() - r.rnd.Int64N(12) + 1}
	if q.Revision == 0 {
		q.Revision = 1 // after a compaction at 0, etcd's hash of the newest revision is always that of 0
	}
	return q
}

func (r *requestGenerator) rangeRequest() *pb.RangeRequest {
	q := &pb.RangeRequest{CountOnly: r.rnd.IntN(8) == 0, KeysOnly: r.rnd.IntN(4) == 0}
	if r.rnd.IntN(2) == 0 {
		q.Revision = r.rnd.Int64N(r.rev()+3) - 1 // includes -1, 0 and a future revision
	}

	q.Key, q.RangeEnd = r.span()
	if r.rnd.IntN(3) == 0 {
		q.Limit = r.rnd.Int64N(6)
	}

	if r.rnd.IntN(3) == 0 {
		q.SortOrder = pb.RangeRequest_SortOrder(r.rnd.IntN(3))
		if r.keys < unstableSortLen {
			q.SortTarget = pb.RangeRequest_SortTarget(r.rnd.IntN(5))
		}
	}

	for _, p := range []*int64{&q.MinModRevision, &q.MaxModRevision, &q.MinCreateRevision, &q.MaxCreateRevision} {
		if r.rnd.IntN(10) == 0 {
			*p = r.rnd.Int64N(r.rev() + 2)
		}
	}
	return q
}

// put returns a put, which sometimes refers to the nonexistent lease 1.
func (r *requestGenerator) put() *pb.PutRequest {
	q := &pb.PutRequest{Key: r.key(), PrevKv: r.rnd.IntN(3) == 0}
	switch r.rnd.IntN(10) {
	case 0:
		q.IgnoreValue = true
	case 1:
		q.IgnoreLease = true
	case 2:
		q.Lease = int64(r.rnd.IntN(2))
	}
	if !q.IgnoreValue {
		q.Value = r.value()
	}
	return q
}

func (r *requestGenerator) deleteRange() *pb.DeleteRangeRequest {
	q := &pb.DeleteRangeRequest{Key: r.key(), PrevKv: r.rnd.IntN(2) == 0}
	if r.rnd.IntN(6) == 0 {
		q.Key, q.RangeEnd = r.span()
	}
	return q
}

func (r *requestGenerator) compare() *pb.Compare {
	c := &pb.Compare{Result: pb.Compare_CompareResult(r.rnd.IntN(4)), Target: pb.Compare_CompareTarget(r.rnd.IntN(5))}
	c.Key, c.RangeEnd = r.span()
	n := r.rnd.Int64N(4)
	switch c.Target {
	case pb.Compare_VERSION:
		c.TargetUnion = &pb.Compare_Version{Version: n}
	case pb.Compare_CREATE:
		c.TargetUnion = &pb.Compare_CreateRevision{CreateRevision: n * r.rev() / 3}
	case pb.Compare_MOD:
		c.TargetUnion = &pb.Compare_ModRevision{ModRevision: n * r.rev() / 3}
	case pb.Compare_VALUE:
		c.TargetUnion = &pb.Compare_Value{Value: r.value()}
	case pb.Compare_LEASE:
		c.TargetUnion = &pb.Compare_Lease{Lease: n}
	}
	return c
}

// putOnce returns a generator of puts. The generator returns nil if its random key is already in usedKeys.
func (r *requestGenerator) putOnce(usedKeys map[string]bool) func() *pb.RequestOp {
	return func() *pb.RequestOp {
		q := r.put()
		if usedKeys[string(q.Key)] {
			return nil
		}
		usedKeys[string(q.Key)] = true
		return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: q}}
	}
}

// txn returns a transaction nested to the given depth. write generates the writes at every level.
func (r *requestGenerator) txn(depth int, write func() *pb.RequestOp) *pb.TxnRequest {
	q := &pb.TxnRequest{}
	for range r.rnd.IntN(3) {
		q.Compare = append(q.Compare, r.compare())
	}

	for _, ops := range []*[]*pb.RequestOp{&q.Success, &q.Failure} {
		for range r.rnd.IntN(4) {
			var op *pb.RequestOp
			switch n := r.rnd.IntN(10); {
			case n < 3:
				op = &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: r.rangeRequest()}}
			case n < 9 || depth == 0:
				op = write()
			default:
				op = &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: r.txn(depth-1, write)}}
			}
			if op != nil {
				*ops = append(*ops, op)
			}
		}
	}
	return q
}
