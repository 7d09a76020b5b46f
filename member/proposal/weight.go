package proposal

import (
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

const (
	// heavyKeys is how many keys a request may read or write before it counts as heavy. A
	// batch is full when its requests together reach that number. Applying so many keys takes
	// about ten milliseconds.
	heavyKeys = 10_000
	// MaxKept bounds the old values that one request writes again with ignore_value, in
	// bytes. The request itself is short, however long they are.
	MaxKept = 16 << 20
)

// A weight estimates what applying a request costs. Keys may change until it is applied, so the estimate
// serves fairness and is not a bound.
type weight struct {
	keys  int // looked at or written
	bytes int // of old values written again

	request   proto.Message // a client's request, whose keys select the flow for fair queuing; nil: none
	groupSize int           // the number of requests of ProposeTogether; 0 for a single request
}

// weigh estimates a request. It counts both branches of a transaction.
func weigh(v *kv.View, msg proto.Message) weight {
	w := weight{keys: 1}
	switch r := msg.(type) {
	case *pb.PutRequest:
		if r.IgnoreValue {
			w.bytes = v.ValueSize(r.Key)
		}
	case *pb.DeleteRangeRequest:
		w.keys += v.Count(r.Key, r.RangeEnd)
	case *pb.LeaseRevokeRequest:
		w.keys += v.LeaseKeyCount(r.ID)
	case *pb.TxnRequest:
		w.add(weighOps(v, r.Success))
		w.add(weighOps(v, r.Failure))

		compared := 0
		for _, c := range r.Compare {
			compared += v.Count(c.Key, c.RangeEnd)
		}
		w.keys += min(compared, kv.MaxCompared)
	}
	return w
}

func weighOps(v *kv.View, ops []*pb.RequestOp) (w weight) {
	for _, op := range ops {
		switch r := op.Request.(type) {
		case *pb.RequestOp_RequestPut:
			w.add(weigh(v, r.RequestPut))
		case *pb.RequestOp_RequestDeleteRange:
			w.add(weigh(v, r.RequestDeleteRange))
		case *pb.RequestOp_RequestTxn:
			w.add(weigh(v, r.RequestTxn))
		}
	}
	return w
}

// weighAuth returns how many keys are read to authorize a request while it is applied: all
// keys of each lease that it attaches keys to.
func weighAuth(v *fsm.View, user string, msg proto.Message) (keys int) {
	u := v.Auth.User(user)
	if u == nil || slices.Contains(u.Roles(), auth.Root) {
		return 0
	}

	switch r := msg.(type) {
	case *pb.PutRequest:
		keys = leaseKeys(v.KV, r.GetLease())
	case *pb.TxnRequest:
		leases := make(map[int64]struct{})
		auth.EachLease(r, func(id int64) bool {
			leases[id] = struct{}{}
			return true
		})
		for id := range leases {
			keys += leaseKeys(v.KV, id)
		}
	}
	return keys
}

func leaseKeys(v *kv.View, id int64) int {
	if id == 0 {
		return 0
	}
	return v.LeaseKeyCount(id)
}

func (w *weight) add(o weight) {
	w.keys += o.keys
	w.bytes += o.bytes
}
