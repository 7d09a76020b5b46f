package lease

import "time"

const (
	// batchWindow is how long renewals are batched after two of them have overlapped.
	batchWindow = time.Second
	// maxUnbatched bounds the consecutive entries that skip renewalPause.
	maxUnbatched = 8
)

// batching describes the last entry that ReplicateClock proposed.
type batching struct {
	proposed, committed time.Time
	renewals            int
	unbatched           int // consecutive entries that have skipped the pause
}

// linger returns how long to collect renewals for the next entry. A lone renewal gains nothing by waiting.
func (l *Lessor) linger(last *batching) time.Duration {
	pause := l.pause(renewalPause)
	remaining := pause - time.Since(last.committed)
	newLeader := pause < renewalPause // see minPause
	othersExpected := newLeader || last.renewals > 1 || l.overlappedNear(last.proposed)

	switch {
	case remaining <= 0 || othersExpected:
		last.unbatched = 0
		return remaining
	case last.unbatched == maxUnbatched:
		// On a fast disk, even frequent renewals do not overlap unless one of them waits.
		last.unbatched = 0
		return pause
	}

	last.unbatched++
	return 0
}

// recordOverlap records whether the previous renewal still waits when that of t is queued. The caller holds l.mu.
func (l *Lessor) recordOverlap(t *trackedLease) {
	if previous := l.lastQueued; previous != nil && previous.renewing && !previous.removed {
		l.batchUntil = l.elapsed() + batchWindow
	}
	l.lastQueued = t
}

// overlappedNear reports whether renewals have overlapped after a time, or within batchWindow before it.
func (l *Lessor) overlappedNear(at time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.elapsed()-time.Since(at) < l.batchUntil
}
