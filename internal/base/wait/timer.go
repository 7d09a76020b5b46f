package wait

import (
	"context"
	"sync/atomic"
	"time"
)

// contextWatchDelay is the minimum time for which Receive defers watching its context.
const contextWatchDelay = 50 * time.Millisecond

// A SharedTimer is a coarse timeout for many waits that rarely reach it. A separate timer would cost a short
// request 5% of its CPU time, and may wake a thread. The zero value is ready for use. It is safe for concurrent use.
type SharedTimer struct{ newest atomic.Pointer[alarm] }

type alarm struct {
	at    time.Time
	fired chan struct{}
}

// After returns a channel that is closed after d at the earliest, and twice that at the latest. All
// calls on one SharedTimer must pass the same d.
func (t *SharedTimer) After(d time.Duration) <-chan struct{} {
	if a := t.newest.Load(); a != nil && time.Until(a.at) >= d {
		return a.fired
	}
	a := &alarm{at: time.Now().Add(2 * d), fired: make(chan struct{})}
	time.AfterFunc(2*d, func() { close(a.fired) })
	t.newest.Store(a)
	return a.fired
}

// Receive receives from c, and returns false if ctx is done first. It may notice a cancellation 100 ms late, but
// never a deadline. It avoids ctx.Done at first, because the context of a client's call allocates its channel and
// timer lazily.
func Receive[T any](ctx context.Context, c <-chan T, t *SharedTimer) (v T, ok bool) {
	if deadline, hasDeadline := ctx.Deadline(); ctx.Err() == nil && (!hasDeadline || time.Until(deadline) > 2*contextWatchDelay) {
		select {
		case v = <-c:
			return v, true
		case <-t.After(contextWatchDelay):
		}
	}
	select {
	case v = <-c:
		return v, true
	case <-ctx.Done():
		return v, false
	}
}
