package member

import (
	"context"
	"errors"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/member/proposal"
	"github.com/conclave-kv/conclave/mesh"
)

// leaderRetryDelay is the pause before the leader is asked again, unless leadership changes first.
const leaderRetryDelay = 10 * time.Millisecond

// queryLease asks the leader about a lease until it responds. It returns kv.ErrLeaseNotFound only if this
// member's own state lacks the lease too. The leader applies an entry only when its own disk has it, so
// another member may have acknowledged a grant that the leader has not applied yet.
func (m *Member) queryLease(ctx context.Context, id int64, ask func(ctx context.Context, leader uint64) error) error {
	ctx, cancel := m.withTimeout(ctx)
	defer cancel()
	for {
		err := m.retryOnLeader(ctx, ask)
		if !errors.Is(err, kv.ErrLeaseNotFound) {
			return err
		}
		if err := m.linearize(ctx); err != nil {
			return m.noLeaderOr(err)
		}
		if _, found := m.View().KV.Lease(id); !found {
			return kv.ErrLeaseNotFound
		}
		if !wait.For(m.ctx, leaderRetryDelay) {
			return ErrStopped
		}
	}
}

// retryOnLeader calls ask until that returns nil, kv.ErrLeaseNotFound or ErrTooManyRequests, so ask must be
// idempotent. As in etcd, retryOnLeader waits while a leader is elected, and returns ErrNoLeader if there is none
// at the deadline.
func (m *Member) retryOnLeader(ctx context.Context, ask func(ctx context.Context, leader uint64) error) error {
	for {
		lead, changed := m.node.Leadership()
		if lead.Leader != 0 {
			err := ask(ctx, lead.Leader)
			if err == nil || errors.Is(err, kv.ErrLeaseNotFound) || errors.Is(err, ErrTooManyRequests) {
				return err
			}
		}

		select {
		case <-changed:
		case <-time.After(leaderRetryDelay):
		case <-ctx.Done():
		case <-m.ctx.Done():
		}
		switch {
		case m.ctx.Err() != nil:
			return ErrStopped
		case ctx.Err() != nil:
			return m.noLeaderOr(contextError(ctx))
		}
	}
}

// callLeader calls the leader, and ends the call when another member leads. A leader that has
// stopped or cannot be reached gives no answer, and the next one may lead long before the call
// times out. Leases must not wait for that.
func (m *Member) callLeader(ctx context.Context, leader uint64, kind mesh.Kind, payload []byte) ([]byte, error) {
	ctx, cancel := context.WithCancel(ctx)
	watcherDone := make(chan struct{})
	defer func() { cancel(); <-watcherDone }()

	go func() {
		defer close(watcherDone)
		defer cancel()
		for {
			lead, changed := m.node.Leadership()
			if lead.Leader != leader {
				return
			}
			select {
			case <-changed:
			case <-ctx.Done():
				return
			}
		}
	}()

	return m.mesh.Call(ctx, leader, kind, payload)
}

// noLeaderOr returns ErrNoLeader if err is a timeout and no leader is known. Otherwise it returns
// err.
func (m *Member) noLeaderOr(err error) error {
	if (errors.Is(err, ErrTimeout) || errors.Is(err, ErrTimeoutLeaderFail)) && m.Leader() == 0 {
		return ErrNoLeader
	}
	return err
}

// withTimeout returns ctx with the timeout of a request.
func (m *Member) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, m.cfg.RequestTimeout)
}

// renewSlowPath renews a lease if that needs another member or an entry in the log.
func (m *Member) renewSlowPath(ctx context.Context, id int64) (ttl int64, err error) {
	err = m.queryLease(ctx, id, func(ctx context.Context, leader uint64) (err error) {
		if leader == m.cfg.ID {
			ttl, err = m.lessor.AwaitRenewal(ctx, id, m.lessor.Clock())
		} else {
			ttl, err = m.renewals.renew(ctx, leader, id)
		}
		return err
	})
	return ttl, err
}

// queryTTL returns how many seconds a lease has left, and its TTL. left is -1 if the lease has expired.
// mode is ttlNow or ttlCovered.
func (m *Member) queryTTL(ctx context.Context, id, mode int64) (left, ttl int64, err error) {
	err = m.queryLease(ctx, id, func(ctx context.Context, leader uint64) (err error) {
		if leader == m.cfg.ID {
			left, ttl, err = m.localTTL(ctx, id, mode)
		} else {
			left, ttl, err = m.remoteTTL(ctx, leader, id, mode)
		}
		return err
	})
	return left, ttl, err
}

// A kindLeaseTTL call has the lease's id and one of these numbers.
const (
	// ttlNow is answered at once.
	ttlNow = 0
	// ttlCovered is answered once the next leader would keep the new lease for its TTL. Usually there is
	// nothing to wait for. If the replicated clock is late, as on a slow disk or beside long leases only,
	// it takes another entry.
	ttlCovered = 1
)

// localTTL is remoteTTL on the leader.
func (m *Member) localTTL(ctx context.Context, id, mode int64) (left, ttl int64, err error) {
	if mode != ttlCovered {
		return m.lessor.Remaining(id)
	}
	left, err = m.lessor.AwaitGrant(ctx, id)
	return left, 0, err
}

// remoteTTL asks the leader how many seconds a lease has left, and for its TTL. With ttlCovered
// the TTL is 0.
func (m *Member) remoteTTL(ctx context.Context, leader uint64, id, mode int64) (left, ttl int64, err error) {
	resp, err := m.callLeader(ctx, leader, kindLeaseTTL, appendIDs(nil, id, mode))
	if refused, ok := errors.AsType[*mesh.CallError](err); ok && refused.Code == codeNoLease {
		return 0, 0, kv.ErrLeaseNotFound
	}
	if err != nil {
		return 0, 0, err
	}

	values, err := decodeIDs(resp)
	if err != nil || len(values) != 2 {
		return 0, 0, errMalformed
	}
	return values[0], values[1], nil
}

// codeNoLease is the code of the answer that a lease does not exist.
const codeNoLease = 2

// handleLeaseTTL answers a peer's question about a lease.
func (m *Member) handleLeaseTTL(ctx context.Context, _ uint64, payload []byte) ([]byte, error) {
	ids, err := decodeIDs(payload)
	if err != nil || len(ids) != 2 {
		return nil, errMalformed
	}

	ctx, cancel := m.withTimeout(ctx)
	defer cancel()
	left, ttl, err := m.localTTL(ctx, ids[0], ids[1])
	switch {
	case errors.Is(err, kv.ErrLeaseNotFound):
		return nil, &mesh.CallError{Code: codeNoLease, Text: err.Error()}
	case err != nil:
		return nil, &mesh.CallError{Code: proposal.CodeNotLeader, Text: err.Error()}
	}
	return appendIDs(nil, left, ttl), nil
}
