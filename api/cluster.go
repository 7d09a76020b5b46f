package api

import (
	"context"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// clusterService is etcdserverpb.Cluster, and conclave's own Membership service.
type clusterService struct {
	pb.UnsafeClusterServer
	conclavepb.UnsafeMembershipServer
	ClusterBackend
	adopted func() bool // may be nil
}

func (s *clusterService) MemberAdd(ctx context.Context, r *pb.MemberAddRequest) (*pb.MemberAddResponse, error) {
	urls, err := s.usablePeerURLs(r.GetPeerURLs())
	if err != nil {
		return nil, err
	}
	return s.ClusterBackend.MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: urls, IsLearner: r.GetIsLearner()})
}

func (s *clusterService) MemberUpdate(ctx context.Context, r *pb.MemberUpdateRequest) (*pb.MemberUpdateResponse, error) {
	urls, err := s.usablePeerURLs(r.GetPeerURLs())
	if err != nil {
		return nil, err
	}
	return s.ClusterBackend.MemberUpdate(ctx, &pb.MemberUpdateRequest{ID: r.GetID(), PeerURLs: urls})
}

func (s *clusterService) MemberList(ctx context.Context, r *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	return s.ClusterBackend.MemberList(ctx, r.GetLinearizable())
}

// usablePeerURLs is peerURLs that also refuses plaintext after an adoption, because no member could use such a URL.
func (s *clusterService) usablePeerURLs(texts []string) ([]string, error) {
	urls, ok := peerURLs(texts)
	if !ok {
		return nil, rpctypes.ErrGRPCMemberBadURLs
	}
	if s.adopted == nil || !s.adopted() {
		return urls, nil
	}
	for _, u := range urls {
		if scheme, rest, _ := strings.Cut(u, ":"); scheme == "http" || scheme == "unix" {
			return nil, status.Errorf(codes.InvalidArgument,
				"peer URL %s is plaintext, but the cluster has adopted the built-in CA: use %ss:%s", u, scheme, rest)
		}
	}
	return urls, nil
}
