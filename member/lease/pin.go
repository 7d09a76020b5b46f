package lease

import (
	"context"
	"time"
)

// This file lets clients keep their leases while entries take long to commit, as on a slow or paused disk, or
// behind large writes on a slow link.
//
// The next leader starts its clock at the last committed entry. So while no entry commits, the time that it would
// give a lease does not shrink. This leader can promise that time without waiting for an entry, on two conditions:
//
//   - A majority confirms its leadership after the request. The next leader therefore starts later.
//     This leader need not have applied what is committed: an older replicated deadline only shortens the promise.
//   - It pins the lease: each further entry that advances the clock also renews the lease, until a committed
//     entry covers the promise.

const (
	// pinAfter is how long a renewal waits for its entry before the lease is pinned.
	pinAfter = 250 * time.Millisecond
	// shortenAfter is how long it waits before it accepts less than the lease's full TTL.
	shortenAfter = time.Second
	// maxPinned bounds the pinned leases, because they are all in one entry. Further renewals wait.
	maxPinned = 16 << 10
)

// renewPinned tries to renew the leases in ids whose TTL in ttls is Unanswered, and stores the results there.
// The renewals have waited since began.
func (l *Lessor) renewPinned(ctx context.Context, ids, ttls []int64, began time.Time) {
	mayShorten := time.Since(began) >= shortenAfter

	// The entry may commit meanwhile, and the caller must then notice that soon.
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	term := l.currentTerm()
	if term == 0 || !l.majority.confirmedAfter(ctx, term, began) {
		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if l.term != term || !l.canRenew() {
		return
	}
	for i, id := range ids {
		if t := l.leases[id]; t != nil && ttls[i] == Unanswered {
			ttls[i] = l.pin(t, mayShorten)
		}
	}
}

// pin renews a lease, and returns for how many seconds any later leader would keep it, or Unanswered. This
// leader keeps it for its full TTL. The caller holds l.mu.
func (l *Lessor) pin(t *trackedLease, mayShorten bool) (ttl int64) {
	now := l.now()
	askedInTime := t.renewing || t.promised > now
	if t.expiring || !askedInTime {
		return Unanswered
	}

	clock, pinned := l.pinned[t]
	if !pinned {
		if len(l.pinned) >= maxPinned {
			return Unanswered
		}
		clock = l.proposed
		l.pinned[t] = clock
	}

	ttl = min(t.ttl, (t.replicated+slack-clock)/1000)
	acceptable := ttl == t.ttl || (mayShorten && ttl > 0)
	if !acceptable {
		return Unanswered
	}

	t.promised = max(t.promised, now+t.ttl*1000)
	t.renewing = false // so that the entry does not extend this promise
	l.renewed.Add(1)
	return ttl
}

// stillPinned releases the leases that no longer need to be pinned, and returns the others. The caller holds l.mu.
func (l *Lessor) stillPinned(now int64) (ids []int64) {
	for t := range l.pinned {
		covered := t.promised <= t.replicated+slack
		needed := t.renewing || (!covered && t.promised > now)
		if t.removed || !needed {
			delete(l.pinned, t)
			continue
		}
		ids = append(ids, t.id)
	}
	return ids
}
