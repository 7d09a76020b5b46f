package outage

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// ErrHung is the outage of a resource on which a call was abandoned.
var ErrHung = Mark(errors.New("does not respond"))

const (
	// gracePeriod is how long a canceled call may take to clean up and return.
	gracePeriod = 500 * time.Millisecond
	// pausePerCall is how long a resource is left alone after a timeout, for each call that hangs on it. It is
	// then tried again, because calls on a mount that was replaced may never return.
	pausePerCall = 15 * time.Second
	// maxAbandoned is the number of hanging calls, each with a thread, at which no more are started.
	maxAbandoned = 64
)

// Call returns the result of f, or ErrHung if f is still running shortly after ctx has ended. f then continues, so it
// must share no variables with its caller. While calls hang on a resource, further ones may fail without running.
// The name of the resource appears in errors.
func Call[T any](ctx context.Context, resource string, f func() (T, error)) (T, error) {
	var zero T
	if !abandoned.admits(resource) {
		return zero, fmt.Errorf("%s %w", resource, ErrHung)
	}

	var value T
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		value, err = f()
	}()

	select {
	case <-done:
		return value, err
	case <-ctx.Done():
	}
	select {
	case <-done:
		return value, err
	case <-time.After(gracePeriod):
	}

	canceled := errors.Is(context.Cause(ctx), context.Canceled)
	abandoned.add(resource, !canceled)
	go func() {
		<-done
		abandoned.remove(resource)
	}()
	if canceled {
		return zero, fmt.Errorf("%s %w: %w", resource, ErrHung, context.Canceled)
	}
	return zero, fmt.Errorf("%s %w", resource, ErrHung)
}

// Within is Call with a timeout.
func Within[T any](ctx context.Context, timeout time.Duration, resource string, f func() (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return Call(ctx, resource, f)
}

// abandoned belongs to the process, because the calls outlive whatever has made them.
var abandoned = ledger{calls: map[string]int{}, retryAt: map[string]time.Time{}}

// A ledger counts the abandoned calls that have not returned, by resource.
type ledger struct {
	mu      sync.Mutex
	calls   map[string]int
	retryAt map[string]time.Time
}

func (l *ledger) admits(resource string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.calls[resource] < maxAbandoned && !time.Now().Before(l.retryAt[resource])
}

func (l *ledger) add(resource string, timedOut bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.calls[resource]++
	if timedOut {
		l.retryAt[resource] = time.Now().Add(time.Duration(l.calls[resource]) * pausePerCall)
	}
}

func (l *ledger) remove(resource string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.retryAt, resource) // it responds again
	l.calls[resource]--
	if l.calls[resource] == 0 {
		delete(l.calls, resource)
	}
}
