package api

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member"
)

// clusterService is etcdserverpb.Cluster, and conclave's own Membership service.
type clusterService struct {
	pb.UnsafeClusterServer
	conclavepb.UnsafeMembershipServer
	ClusterBackend
	resize     func(context.Context, *conclavepb.ResizeRequest) (*conclavepb.ResizeResponse, error)
	acceptCopy func(context.Context, *conclavepb.AcceptCopyRequest) (*conclavepb.AcceptCopyResponse, error)
}

func (s *clusterService) AcceptCopy(ctx context.Context, r *conclavepb.AcceptCopyRequest) (*conclavepb.AcceptCopyResponse, error) {
	if s.acceptCopy == nil {
		return nil, member.ErrNoRejection
	}
	return s.acceptCopy(ctx, r)
}

func (s *clusterService) Resize(ctx context.Context, r *conclavepb.ResizeRequest) (*conclavepb.ResizeResponse, error) {
	if s.resize == nil {
		return nil, member.ErrNoAutopilot
	}
	return s.resize(ctx, r)
}

func (s *clusterService) MemberAdd(ctx context.Context, r *pb.MemberAddRequest) (*pb.MemberAddResponse, error) {
	urls, ok := peerURLs(r.GetPeerURLs())
	if !ok {
		return nil, rpctypes.ErrGRPCMemberBadURLs
	}
	return s.ClusterBackend.MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: urls, IsLearner: r.GetIsLearner()})
}

func (s *clusterService) MemberUpdate(ctx context.Context, r *pb.MemberUpdateRequest) (*pb.MemberUpdateResponse, error) {
	urls, ok := peerURLs(r.GetPeerURLs())
	if !ok {
		return nil, rpctypes.ErrGRPCMemberBadURLs
	}
	return s.ClusterBackend.MemberUpdate(ctx, &pb.MemberUpdateRequest{ID: r.GetID(), PeerURLs: urls})
}

func (s *clusterService) MemberList(ctx context.Context, r *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	return s.ClusterBackend.MemberList(ctx, r.GetLinearizable())
}
