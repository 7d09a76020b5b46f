package lease

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/kv"
)

// TryRenew renews a lease if that needs no entry of the log, and returns its TTL in seconds.
func (l *Lessor) TryRenew(id int64) (ttl int64, renewed bool) {
	ttl, _, anyChanged, err := l.renewSince(id, math.MaxInt64)
	return ttl, anyChanged == nil && err == nil
}

// renewSince renews a lease and returns its TTL in seconds. If that needs a log entry first, it returns two
// channels. The caller waits until either is closed, and calls again. requestedAt is the lease clock when the request
// arrived. If an entry has renewed the lease since then, but took longer than slack to commit, the client
// gets the remaining time, because the next entry would take as long. Errors: kv.ErrLeaseNotFound, ErrNotLessor.
func (l *Lessor) renewSince(id, requestedAt int64) (ttl int64, leaseChanged, anyChanged <-chan struct{}, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	t, now, anyChanged, err := l.find(id)
	if t == nil {
		return 0, nil, anyChanged, err
	}

	if !t.expiring && t.promised > now {
		ttl = t.ttl
		if now+ttl*1000 > t.replicated+slack && t.replicated-ttl*1000 >= requestedAt {
			ttl = (t.replicated + slack - now) / 1000
		}
		if deadline := now + ttl*1000; ttl > 0 && deadline-t.replicated <= slack {
			t.promised, t.keptAlive = max(t.promised, deadline), t.keptAlive || deadline >= t.promised
			l.renewed.Add(1)
			return ttl, nil, nil, nil
		}
		l.queueRenewal(t)
	}
	return 0, l.leaseChanged(id), anyChanged, nil
}

// grantCovered returns how many seconds a new lease has left, if the next leader would also keep
// it that long. Otherwise it returns channels, as renewSince does.
func (l *Lessor) grantCovered(id int64) (remaining int64, leaseChanged, anyChanged <-chan struct{}, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	t, now, anyChanged, err := l.find(id)
	if t == nil {
		return 0, nil, anyChanged, err
	}

	if !t.granted && !t.expiring { // an earlier leader granted it, and its replicated clock may have been stale
		t.granted = true
		l.queueRenewal(t)
	}

	if !t.expiring && !t.renewing && t.promised-t.replicated <= slack {
		// Rounded up, because the client counts from its request. But never beyond what the next leader keeps.
		return min((t.promised-now+999)/1000, (t.replicated+slack-now)/1000, t.ttl), nil, nil, nil
	}

	l.replicateDeadline(t)
	return 0, l.leaseChanged(id), anyChanged, nil
}

// find returns a lease and the clock, or a channel to wait for, or an error. It reports a missing
// lease even if the clock is not steady, because that promises nothing, and without leases the
// clock stands still. Callers check with the other members that the lease is missing. The caller holds l.mu.
func (l *Lessor) find(id int64) (t *trackedLease, now int64, anyChanged <-chan struct{}, err error) {
	t = l.leases[id]
	switch {
	case l.term == 0:
		return nil, 0, nil, ErrNotLessor
	case t == nil:
		return nil, 0, nil, kv.ErrLeaseNotFound
	case !l.canRenew():
		return nil, 0, l.anyChanged, nil
	}
	return t, l.now(), l.anyChanged, nil
}

// leaseChanged returns a channel that is closed when a lease has changed. The caller holds l.mu.
func (l *Lessor) leaseChanged(id int64) <-chan struct{} {
	ch := l.waiting[id]
	if ch == nil {
		ch = make(chan struct{})
		l.waiting[id] = ch
	}
	return ch
}

// AwaitRenewal renews a lease, and waits for a log entry if the renewal needs one. requestedAt is the
// value of Clock when the request arrived. It returns the TTL in seconds.
// Errors: kv.ErrLeaseNotFound, ErrNotLessor, that of ctx.
func (l *Lessor) AwaitRenewal(ctx context.Context, id, requestedAt int64) (ttl int64, err error) {
	switch ttl := l.awaitRenewals(ctx, []int64{id}, requestedAt)[0]; ttl {
	case 0:
		return 0, kv.ErrLeaseNotFound
	case Unanswered:
		return 0, cmp.Or(ctx.Err(), ErrNotLessor)
	default:
		return ttl, nil
	}
}

// AwaitRenewals renews several leases and returns their TTLs in seconds: 0 for a lease that does not exist,
// Unanswered if ctx or this member's term ended first. After each wait it retries all remaining leases, so
// that one entry renews them together. That matters for a new leader, which replicates nothing until it is
// confirmed: with one entry for each lease, some would expire before their turn.
func (l *Lessor) AwaitRenewals(ctx context.Context, ids []int64) []int64 {
	return l.awaitRenewals(ctx, ids, l.Clock())
}

func (l *Lessor) awaitRenewals(ctx context.Context, ids []int64, requestedAt int64) []int64 {
	began := time.Now()
	pinTicker := time.NewTicker(pinAfter)
	defer pinTicker.Stop()

	ttls := slices.Repeat([]int64{Unanswered}, len(ids))
	for {
		leaseChanged, anyChanged := l.renewUnanswered(ids, ttls, requestedAt)
		if anyChanged == nil {
			return ttls
		}

		select {
		case <-leaseChanged:
		case <-anyChanged:
		case <-pinTicker.C:
			l.renewPinned(ctx, ids, ttls, began)
		case <-ctx.Done():
			return ttls
		}
	}
}

// renewUnanswered calls renewSince for the leases whose TTL in ttls is Unanswered, and stores the results there.
// It returns the channels of the first lease that has to wait.
func (l *Lessor) renewUnanswered(ids, ttls []int64, requestedAt int64) (firstLeaseChanged, firstAnyChanged <-chan struct{}) {
	for i, id := range ids {
		if ttls[i] != Unanswered {
			continue
		}

		ttl, leaseChanged, anyChanged, err := l.renewSince(id, requestedAt)
		switch {
		case errors.Is(err, ErrNotLessor):
			return nil, nil
		case anyChanged == nil:
			ttls[i] = ttl
		case firstAnyChanged == nil:
			firstLeaseChanged = leaseChanged
			firstAnyChanged = anyChanged
		}
	}
	return firstLeaseChanged, firstAnyChanged
}

// AwaitGrant waits until the next leader would keep a new lease for its TTL, and returns how many seconds are
// left. It returns the same errors as AwaitRenewal.
func (l *Lessor) AwaitGrant(ctx context.Context, id int64) (left int64, err error) {
	for {
		left, leaseChanged, anyChanged, err := l.grantCovered(id)
		if anyChanged == nil {
			return left, err
		}

		select {
		case <-leaseChanged:
		case <-anyChanged:
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
}

// Clock returns the lease clock in milliseconds.
func (l *Lessor) Clock() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.now()
}

// Remaining returns how many seconds a lease has left, rounded down, and its TTL. left is -1 if the lease has
// expired. Errors: kv.ErrLeaseNotFound, ErrNotLessor.
func (l *Lessor) Remaining(id int64) (left, ttl int64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	t, now, _, err := l.find(id)
	if t == nil {
		return 0, 0, cmp.Or(err, ErrNotLessor)
	}
	ms := t.promised - now
	if t.expiring || ms <= 0 {
		return -1, t.ttl, nil
	}
	return ms / 1000, t.ttl, nil
}
