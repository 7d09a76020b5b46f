package member

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// maxLeaseTTL bounds TTLs, in seconds, as in etcd.
const maxLeaseTTL = 9_000_000_000

// LeaseGrant creates a lease. A request without an ID gets a random one. A TTL below the minimum is raised to
// it. LeaseGrant returns once the next leader would also keep the lease for its TTL. If that took long, the
// response has the remaining TTL.
func (m *Member) LeaseGrant(ctx context.Context, r *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error) {
	if r.TTL > maxLeaseTTL {
		return nil, ErrLeaseTooLong
	}

	randomID := r.ID == 0
	r.TTL = max(r.TTL, m.minLeaseTTL())
	// Retry only if a random ID collides with an existing lease.
	for {
		for randomID && r.ID == 0 {
			r.ID = rand.Int64()
		}
		resp, err := write[*pb.LeaseGrantResponse](ctx, m, fsm.KindLeaseGrant, r)
		if randomID && errors.Is(err, kv.ErrLeaseExists) {
			r.ID = 0
			continue
		}
		if err != nil {
			return nil, err
		}

		if resp.TTL, _, err = m.queryTTL(ctx, resp.ID, ttlCovered); errors.Is(err, kv.ErrLeaseNotFound) {
			return nil, ErrTimeoutLeaderFail // the next leader found it expired; the client can try again
		} else if err != nil {
			return nil, err
		}
		m.fillHeader(resp.Header) // the term may have changed meanwhile
		return resp, nil
	}
}

// minLeaseTTL returns one and a half election timeouts, rounded up to seconds. A client could
// not renew a shorter lease while the members elect a leader.
func (m *Member) minLeaseTTL() int64 {
	election := cmp.Or(m.cfg.ElectionTimeout, DefaultElectionTimeout)
	return int64((3*election/2 + time.Second - 1) / time.Second)
}

// LeaseRevoke revokes a lease and deletes its keys in one revision.
func (m *Member) LeaseRevoke(ctx context.Context, r *pb.LeaseRevokeRequest) (*pb.LeaseRevokeResponse, error) {
	return write[*pb.LeaseRevokeResponse](ctx, m, fsm.KindLeaseRevoke, r)
}

// LeaseRenew renews a lease for its whole TTL. TTL 0 in the response means that the lease does
// not exist. The header has the revision from before the renewal.
func (m *Member) LeaseRenew(ctx context.Context, id int64) (*pb.LeaseKeepAliveResponse, error) {
	if v := m.View().Auth; v.Enabled() || auth.LacksUser(ctx, v) {
		if err := m.Authorize(ctx, pb.Lease_LeaseKeepAlive_FullMethodName, &pb.LeaseKeepAliveRequest{ID: id}); err != nil {
			return nil, err
		}
	}
	return m.BeginLeaseRenew(ctx, id)()
}

// BeginLeaseRenew begins to renew a lease, and returns a function that waits for the response.
// It does not authorize the caller. A follower sends the renewals that it collects in one call
// to the leader, so they need no goroutine each. The renewal ends with ctx.
func (m *Member) BeginLeaseRenew(ctx context.Context, id int64) (wait func() (*pb.LeaseKeepAliveResponse, error)) {
	resp := &pb.LeaseKeepAliveResponse{Header: m.Header(m.View().KV.Rev()), ID: id}
	if ttl, renewed := m.lessor.TryRenew(id); renewed {
		resp.TTL = ttl
		return func() (*pb.LeaseKeepAliveResponse, error) { return resp, nil }
	}

	r := m.renewals.start(ctx, id)
	return func() (*pb.LeaseKeepAliveResponse, error) {
		select {
		case <-r.done:
		case <-ctx.Done():
			return nil, m.noLeaderOr(contextError(ctx))
		}
		if r.err != nil && !errors.Is(r.err, kv.ErrLeaseNotFound) {
			return nil, r.err
		}
		resp.TTL = r.ttl
		return resp, nil
	}
}

// LeaseTimeToLive returns how many seconds a lease has left, -1 if it does not exist.
func (m *Member) LeaseTimeToLive(ctx context.Context, r *pb.LeaseTimeToLiveRequest) (*pb.LeaseTimeToLiveResponse, error) {
	ctx, cancel := m.withTimeout(ctx)
	defer cancel()
	if err := m.linearize(ctx); err != nil {
		return nil, m.noLeaderOr(err)
	}

	state := m.View()
	if err := authorize(ctx, state, pb.Lease_LeaseTimeToLive_FullMethodName, r); err != nil {
		return nil, err
	}

	view := state.KV
	resp := &pb.LeaseTimeToLiveResponse{Header: m.Header(view.Rev()), ID: r.ID, TTL: -1}
	if _, found := view.Lease(r.ID); !found {
		return resp, nil
	}

	remaining, granted, err := m.queryTTL(ctx, r.ID, ttlNow)
	switch {
	case errors.Is(err, kv.ErrLeaseNotFound), err == nil && remaining < 0:
		return resp, nil
	case err != nil:
		return nil, err
	}
	resp.TTL = remaining
	resp.GrantedTTL = granted
	if !r.Keys {
		return resp, nil
	}

	size := 0
	view.EachLeaseKey(r.ID, func(key []byte) bool {
		size += len(key)
		return true
	})
	if err := withinMemory(ctx, m, func(budget *kv.Budget) error { return chargeItems(budget, view.LeaseKeyCount(r.ID), size) }); err != nil {
		return nil, err
	}
	resp.Keys = view.LeaseKeys(r.ID)
	return resp, nil
}

// LeaseLeases lists the leases in this member's state, in order of expiry.
func (m *Member) LeaseLeases(ctx context.Context) (*pb.LeaseLeasesResponse, error) {
	r := &pb.LeaseLeasesRequest{}
	if err := m.Authorize(ctx, pb.Lease_LeaseLeases_FullMethodName, r); err != nil {
		return nil, err
	}

	if err := withinMemory(ctx, m, func(budget *kv.Budget) error { return chargeItems(budget, m.View().KV.LeaseCount(), 0) }); err != nil {
		return nil, err
	}
	state := m.View()
	if err := authorize(ctx, state, pb.Lease_LeaseLeases_FullMethodName, r); err != nil {
		return nil, err
	}

	view := state.KV
	leases := make([]kv.Lease, 0, view.LeaseCount())
	view.Leases(func(l kv.Lease) bool {
		leases = append(leases, l)
		return true
	})
	slices.SortFunc(leases, func(a, b kv.Lease) int {
		return cmp.Or(cmp.Compare(a.Deadline, b.Deadline), cmp.Compare(a.ID, b.ID))
	})

	resp := &pb.LeaseLeasesResponse{Header: m.Header(view.Rev())}
	for _, l := range leases {
		resp.Leases = append(resp.Leases, &pb.LeaseStatus{ID: l.ID})
	}
	return resp, nil
}
