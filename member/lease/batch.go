package lease

import (
	"context"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

// lastEntry describes the last entry that ReplicateClock proposed.
type lastEntry struct {
	proposed, committed time.Time
	callers             int // its renewals, and those that arrived before it was committed
}

// gather waits for further renewals to share the next entry. It returns false if ctx ends.
//
// Only one entry is in progress at a time. Two callers that each wait for their response would therefore take
// turns, and each renewal would need two commits. So gather waits until the callers of the last entry are back, but
// not longer than that entry took. A lone renewal does not wait.
func (l *Lessor) gather(ctx context.Context, last lastEntry) bool {
	if pause := l.pause(renewalPause); pause < renewalPause { // a new leader; see minPause
		return wait.For(ctx, pause-time.Since(last.committed))
	}

	took := last.committed.Sub(last.proposed)
	deadline := last.committed.Add(min(took, renewalPause))
	for l.queuedRenewals() < min(last.callers, maxRenewals) && time.Now().Before(deadline) {
		select {
		case <-l.renewalDue:
		case <-time.After(time.Until(deadline)):
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// queuedRenewals returns how many renewals wait for the next entry.
func (l *Lessor) queuedRenewals() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.renewals)
}
