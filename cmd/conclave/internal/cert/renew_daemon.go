package cert

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/conclave-kv/conclave/cmd/conclave/exit"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

// checkInterval bounds the time between two checks: the certificate may be replaced by others,
// its CA may be rotated, and the clock may jump.
const checkInterval = time.Hour

// renewBackoff returns the pauses between the attempts of cert renew --daemon.
func renewBackoff() wait.Backoff { return wait.Backoff{Min: time.Minute, Max: checkInterval} }

// keepRenewed calls renew at the time that its last call returned, until ctx is done. It retries
// errors with exponential backoff, unless they are caused by the command's arguments.
func keepRenewed(ctx context.Context, stderr io.Writer, backoff wait.Backoff, renew func() (due time.Time, err error)) error {
	for {
		due, err := renew()
		delay := min(max(time.Until(due), time.Second), checkInterval)
		switch {
		case err == nil:
			backoff.Reset()
		case ctx.Err() != nil:
			return nil
		case exit.Code(err) == exit.BadArgs:
			return err
		default:
			delay = backoff.Next()
			fmt.Fprintf(stderr, "Error: %v; trying again in %v\n", err, delay)
		}

		if !wait.For(ctx, delay) {
			return nil
		}
	}
}
