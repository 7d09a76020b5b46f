package locks

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/pb/lockpb"
)

// errSessionExpired has etcd's text for a waiter whose key was deleted.
var errSessionExpired = status.Error(codes.Unknown, "mutex: session is expired")

// lockService is v3lockpb.Lock.
type lockService struct {
	lockpb.UnimplementedLockServer
	queue *queue
}

// Lock returns once the caller holds the lock. Its key stays in the queue until then. A lease
// counts as one holder, however often it calls Lock.
func (s *lockService) Lock(ctx context.Context, r *lockpb.LockRequest) (*lockpb.LockResponse, error) {
	hold, err := s.queue.admit(ctx, r.GetName(), nil)
	if err != nil {
		return nil, err
	}
	defer hold.Release()

	p, err := s.queue.enqueue(ctx, r.GetName(), r.GetLease(), nil)
	if err != nil {
		return nil, err
	}

	header := p.header
	if !p.first {
		header, err = s.queue.awaitTurn(ctx, p)
	}
	switch {
	case errors.Is(err, errKeyDeleted):
		return nil, errSessionExpired
	case err != nil:
		return nil, err
	}
	return &lockpb.LockResponse{Header: header, Key: p.key}, nil
}

// Unlock deletes the key that Lock returned. The caller need not be the holder of the lock.
func (s *lockService) Unlock(ctx context.Context, r *lockpb.UnlockRequest) (*lockpb.UnlockResponse, error) {
	resp, err := s.queue.KV.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: r.GetKey()})
	if err != nil {
		return nil, s.queue.clientError(err)
	}
	return &lockpb.UnlockResponse{Header: resp.Header}, nil
}
