package shares

import pb "go.etcd.io/etcd/api/v3/etcdserverpb"

// KeyOf returns the first key that a request names, or nil.
func KeyOf(request any) []byte {
	switch r := request.(type) {
	case *pb.TxnRequest:
		return firstKey(r)
	case interface{ GetKey() []byte }:
		return r.GetKey()
	}
	return nil
}

// firstKey returns the key of a transaction's first operation or comparison.
func firstKey(r *pb.TxnRequest) []byte {
	for _, ops := range [2][]*pb.RequestOp{r.Success, r.Failure} {
		if len(ops) > 0 {
			switch o := ops[0].Request.(type) {
			case *pb.RequestOp_RequestPut:
				return o.RequestPut.GetKey()
			case *pb.RequestOp_RequestRange:
				return o.RequestRange.GetKey()
			case *pb.RequestOp_RequestDeleteRange:
				return o.RequestDeleteRange.GetKey()
			}
		}
	}
	if len(r.Compare) > 0 {
		return r.Compare[0].Key
	}
	return nil
}
