package wait

import (
	"context"
	"iter"
	"time"
)

// For waits for d, and returns false if ctx ended first.
func For(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// Every yields the time once per period d, until ctx ends. It drops ticks while the loop is busy.
func Every(ctx context.Context, d time.Duration) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) {
		tick := time.NewTicker(d)
		defer tick.Stop()
		for {
			select {
			case now := <-tick.C:
				if !yield(now) {
					return
				}
			case <-ctx.Done():
				return
			}
		}
	}
}

// Signal wakes the receiver of a channel with a capacity of one. It never blocks: pending signals are coalesced.
func Signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// HalfSpeed returns a function for work that should use half of a core or a disk. Each call
// pauses for as long as the caller has worked since the last one, but a second at most. Its
// error is that of ctx.
func HalfSpeed(ctx context.Context) func() error {
	start := time.Now()
	return func() error {
		if !For(ctx, min(time.Since(start), time.Second)) {
			return ctx.Err()
		}
		start = time.Now()
		return nil
	}
}

// IsClosed reports whether a channel that marks an event is closed, or nil because there is nothing
// to wait for. It never blocks.
func IsClosed(event <-chan struct{}) bool {
	select {
	case <-event:
		return true
	default:
		return event == nil
	}
}
