package notice

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

const (
	// lookupTimeout bounds each lookup.
	lookupTimeout = 10 * time.Second
	// lookupWait is how long a report waits for the lookup that it has requested.
	lookupWait = 200 * time.Millisecond
)

// A lookup gets a value on demand and in the background, so that DNS or a disk cannot block a report.
type lookup[T any] struct {
	fetch       func(context.Context) T
	minInterval time.Duration      // the shortest time between two lookups
	requests    chan chan struct{} // Run closes the received channel after a lookup
	last        atomic.Pointer[T]
}

func newLookup[T any](fetch func(context.Context) T, pause time.Duration) *lookup[T] {
	l := &lookup[T]{fetch: fetch, minInterval: pause, requests: make(chan chan struct{})}
	l.last.Store(new(T))
	return l
}

// Run does the requested lookups, until ctx is done.
func (l *lookup[T]) Run(ctx context.Context) {
	for {
		select {
		case done := <-l.requests:
			lookupCtx, cancel := context.WithTimeout(ctx, lookupTimeout)
			l.last.Store(new(l.fetch(lookupCtx)))
			cancel()
			close(done)
			wait.For(ctx, l.minInterval)
		case <-ctx.Done():
			return
		}
	}
}

// latest requests a lookup, and returns the newest result, or the zero value if there is none yet.
func (l *lookup[T]) latest() T {
	done := make(chan struct{})
	select {
	case l.requests <- done:
		select {
		case <-done:
		case <-time.After(lookupWait):
		}
	default: // the last lookup is recent, or still runs
	}
	return *l.last.Load()
}
