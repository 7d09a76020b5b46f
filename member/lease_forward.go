package member

import (
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/member/lease"
)

const (
	// maxRenewCalls bounds the concurrent calls that carry renewals to the leader. There are several, so that a
	// call that waits for a lease's expiry delays few other renewals.
	maxRenewCalls = 8
	// maxRenewalsPerCall bounds the renewals of one call.
	maxRenewalsPerCall = 1024
	// maxQueuedRenewals bounds the leases whose renewal waits for a call. They take some 10 MB.
	maxQueuedRenewals = 64 << 10
)

// errMalformed: another member's request about leases is malformed.
var errMalformed = errors.New("malformed request of a member")

// renewalForwarder sends renewals to the leader, many in one call. Waiting renewals of the same lease are combined.
type renewalForwarder struct {
	m       *Member
	timeout time.Duration // of a request

	mu     sync.Mutex
	queue  []*renewal // that no call has taken
	queued map[renewalKey]*renewal
	calls  int
}

// renewalKey identifies a renewal by its lease and the leader that is asked.
type renewalKey struct {
	leader uint64
	id     int64
}

type renewal struct {
	renewalKey
	ttl     int64
	err     error
	done    chan struct{}
	waiters []*renewalWaiter // they retry individually if this renewal fails
}

// renew renews a lease at the leader. Errors: kv.ErrLeaseNotFound, ErrTooManyRequests if the
// leader was not asked, others if it gave no answer.
func (f *renewalForwarder) renew(ctx context.Context, leader uint64, id int64) (int64, error) {
	f.mu.Lock()
	r, err := f.enqueue(renewalKey{leader, id})
	f.mu.Unlock()
	if err != nil {
		return 0, err
	}
	select {
	case <-r.done:
		return r.ttl, r.err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// A renewalWaiter is a client's renewal. It continues when the leader changes, until ctx ends or the
// request times out.
type renewalWaiter struct {
	ctx      context.Context
	deadline time.Time
	id       int64
	ttl      int64
	err      error
	done     chan struct{}
}

// start begins a renewal without waiting for it. If another member leads, the renewal shares a
// call with others.
func (f *renewalForwarder) start(ctx context.Context, id int64) *renewalWaiter {
	b := &renewalWaiter{ctx: ctx, deadline: time.Now().Add(f.timeout), id: id, done: make(chan struct{})}
	if leader := f.m.Leader(); leader == 0 || leader == f.m.cfg.ID {
		f.renewIndividually(b)
	} else if err := f.enqueueFor(renewalKey{leader, id}, b); err != nil {
		b.err = err
		close(b.done)
	}
	return b
}

// enqueueFor adds b to the renewal that enqueue returns.
func (f *renewalForwarder) enqueueFor(key renewalKey, b *renewalWaiter) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	r, err := f.enqueue(key)
	if err == nil {
		r.waiters = append(r.waiters, b)
	}
	return err
}

func (f *renewalForwarder) renewIndividually(b *renewalWaiter) {
	f.m.proposer.Go(func() {
		ctx, cancel := context.WithDeadline(b.ctx, b.deadline)
		defer cancel()
		b.ttl, b.err = f.m.renewSlowPath(ctx, b.id)
		close(b.done)
	})
}

// enqueue returns the waiting renewal of the same lease, or a new one. A renewal stays in the
// queue even if all its callers have given up. mu is held.
func (f *renewalForwarder) enqueue(key renewalKey) (*renewal, error) {
	if r := f.queued[key]; r != nil {
		return r, nil
	}
	if len(f.queue) >= maxQueuedRenewals {
		return nil, ErrTooManyRequests
	}

	r := &renewal{renewalKey: key, done: make(chan struct{})}
	if f.queued == nil {
		f.queued = make(map[renewalKey]*renewal)
	}
	f.queued[key] = r
	f.queue = append(f.queue, r)

	if f.calls < maxRenewCalls {
		f.calls++
		f.m.proposer.Go(f.run)
	}
	return r, nil
}

// run sends renewals to the leader until none waits.
func (f *renewalForwarder) run() {
	for {
		batch := f.nextCall()
		if len(batch) == 0 {
			return
		}
		f.call(batch)
	}
}

// nextCall returns the renewals of the next call. If there are none, the caller must end.
func (f *renewalForwarder) nextCall() []*renewal {
	f.mu.Lock()
	defer f.mu.Unlock()

	n := 0
	for n < min(len(f.queue), maxRenewalsPerCall) && f.queue[n].leader == f.queue[0].leader {
		delete(f.queued, f.queue[n].renewalKey)
		n++
	}
	if n == 0 {
		f.calls--
		f.queue = nil
		f.queued = nil
		return nil
	}

	batch := f.queue[:n:n]
	f.queue = f.queue[n:]
	return batch
}

func (f *renewalForwarder) call(batch []*renewal) {
	ctx, cancel := f.m.withTimeout(f.m.ctx)
	defer cancel()

	var request []byte
	for _, r := range batch {
		request = appendIDs(request, r.id)
	}

	resp, err := f.m.callLeader(ctx, batch[0].leader, kindLeaseRenew, request)
	var ttls []int64
	if err == nil {
		if ttls, err = decodeIDs(resp); err == nil && len(ttls) != len(batch) {
			err = errMalformed
		}
	}

	for i, r := range batch {
		switch {
		case err != nil:
			r.err = err
		case ttls[i] == lease.Unanswered:
			r.err = lease.ErrNotLessor
		case ttls[i] == 0:
			r.err = kv.ErrLeaseNotFound
		default:
			r.ttl = ttls[i]
		}
		close(r.done)

		for _, b := range r.waiters {
			if r.err != nil {
				f.renewIndividually(b)
				continue
			}
			b.ttl = r.ttl
			close(b.done)
		}
	}
}

func (m *Member) handleLeaseRenew(ctx context.Context, _ uint64, payload []byte) ([]byte, error) {
	ids, err := decodeIDs(payload)
	if err != nil || len(ids) > maxRenewalsPerCall {
		return nil, errMalformed
	}
	ctx, cancel := m.withTimeout(ctx)
	defer cancel()
	return appendIDs(nil, m.lessor.AwaitRenewals(ctx, ids)...), nil
}

func appendIDs(b []byte, ids ...int64) []byte {
	for _, id := range ids {
		b = binary.BigEndian.AppendUint64(b, uint64(id))
	}
	return b
}

func decodeIDs(b []byte) ([]int64, error) {
	if len(b)%8 != 0 {
		return nil, errMalformed
	}
	ids := make([]int64, len(b)/8)
	for i := range ids {
		ids[i] = int64(binary.BigEndian.Uint64(b[8*i:]))
	}
	return ids, nil
}
