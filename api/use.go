package api

import (
	"bytes"
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/member/shares"
)

// use is what counts of a request about keys.
type use struct {
	caller   shares.Caller
	write    bool
	key      []byte // the first one that it names
	method   string // by whose rule the caller needs rights
	req      any
	answered func(shares.Sizes) // counts an answer for limits; nil: none is for the request
}

// useOf describes a request. counted is false for requests that are not about keys: nobody limits
// those that keep leases and locks alive, tell the health or manage the cluster.
func useOf(req any) (u use, counted bool) {
	u.req = req
	switch r := req.(type) {
	case *pb.RangeRequest:
		u.key, u.method = r.Key, pb.KV_Range_FullMethodName
	case *pb.PutRequest:
		u.key, u.method, u.write = r.Key, pb.KV_Put_FullMethodName, true
	case *pb.DeleteRangeRequest:
		u.key, u.method, u.write = r.Key, pb.KV_DeleteRange_FullMethodName, true
	case *pb.TxnRequest:
		u.key, u.method, u.write = shares.KeyOf(r), pb.KV_Txn_FullMethodName, changes(r)
	case *pb.LeaseGrantRequest:
		u.write = true
	default:
		return u, false
	}
	return u, true
}

// pay counts an answer for the limits of the request.
func (u *use) pay(resp any) {
	if u.answered != nil {
		u.answered(func(prefix []byte) int { return sizeAbout(resp, prefix) })
	}
}

// touches reports whether a request names a key with a prefix, or a range that may have some.
func (u *use) touches(prefix []byte) bool {
	switch r := u.req.(type) {
	case *pb.TxnRequest:
		return txnTouches(r, prefix)
	case interface{ GetRangeEnd() []byte }:
		return meets(u.key, r.GetRangeEnd(), prefix)
	case *pb.LeaseGrantRequest:
		return false
	}
	return bytes.HasPrefix(u.key, prefix)
}

func txnTouches(r *pb.TxnRequest, prefix []byte) bool {
	for _, ops := range [2][]*pb.RequestOp{r.Success, r.Failure} {
		for _, op := range ops {
			var met bool
			switch o := op.Request.(type) {
			case *pb.RequestOp_RequestPut:
				met = meets(o.RequestPut.GetKey(), nil, prefix)
			case *pb.RequestOp_RequestRange:
				met = meets(o.RequestRange.GetKey(), o.RequestRange.GetRangeEnd(), prefix)
			case *pb.RequestOp_RequestDeleteRange:
				met = meets(o.RequestDeleteRange.GetKey(), o.RequestDeleteRange.GetRangeEnd(), prefix)
			case *pb.RequestOp_RequestTxn:
				met = txnTouches(o.RequestTxn, prefix)
			}
			if met {
				return true
			}
		}
	}
	for _, c := range r.Compare {
		if meets(c.Key, c.RangeEnd, prefix) {
			return true
		}
	}
	return false
}

// meets reports whether a range of etcd's requests may have keys with a prefix.
func meets(key, end, prefix []byte) bool {
	if bytes.HasPrefix(key, prefix) {
		return true
	}
	open := len(end) == 1 && end[0] == 0 // all keys from the first one on
	return len(end) > 0 && bytes.Compare(key, prefix) < 0 && (open || bytes.Compare(end, prefix) > 0)
}

// streamUse counts a stream of answers about keys. A nil one counts nothing.
type streamUse struct {
	meter  *meter
	caller shares.Caller
	use    use
	since  time.Time // when the last part of an answer was sent; zero for a watch, which waits for others
}

// received counts a request on the stream, and has it wait while it is beyond a limit.
func (s *streamUse) received(ctx context.Context, req any) error {
	if s == nil {
		return nil
	}
	r, ok := req.(*pb.RangeRequest)
	if !ok {
		return nil
	}
	s.since = time.Now()
	s.use, _ = useOf(r)
	s.use.caller = s.caller
	if err := s.meter.admit(ctx, &s.use); err != nil {
		return err
	}
	s.meter.usage.Add(s.since, s.caller, s.use.key, shares.Counts{Reads: 1, BytesIn: uint64(sizeAbout(r, nil))})
	return nil
}

// sent counts an answer.
func (s *streamUse) sent(ctx context.Context, resp any) {
	if s == nil {
		return
	}
	if r, ok := resp.(*pb.WatchResponse); ok && r.GetCreated() && !r.GetCanceled() { // its token was checked just now
		if known, err := s.meter.who.authenticateLasting(ctx); err == nil {
			s.caller = s.meter.who.caller(known)
		}
	}
	if n := sizeAbout(resp, nil); n > 0 {
		now := time.Now()
		counts := shares.Counts{BytesOut: uint64(n)}
		if !s.since.IsZero() {
			counts.Took, s.since = now.Sub(s.since), now
		}
		s.meter.usage.Add(now, s.caller, s.use.key, counts)
		s.use.pay(resp)
	}
}
