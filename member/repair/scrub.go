package repair

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/storage/repairlog"
)

const (
	// scrubRate bounds how many bytes a scrub reads in a second.
	scrubRate = 32 << 20
	// scrubIdleRatio is the ratio of a pause to the work before it. So a scrub takes at most a tenth of
	// a core, and backs off when the disk is slow.
	scrubIdleRatio = 9
	// maxScrubPause bounds one pause, which is otherwise long after the process was suspended.
	maxScrubPause = 5 * time.Second
	// initialScrubDelay is the time from the start to the first scrub, and from a failed one to the next.
	// The disk may have been damaged while the member was stopped, and a start reads only part of it.
	initialScrubDelay = time.Minute
)

// A Scrubber repeats a scrub, and bounds its rate.
type Scrubber struct {
	Interval time.Duration // 0: never
	// Scrub reads and verifies everything once. It calls pace after each step, outside of any
	// transaction, and stops if that returns an error.
	Scrub   func(ctx context.Context, pace func(bytes int) error) error
	History *repairlog.History
	Log     zerolog.Logger

	failure atomic.Pointer[error]
}

// Run scrubs until ctx is done.
func (s *Scrubber) Run(ctx context.Context) {
	if s.Interval <= 0 {
		return
	}

	for pause := min(initialScrubDelay, s.Interval); wait.For(ctx, pause); {
		start := time.Now()
		err := s.Scrub(ctx, pacer(ctx))
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			s.failure.Store(&err)
			s.Log.Error().Err(err).Msg("the scrub failed; retrying")
			pause = min(initialScrubDelay, s.Interval)
			continue
		}

		s.failure.Store(nil)
		s.History.Scrubbed()
		s.Log.Debug().Dur("took", time.Since(start)).Msg("completed a scrub")
		pause = s.Interval
	}
}

// Err returns why the last scrub failed, nil if it completed.
func (s *Scrubber) Err() error {
	if err := s.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// pacer returns the function that pauses a scrub after it has read some bytes.
func pacer(ctx context.Context) func(bytes int) error {
	resumed := time.Now()
	return func(bytes int) error {
		worked := time.Since(resumed)
		// Pause for the longer of the times that scrubRate and scrubIdleRatio require.
		if !wait.For(ctx, max(time.Duration(bytes)*time.Second/scrubRate-worked, min(scrubIdleRatio*worked, maxScrubPause))) {
			return ctx.Err()
		}
		resumed = time.Now()
		return nil
	}
}
