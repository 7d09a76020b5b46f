package wait

import (
	"context"
	"sync/atomic"
	"time"
)

// unwatched is how long Receive does not look at its context, at least.
const unwatched = 50 * time.Millisecond

// A SharedTimer serves many waits that nearly always end before it. A timer of its own costs a short
// request a twentieth of its processor time, and may wake a thread. The zero value is ready for use.
// Safe for concurrent use.
type SharedTimer struct{ newest atomic.Pointer[alarm] }

type alarm struct {
	at   time.Time
	rung chan struct{}
}

// After returns a channel that is closed after d at the earliest, and twice that at the latest. All
// calls for one SharedTimer give the same d.
func (t *SharedTimer) After(d time.Duration) <-chan struct{} {
	if a := t.newest.Load(); a != nil && time.Until(a.at) >= d {
		return a.rung
	}
	a := &alarm{at: time.Now().Add(2 * d), rung: make(chan struct{})}
	time.AfterFunc(2*d, func() { close(a.rung) })
	t.newest.Store(a)
	return a.rung
}

// Receive receives from c, and returns false if ctx ended first. It may notice a cancellation a tenth
// of a second late, but never a deadline. For the context of a client's call makes its channel and its
// timer only when somebody asks for them.
func Receive[T any](ctx context.Context, c <-chan T, t *SharedTimer) (v T, ok bool) {
	if deadline, hasDeadline := ctx.Deadline(); ctx.Err() == nil && (!hasDeadline || time.Until(deadline) > 2*unwatched) {
		select {
		case v = <-c:
			return v, true
		case <-t.After(unwatched):
		}
	}
	select {
	case v = <-c:
		return v, true
	case <-ctx.Done():
		return v, false
	}
}
