package api

import (
	"context"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/api/relay"
)

// maintenanceService is etcdserverpb.Maintenance. It returns Unimplemented for methods that it
// lacks.
type maintenanceService struct {
	pb.UnimplementedMaintenanceServer
	backend    MaintenanceBackend
	authorizer Authorizer
	relay      *relay.Relay
	pace       snapshotPace
	sending    *sync.WaitGroup // goroutines that send snapshots
}

func (s *maintenanceService) Status(ctx context.Context, _ *pb.StatusRequest) (*pb.StatusResponse, error) {
	return s.backend.Status(ctx)
}

// Alarm refuses unknown actions and types. An unknown action crashes etcd, and an alarm of an
// unknown type could never be cleared.
func (s *maintenanceService) Alarm(ctx context.Context, r *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	if _, known := pb.AlarmRequest_AlarmAction_name[int32(r.GetAction())]; !known {
		return nil, status.Errorf(codes.InvalidArgument, "etcdserver: unknown alarm action %d", r.GetAction())
	}
	if _, known := pb.AlarmType_name[int32(r.GetAlarm())]; !known {
		return nil, status.Errorf(codes.InvalidArgument, "etcdserver: unknown alarm type %d", r.GetAlarm())
	}
	return s.backend.Alarm(ctx, r)
}

// Downgrade refuses an unknown action with etcd's error.
func (s *maintenanceService) Downgrade(ctx context.Context, r *pb.DowngradeRequest) (*pb.DowngradeResponse, error) {
	if _, known := pb.DowngradeRequest_DowngradeAction_name[int32(r.GetAction())]; !known {
		return nil, status.Error(codes.Unknown, "etcdserver: unknown method")
	}
	return s.backend.Downgrade(ctx, r)
}

// MoveLeader returns no header, as in etcd.
func (s *maintenanceService) MoveLeader(ctx context.Context, r *pb.MoveLeaderRequest) (*pb.MoveLeaderResponse, error) {
	if err := s.backend.MoveLeader(ctx, r.GetTargetID()); err != nil {
		return nil, err
	}
	return &pb.MoveLeaderResponse{}, nil
}

// Defragment defragments only this member. It returns no header, as in etcd.
func (s *maintenanceService) Defragment(ctx context.Context, _ *pb.DefragmentRequest) (*pb.DefragmentResponse, error) {
	if err := s.backend.Defragment(ctx); err != nil {
		return nil, err
	}
	return &pb.DefragmentResponse{}, nil
}

// Hash and HashKV hash only this member's state, without quorum.
func (s *maintenanceService) Hash(ctx context.Context, _ *pb.HashRequest) (*pb.HashResponse, error) {
	return s.backend.Hash(ctx)
}

func (s *maintenanceService) HashKV(ctx context.Context, r *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	return s.backend.HashKV(ctx, r.GetRevision())
}
