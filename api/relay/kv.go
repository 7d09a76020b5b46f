package relay

import (
	"context"
	"errors"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/member"
)

// KV serves requests for keys. api.KVBackend documents the methods.
type KV interface {
	Range(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error)
	RangeStream(ctx context.Context, r *pb.RangeRequest, send func(*pb.RangeResponse) error) error
	Put(context.Context, *pb.PutRequest) (*pb.PutResponse, error)
	DeleteRange(context.Context, *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error)
	Txn(context.Context, *pb.TxnRequest) (*pb.TxnResponse, error)
	Compact(context.Context, *pb.CompactionRequest) (*pb.CompactionResponse, error)
}

// Leases serves requests for leases. api.LeaseBackend documents the methods.
type Leases interface {
	LeaseGrant(context.Context, *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error)
	LeaseRevoke(context.Context, *pb.LeaseRevokeRequest) (*pb.LeaseRevokeResponse, error)
	LeaseRenew(ctx context.Context, id int64) (*pb.LeaseKeepAliveResponse, error)
	LeaseTimeToLive(context.Context, *pb.LeaseTimeToLiveRequest) (*pb.LeaseTimeToLiveResponse, error)
	LeaseLeases(context.Context) (*pb.LeaseLeasesResponse, error)
}

// write forwards a write, within the limits for its size and for large responses.
func write[Q proto.Message, T any, A response[T]](ctx context.Context, rl *Relay, method string, req Q, large bool, local func(context.Context, Q) (A, error)) (A, error) {
	if proto.Size(req) > rl.MaxRequestBytes {
		return nil, member.ErrRequestTooLarge
	}
	if large {
		select {
		case rl.large <- struct{}{}:
			defer func() { <-rl.large }()
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return forward(ctx, rl, method, req, local)
}

// Put writes to the source.
func (rl *Relay) Put(ctx context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	return write(ctx, rl, pb.KV_Put_FullMethodName, r, false, rl.Member.Put)
}

// DeleteRange deletes in the source.
func (rl *Relay) DeleteRange(ctx context.Context, r *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	return write(ctx, rl, pb.KV_DeleteRange_FullMethodName, r, largeDelete(r), rl.Member.DeleteRange)
}

// Txn runs a transaction that may write in the source, and any other on the local copy.
func (rl *Relay) Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	mayWrite := func(op *pb.RequestOp) bool { return op.GetRequestRange() == nil }
	if slices.ContainsFunc(r.GetSuccess(), mayWrite) || slices.ContainsFunc(r.GetFailure(), mayWrite) {
		return write(ctx, rl, pb.KV_Txn_FullMethodName, r, largeTxn(r), rl.Member.Txn)
	}
	if err := rl.Sync(ctx); err != nil {
		return nil, err
	}
	return rl.Member.Txn(ctx, r)
}

// Compact compacts the source.
func (rl *Relay) Compact(ctx context.Context, r *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	return forward(ctx, rl, pb.KV_Compact_FullMethodName, r, rl.Member.Compact)
}

// Range reads the local copy.
func (rl *Relay) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	if !r.GetSerializable() {
		if err := rl.Sync(ctx); err != nil {
			return nil, err
		}
	}
	return rl.Member.Range(ctx, r)
}

// RangeStream reads the local copy.
func (rl *Relay) RangeStream(ctx context.Context, r *pb.RangeRequest, send func(*pb.RangeResponse) error) error {
	if !r.GetSerializable() {
		if err := rl.Sync(ctx); err != nil {
			return err
		}
	}
	return rl.Member.RangeStream(ctx, r, send)
}

// LeaseGrant grants a lease in the source.
func (rl *Relay) LeaseGrant(ctx context.Context, r *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error) {
	return forward(ctx, rl, pb.Lease_LeaseGrant_FullMethodName, r, rl.Member.LeaseGrant)
}

// LeaseRevoke revokes a lease in the source.
func (rl *Relay) LeaseRevoke(ctx context.Context, r *pb.LeaseRevokeRequest) (*pb.LeaseRevokeResponse, error) {
	return forward(ctx, rl, pb.Lease_LeaseRevoke_FullMethodName, r, rl.Member.LeaseRevoke)
}

// LeaseTimeToLive queries the source.
func (rl *Relay) LeaseTimeToLive(ctx context.Context, r *pb.LeaseTimeToLiveRequest) (*pb.LeaseTimeToLiveResponse, error) {
	return forward(ctx, rl, pb.Lease_LeaseTimeToLive_FullMethodName, r, rl.Member.LeaseTimeToLive)
}

// LeaseLeases lists the leases of the source.
func (rl *Relay) LeaseLeases(ctx context.Context) (*pb.LeaseLeasesResponse, error) {
	local := func(ctx context.Context, _ *pb.LeaseLeasesRequest) (*pb.LeaseLeasesResponse, error) {
		return rl.Member.LeaseLeases(ctx)
	}
	return forward(ctx, rl, pb.Lease_LeaseLeases_FullMethodName, &pb.LeaseLeasesRequest{}, local)
}

// LeaseRenew renews a lease in the source. It retries if the response is lost: renewing twice is safe.
func (rl *Relay) LeaseRenew(ctx context.Context, id int64) (*pb.LeaseKeepAliveResponse, error) {
	r := &pb.LeaseKeepAliveRequest{ID: id}
	resp := new(pb.LeaseKeepAliveResponse)
	if err := rl.Member.Authorize(ctx, pb.Lease_LeaseKeepAlive_FullMethodName, r); err != nil {
		return nil, err
	}

	for {
		err := rl.roundTrip(ctx, pb.Lease_LeaseKeepAlive_FullMethodName, r, resp)
		switch {
		case errors.Is(err, errNotFollowing):
			return rl.Member.LeaseRenew(ctx, id)
		case errors.Is(err, member.ErrTimeoutConnLost):
			continue
		case err != nil:
			return nil, err
		}

		rl.replaceHeader(resp.GetHeader())
		return resp, nil
	}
}

// largeDelete reports whether the response to a deletion may be large.
func largeDelete(r *pb.DeleteRangeRequest) bool { return len(r.GetRangeEnd()) > 0 && r.GetPrevKv() }

// largeTxn reports whether the response to a transaction may be large: it returns a range of keys, has a nested
// transaction, or reads a single key in a list of more than smallTxn operations.
func largeTxn(r *pb.TxnRequest) bool {
	const smallTxn = 8
	for _, list := range [][]*pb.RequestOp{r.GetSuccess(), r.GetFailure()} {
		for _, op := range list {
			q := op.GetRequestRange()
			returnsRange := len(q.GetRangeEnd()) > 0 && !q.GetCountOnly()
			readInLargeTxn := q != nil && len(list) > smallTxn
			largeRead := returnsRange || readInLargeTxn
			if largeRead || largeDelete(op.GetRequestDeleteRange()) || op.GetRequestTxn() != nil {
				return true
			}
		}
	}
	return false
}
