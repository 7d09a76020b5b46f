package api

import (
	"context"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/api/relay"
	"github.com/conclave-kv/conclave/internal/base/budget"
)

// leaseService is etcdserverpb.Lease.
type leaseService struct {
	pb.UnimplementedLeaseServer
	backend   LeaseBackend
	relay     *relay.Relay
	codec     *accountingCodec
	memory    *budget.Budget
	authn     authenticator
	audit     *auditor        // nil: nothing is recorded
	receivers *sync.WaitGroup // for goroutines that outlive their calls
}

// store returns the member, or the relay while this cluster follows another one.
func (s *leaseService) store() relay.Leases {
	if s.relay.Active() {
		return s.relay
	}
	return s.backend
}

// LeaseRenew renews one lease, for LeaseKeepAlive and for locks.
func (s *leaseService) LeaseRenew(ctx context.Context, id int64) (*pb.LeaseKeepAliveResponse, error) {
	return s.store().LeaseRenew(ctx, id)
}

func (s *leaseService) LeaseGrant(ctx context.Context, r *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error) {
	return s.store().LeaseGrant(ctx, r)
}

func (s *leaseService) LeaseRevoke(ctx context.Context, r *pb.LeaseRevokeRequest) (*pb.LeaseRevokeResponse, error) {
	return s.store().LeaseRevoke(ctx, r)
}

func (s *leaseService) LeaseTimeToLive(ctx context.Context, r *pb.LeaseTimeToLiveRequest) (*pb.LeaseTimeToLiveResponse, error) {
	return withResponseMemory(ctx, s.codec, r, s.store().LeaseTimeToLive)
}

func (s *leaseService) LeaseLeases(ctx context.Context, r *pb.LeaseLeasesRequest) (*pb.LeaseLeasesResponse, error) {
	return withResponseMemory(ctx, s.codec, r, func(ctx context.Context, _ *pb.LeaseLeasesRequest) (*pb.LeaseLeasesResponse, error) {
		return s.store().LeaseLeases(ctx)
	})
}
