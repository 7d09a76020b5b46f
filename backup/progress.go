package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"
)

// errStalled means that the store neither accepts nor returns data.
var errStalled = errors.New("the backup destination stopped responding")

type progressKey struct{}

// withStallTimeout returns a context that is canceled with errStalled when progress has not been
// called with it for the given time. A transfer may take any time as long as data flows.
func withStallTimeout(ctx context.Context, timeout time.Duration) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(timeout, func() { cancel(errStalled) })
	reset := func(delay time.Duration) {
		timer.Reset(max(timeout, delay))
		expectDelay(ctx, delay) // for an enclosing timeout
	}
	return context.WithValue(ctx, progressKey{}, reset), func() {
		timer.Stop()
		cancel(nil)
	}
}

// reportProgress restarts the stall timeouts of ctx, if it has any.
func reportProgress(ctx context.Context) { expectDelay(ctx, 0) }

// expectDelay is progress, and allows at least the given time until the next.
func expectDelay(ctx context.Context, delay time.Duration) {
	if reset, ok := ctx.Value(progressKey{}).(func(time.Duration)); ok {
		reset(delay)
	}
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// withProgress returns a reader for which each read counts as progress.
func withProgress(ctx context.Context, r io.Reader) io.Reader {
	return readerFunc(func(p []byte) (int, error) {
		reportProgress(ctx)
		return r.Read(p)
	})
}

// withCause adds to err why ctx was canceled, if it was.
func withCause(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); err != nil && cause != nil && !errors.Is(err, cause) {
		return fmt.Errorf("%w (%w)", cause, err)
	}
	return err
}
