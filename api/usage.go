package api

import (
	"bytes"
	"context"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/api/methods"
	"github.com/conclave-kv/conclave/member/shares"
)

// request describes a request for keys, for usage counters and limits.
type request struct {
	caller shares.Caller
	write  bool
	key    []byte // the first one that it names
	method string // whose rule authorizes the caller
	req    any
	charge func(shares.Sizes) // charges a response to the limits; nil: none applies
}

// describeUsage describes a request. counted is false for requests that are not for keys. No limit applies to
// lease renewals, locks, health checks or cluster management.
func describeUsage(req any) (u request, counted bool) {
	u.req = req
	switch r := req.(type) {
	case *pb.RangeRequest:
		u.key = r.Key
		u.method = pb.KV_Range_FullMethodName
	case *pb.PutRequest:
		u.key = r.Key
		u.method = pb.KV_Put_FullMethodName
		u.write = true
	case *pb.DeleteRangeRequest:
		u.key = r.Key
		u.method = pb.KV_DeleteRange_FullMethodName
		u.write = true
	case *pb.TxnRequest:
		u.key = shares.KeyOf(r)
		u.method = pb.KV_Txn_FullMethodName
		u.write = methods.TxnWrites(r)
	case *pb.LeaseGrantRequest:
		u.write = true
	default:
		return u, false
	}
	return u, true
}

// chargeResponse charges a response to the limits of the request.
func (u *request) chargeResponse(resp any) {
	if u.charge != nil {
		u.charge(func(prefix []byte) int { return payloadSize(resp, prefix) })
	}
}

// touches reports whether a request names a key with a prefix, or a range that may have some.
func (u *request) touches(prefix []byte) bool {
	switch r := u.req.(type) {
	case *pb.TxnRequest:
		return txnTouches(r, prefix)
	case interface{ GetRangeEnd() []byte }:
		return overlapsPrefix(u.key, r.GetRangeEnd(), prefix)
	case *pb.LeaseGrantRequest:
		return false
	}
	return bytes.HasPrefix(u.key, prefix)
}

func txnTouches(r *pb.TxnRequest, prefix []byte) bool {
	opTouches := func(op *pb.RequestOp) bool {
		switch o := op.Request.(type) {
		case *pb.RequestOp_RequestPut:
			return overlapsPrefix(o.RequestPut.GetKey(), nil, prefix)
		case *pb.RequestOp_RequestRange:
			return overlapsPrefix(o.RequestRange.GetKey(), o.RequestRange.GetRangeEnd(), prefix)
		case *pb.RequestOp_RequestDeleteRange:
			return overlapsPrefix(o.RequestDeleteRange.GetKey(), o.RequestDeleteRange.GetRangeEnd(), prefix)
		case *pb.RequestOp_RequestTxn:
			return txnTouches(o.RequestTxn, prefix)
		}
		return false
	}
	compareTouches := func(c *pb.Compare) bool { return overlapsPrefix(c.Key, c.RangeEnd, prefix) }
	return methods.AnyOp(r, opTouches) || slices.ContainsFunc(r.Compare, compareTouches)
}

// overlapsPrefix reports whether a range of etcd's requests may have keys with a prefix.
func overlapsPrefix(key, end, prefix []byte) bool {
	if bytes.HasPrefix(key, prefix) {
		return true
	}
	open := len(end) == 1 && end[0] == 0 // all keys from the first one on
	return bytes.Compare(key, prefix) < 0 && (open || bytes.Compare(end, prefix) > 0)
}

// streamUsage counts a stream of responses about keys. It may be nil.
type streamUsage struct {
	meter   *meter
	caller  shares.Caller
	request request
	since   time.Time // when the last part of a response was ready; zero for a watch, which waits for others
}

// received counts a request on the stream, and delays it if it exceeds a limit.
func (s *streamUsage) received(ctx context.Context, req any) error {
	if s == nil {
		return nil
	}
	r, ok := req.(*pb.RangeRequest)
	if !ok {
		return nil
	}
	s.since = time.Now()
	s.request, _ = describeUsage(r)
	s.request.caller = s.caller
	if err := s.meter.admit(ctx, &s.request); err != nil {
		return err
	}
	s.meter.usage.Add(s.since, s.caller, s.request.key, shares.Counts{Reads: 1, BytesIn: uint64(payloadSize(r, nil))})
	return nil
}

// sending counts a response on the stream, and charges it to the limits. It is called before the response is sent, so
// that the client's next request finds the charge.
func (s *streamUsage) sending(ctx context.Context, resp any) {
	if s == nil {
		return
	}

	if r, ok := resp.(*pb.WatchResponse); ok && r.GetCreated() && !r.GetCanceled() { // its token was checked just now
		if userCtx, err := s.meter.authn.authenticateLongLived(ctx); err == nil {
			s.caller = s.meter.authn.caller(userCtx)
		}
	}

	if n := payloadSize(resp, nil); n > 0 {
		now := time.Now()
		counts := shares.Counts{BytesOut: uint64(n)}
		if !s.since.IsZero() {
			counts.Took = now.Sub(s.since)
			s.since = now
		}
		s.meter.usage.Add(now, s.caller, s.request.key, counts)
		s.request.chargeResponse(resp)
	}
}
