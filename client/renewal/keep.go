package renewal

import (
	"context"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

// CheckInterval bounds the time between two checks: the certificate may be replaced by others,
// its CA may be rotated, and the clock may jump.
const CheckInterval = time.Hour

// Backoff returns the pauses between the failed attempts of a Job.
func Backoff() wait.Backoff { return wait.Backoff{Min: time.Minute, Max: CheckInterval} }

// Keep calls renew at the time that its last call returned, until ctx is done. After an error it waits for longer
// and longer, if retry returns true. Otherwise it returns the error.
func Keep(ctx context.Context, backoff wait.Backoff, renew func() (due time.Time, err error), retry func(err error, delay time.Duration) bool) error {
	for {
		due, err := renew()
		delay := min(max(time.Until(due), time.Second), CheckInterval)
		switch {
		case err == nil:
			backoff.Reset()
		case ctx.Err() != nil:
			return nil
		default:
			delay = backoff.Next()
			if !retry(err, delay) {
				return err
			}
		}

		if !wait.For(ctx, delay) {
			return nil
		}
	}
}
