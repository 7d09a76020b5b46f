package locks

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/base/callercert"
	"github.com/conclave-kv/conclave/internal/pb/lockpb"
	"github.com/conclave-kv/conclave/kv"
)

// implicitLeaseTTL is the TTL, in seconds, of the lease for a caller that specifies none. etcd's
// clients use the same.
const implicitLeaseTTL = 60

// errKeyDeleted usually means that the waiter's lease expired.
var errKeyDeleted = errors.New("locks: the waiter's key was deleted")

// Options configure the services. All fields are required. KV and Leases must authorize the caller
// in ctx.
type Options struct {
	KV interface {
		Range(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error)
		DeleteRange(context.Context, *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error)
		Txn(context.Context, *pb.TxnRequest) (*pb.TxnResponse, error)
	}
	Leases interface {
		LeaseGrant(context.Context, *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error)
		LeaseRevoke(context.Context, *pb.LeaseRevokeRequest) (*pb.LeaseRevokeResponse, error)
		LeaseRenew(ctx context.Context, id int64) (*pb.LeaseKeepAliveResponse, error)
	}
	Member interface {
		NewWatchStream() *kv.Stream
		Header(revision int64) *pb.ResponseHeader
		AuthView() *auth.View
	}
	// Track registers a waiting call until done. The server may cancel the returned context, and
	// the client then gets the cause.
	Track func(context.Context) (_ context.Context, done func())
	// Status converts an error to a gRPC status, and nil to nil.
	Status         func(error) error
	CleanupTimeout time.Duration // for deleting the key of a waiter that gives up

	Memory *budget.Budget
	Client func(context.Context) budget.Client
	// Grow adds memory to the hold of a new call, or returns the error that refuses the call.
	Grow func(context.Context, *budget.Hold, int64) error
}

// Register registers the Lock and Election services.
func Register(to grpc.ServiceRegistrar, o Options) {
	q := &queue{Options: o, renewInterval: implicitLeaseTTL * time.Second / 3}
	lockpb.RegisterLockServer(to, &lockService{queue: q})
	lockpb.RegisterElectionServer(to, &electionService{queue: q})
}

// queue implements the queues behind locks and elections.
type queue struct {
	Options
	renewInterval time.Duration // between renewals of an implicit lease, while its caller waits
}

// waiter is a caller's key in a queue.
type waiter struct {
	prefix   string
	key      []byte
	lease    int64
	implicit bool  // the lease was granted for this call
	created  int64 // the key's create revision

	header *pb.ResponseHeader // from the request that created the key
	first  bool               // the queue was empty
	prev   *mvccpb.KeyValue   // the key before this call, if it existed
}

// clientError translates errors of the requests that locks and elections consist of. Clients
// get etcd's text with the code Unknown: in etcd these errors pass through its client, which
// drops the gRPC status.
func (q *queue) clientError(err error) error { return rpctypes.Error(q.Status(err)) }

// prefixOf returns the prefix of all keys in a queue. prefixEnd returns the end of their range.
func prefixOf(name []byte) string { return string(name) + "/" }

func prefixEnd(prefix string) []byte {
	end := []byte(prefix)
	end[len(end)-1]++ // the prefix ends with '/', so this cannot overflow
	return end
}

// leaseOf returns the lease that the caller specified, or grants a new one.
func (q *queue) leaseOf(ctx context.Context, requested int64) (id int64, implicit bool, err error) {
	if requested != 0 {
		return requested, false, nil
	}
	granted, err := q.Leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: implicitLeaseTTL})
	return granted.GetID(), true, q.clientError(err)
}

// enqueue puts a key at the end of a queue. If the lease has a key there already, it
// returns that one.
func (q *queue) enqueue(ctx context.Context, name []byte, lease int64, value []byte) (*waiter, error) {
	id, implicit, err := q.leaseOf(ctx, lease)
	if err != nil {
		return nil, err
	}

	prefix := prefixOf(name)
	p := &waiter{prefix: prefix, key: fmt.Appendf(nil, "%s%x", prefix, id), lease: id, implicit: implicit}
	resp, err := q.KV.Txn(ctx, &pb.TxnRequest{
		Compare: []*pb.Compare{createdAt(p.key, 0)},
		Success: []*pb.RequestOp{putOp(&pb.PutRequest{Key: p.key, Value: value, Lease: id}), rangeOp(oldestOf(prefix))},
		Failure: []*pb.RequestOp{rangeOp(&pb.RangeRequest{Key: p.key}), rangeOp(oldestOf(prefix))},
	})
	if err != nil {
		if implicit { // this only revokes the lease
			q.dequeue(ctx, p)
		}
		return nil, q.clientError(err)
	}

	p.header = resp.Header
	p.created = resp.Header.Revision
	if !resp.Succeeded {
		p.prev = resp.Responses[0].GetResponseRange().Kvs[0]
		p.created = p.prev.CreateRevision
	}
	p.first = resp.Responses[1].GetResponseRange().Kvs[0].CreateRevision == p.created
	return p, nil
}

// awaitTurn returns when p is the first in its queue, with the header of the read that
// still found its key. On an error it deletes the key. The error is errKeyDeleted if the
// key was deleted, and the server's reason if the server canceled the wait.
func (q *queue) awaitTurn(ctx context.Context, p *waiter) (*pb.ResponseHeader, error) {
	waitCtx, done := q.Track(ctx)
	defer done()

	header, err := q.awaitPredecessors(waitCtx, p)
	if err == nil {
		return header, nil
	}
	if errors.Is(err, errKeyDeleted) {
		return nil, err
	}

	q.dequeue(ctx, p)
	if waitCtx.Err() != nil {
		return nil, context.Cause(waitCtx)
	}
	return nil, q.clientError(err)
}

// awaitPredecessors waits until all keys before p are deleted. It reads them from this
// member's own state, however old: that state has p, and no key can come before p later.
// Only whether p itself still exists takes a linearizable read.
func (q *queue) awaitPredecessors(ctx context.Context, p *waiter) (*pb.ResponseHeader, error) {
	for {
		resp, err := q.KV.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{
			rangeOp(&pb.RangeRequest{Key: p.key, Serializable: true, KeysOnly: true}), rangeOp(predecessorOf(p)),
		}})
		if err != nil {
			return nil, err
		}
		if !p.isIn(resp.Responses[0].GetResponseRange()) {
			return nil, errKeyDeleted
		}

		ahead := resp.Responses[1].GetResponseRange().Kvs
		if len(ahead) == 0 {
			break
		}
		if err := q.waitForDeletion(ctx, p, ahead[0].Key, resp.Header.Revision+1); err != nil {
			return nil, err
		}
	}

	resp, err := q.KV.Range(ctx, &pb.RangeRequest{Key: p.key})
	if err != nil {
		return nil, err
	}
	if !p.isIn(resp) {
		return nil, errKeyDeleted
	}
	return resp.Header, nil
}

// waitForDeletion returns when p or the key before it may have been deleted. Meanwhile it renews
// p's lease if that was granted here.
func (q *queue) waitForDeletion(ctx context.Context, p *waiter, ahead []byte, from int64) error {
	s := q.Member.NewWatchStream()
	defer s.Close()
	for _, key := range [][]byte{ahead, p.key} {
		if _, err := s.Create(0, kv.Watch{Key: key, Start: from, NoPut: true}); err != nil {
			return err
		}
	}

	var renew <-chan time.Time
	if p.implicit {
		renew = time.Tick(q.renewInterval)
	}

	for {
		u, ok, err := s.Next()
		switch {
		case err != nil:
			return err
		case ok && u.Kind != kv.Created: // there are events, or the watch's start was compacted
			return nil
		case ok:
			continue
		}

		select {
		case <-s.Wake():
		case <-renew:
			_, _ = q.Leases.LeaseRenew(ctx, p.lease) // if the lease is gone, so is the key
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// dequeue deletes the key of a caller, if it still exists.
func (q *queue) dequeue(ctx context.Context, p *waiter) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), q.CleanupTimeout)
	defer cancel()
	// The caller may have lost the permission or its certificate since it created the key, which would then
	// block the queue. If this fails, the key expires with its lease.
	ctx = auth.AsMember(ctx)
	ctx = callercert.NewContext(ctx, nil)
	if p.implicit {
		_, _ = q.Leases.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: p.lease})
		return
	}
	_, _ = q.remove(ctx, p.key, p.created)
}

// remove deletes a key if it still has the create revision created.
func (q *queue) remove(ctx context.Context, key []byte, created int64) (*pb.TxnResponse, error) {
	return q.KV.Txn(ctx, &pb.TxnRequest{
		Compare: []*pb.Compare{createdAt(key, created)},
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: key}}}},
	})
}

// isIn reports whether a read has found p's key, and not a later one with the same name.
func (p *waiter) isIn(r *pb.RangeResponse) bool {
	return slices.ContainsFunc(r.Kvs, func(kv *mvccpb.KeyValue) bool { return kv.CreateRevision == p.created })
}

// oldestOf returns the request for the oldest key of a queue.
func oldestOf(prefix string) *pb.RangeRequest {
	return &pb.RangeRequest{
		Key: []byte(prefix), RangeEnd: prefixEnd(prefix), Limit: 1,
		SortTarget: pb.RangeRequest_CREATE, SortOrder: pb.RangeRequest_ASCEND,
	}
}

// predecessorOf returns the request for the newest key that is older than p, from this member's own
// state.
func predecessorOf(p *waiter) *pb.RangeRequest {
	return &pb.RangeRequest{
		Key: []byte(p.prefix), RangeEnd: prefixEnd(p.prefix), Limit: 1, Serializable: true, KeysOnly: true,
		SortTarget: pb.RangeRequest_CREATE, SortOrder: pb.RangeRequest_DESCEND, MaxCreateRevision: p.created - 1,
	}
}

func createdAt(key []byte, revision int64) *pb.Compare {
	return &pb.Compare{
		Key: key, Result: pb.Compare_EQUAL, Target: pb.Compare_CREATE,
		TargetUnion: &pb.Compare_CreateRevision{CreateRevision: revision},
	}
}

func putOp(r *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: r}}
}

func rangeOp(r *pb.RangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: r}}
}
