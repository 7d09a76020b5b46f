package daemon

import (
	"context"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

// runWithDelay is run, except that a serving member continues for the delay after stop is done. A load balancer
// learns of a stop only later, and clients that it sends to a vanished address hang until their own timeout.
func (a *attempt) runWithDelay(stop context.Context, delay time.Duration) (*handover, error) {
	if delay == 0 {
		return a.run(stop)
	}

	var delaying sync.WaitGroup
	defer delaying.Wait()
	ctx, cancel := context.WithCancel(context.WithoutCancel(stop))
	defer cancel()

	log := a.log
	delaying.Go(func() {
		defer cancel()
		select {
		case <-stop.Done():
		case <-ctx.Done():
			return
		}
		if a.isReady() {
			log.Info().Stringer("shutdown-delay", delay).Msg("serving clients until the shutdown delay has passed")
			wait.For(ctx, delay)
		}
	})

	return a.run(ctx)
}
