package locks

import (
	"bytes"
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/pb/lockpb"
)

// The errors of elections, with etcd's texts. As in etcd they have no code of their own.
var (
	errLeaderMissing = status.Error(codes.Unknown, `"leader" field must be provided`)
	errNotLeader     = status.Error(codes.Unknown, "election: not leader")
	errNoLeader      = status.Error(codes.Unknown, "election: no leader")
)

// electionService is lockpb.Election.
type electionService struct {
	lockpb.UnimplementedElectionServer
	queue *queue
}

// Campaign returns once the caller leads. If the lease is already a candidate, that candidate
// only gets the new value.
func (s *electionService) Campaign(ctx context.Context, r *lockpb.CampaignRequest) (*lockpb.CampaignResponse, error) {
	hold, err := s.queue.admit(ctx, r.GetName(), r.GetValue())
	if err != nil {
		return nil, err
	}
	defer hold.Release()

	p, err := s.queue.enqueue(ctx, r.GetName(), r.GetLease(), r.GetValue())
	if err != nil {
		return nil, err
	}
	if p.prev != nil && !bytes.Equal(p.prev.Value, r.GetValue()) {
		if _, err := s.proclaim(ctx, p.key, p.created, p.lease, r.GetValue()); err != nil {
			s.queue.dequeue(ctx, p)
			return nil, err
		}
	}

	if !p.first {
		_, err = s.queue.awaitTurn(ctx, p)
	}
	switch {
	case errors.Is(err, errKeyDeleted): // where etcd would report a win
		return nil, errNotLeader
	case err != nil:
		return nil, err
	}

	leader := &lockpb.LeaderKey{Name: r.GetName(), Key: p.key, Rev: p.created, Lease: p.lease}
	return &lockpb.CampaignResponse{Header: p.header, Leader: leader}, nil
}

// Proclaim sets a new value for the leader.
func (s *electionService) Proclaim(ctx context.Context, r *lockpb.ProclaimRequest) (*lockpb.ProclaimResponse, error) {
	l := r.GetLeader()
	if l == nil {
		return nil, errLeaderMissing
	}
	lease, _, err := s.queue.leaseOf(ctx, l.GetLease())
	if err != nil {
		return nil, err
	}
	header, err := s.proclaim(ctx, l.GetKey(), l.GetRev(), lease, r.GetValue())
	if err != nil {
		return nil, err
	}
	return &lockpb.ProclaimResponse{Header: header}, nil
}

func (s *electionService) proclaim(ctx context.Context, key []byte, created, lease int64, value []byte) (*pb.ResponseHeader, error) {
	resp, err := s.queue.KV.Txn(ctx, &pb.TxnRequest{
		Compare: []*pb.Compare{createdAt(key, created)},
		Success: []*pb.RequestOp{putOp(&pb.PutRequest{Key: key, Value: value, Lease: lease})},
	})
	switch {
	case err != nil:
		return nil, s.queue.clientError(err)
	case !resp.Succeeded:
		return nil, errNotLeader
	}
	return resp.Header, nil
}

// Resign gives up a leadership. It returns no error if that is already lost.
func (s *electionService) Resign(ctx context.Context, r *lockpb.ResignRequest) (*lockpb.ResignResponse, error) {
	l := r.GetLeader()
	if l == nil {
		return nil, errLeaderMissing
	}
	resp, err := s.queue.remove(ctx, l.GetKey(), l.GetRev())
	if err != nil {
		return nil, s.queue.clientError(err)
	}
	return &lockpb.ResignResponse{Header: resp.Header}, nil
}

func (s *electionService) Leader(ctx context.Context, r *lockpb.LeaderRequest) (*lockpb.LeaderResponse, error) {
	resp, err := s.queue.KV.Range(ctx, oldestOf(prefixOf(r.GetName())))
	switch {
	case err != nil:
		return nil, s.queue.clientError(err)
	case len(resp.Kvs) == 0:
		return nil, errNoLeader
	}
	return &lockpb.LeaderResponse{Header: resp.Header, Kv: resp.Kvs[0]}, nil
}
