package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

// defaultTimeout is how long Resolve waits for the initial members by default: long enough for a
// zone transfer or for a machine that boots.
const defaultTimeout = 2 * time.Minute

// defaultBackoff is the default pause between lookups.
var defaultBackoff = Backoff{Min: 250 * time.Millisecond, Max: 5 * time.Second}

// Backoff bounds the pause between two lookups: it begins at Min and doubles
// up to Max. Each pause is drawn from its upper half, so that members started
// together do not ask together.
type Backoff struct {
	Min, Max time.Duration
}

// Options are the settings of Resolve.
type Options struct {
	Token   string        // --initial-cluster-token
	Timeout time.Duration // --discovery-timeout; 0 means defaultTimeout
	Backoff Backoff       // zero means defaultBackoff
	Joining bool          // the cluster runs already, and its own ids will be used
	// Waiting is called after each incomplete lookup with what is missing. May be nil.
	Waiting func(missing string)
	Log     zerolog.Logger
}

// Resolve asks src until its answer is complete and contains this member, and returns the plan.
// Errors are ErrRefused if waiting does not help, ErrTimeout with what was missing when the
// time has passed, and ctx's error if ctx ends first. It uses neither the disk nor raft.
func Resolve(ctx context.Context, src Source, self Self, opts Options) (Plan, error) {
	if opts.Timeout <= 0 {
		opts.Timeout = defaultTimeout
	}
	if opts.Backoff.Min <= 0 || opts.Backoff.Max < opts.Backoff.Min {
		opts.Backoff = defaultBackoff
	}
	if self.Name != "" {
		if err := CheckName(self.Name); err != nil {
			return Plan{}, Refusef("--name: %w", err)
		}
	}

	deadline := time.Now().Add(opts.Timeout)
	lookupCtx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()

	var missing string
	for attempt := 0; ; attempt++ {
		answer, err := src.Lookup(lookupCtx, self)
		if errors.Is(err, ErrRefused) {
			return Plan{}, err
		}
		if err == nil && answer.complete() {
			return finish(answer, opts)
		}
		if ctx.Err() != nil {
			return Plan{}, fmt.Errorf("discover the initial members: %w", ctx.Err())
		}

		// Keep the previous reason if the deadline interrupted this lookup: it is more informative.
		latest := describe(answer, err)
		if missing == "" || time.Now().Before(deadline) {
			logWaiting(opts.Log, latest, latest != missing)
			missing = latest
			if opts.Waiting != nil {
				opts.Waiting(latest)
			}
		}

		if !pause(lookupCtx, src, opts.Backoff, attempt) {
			if ctx.Err() != nil {
				return Plan{}, fmt.Errorf("discover the initial members: %w", ctx.Err())
			}
			return Plan{}, &markedError{sentinel: ErrTimeout, err: fmt.Errorf(
				"initial members still unknown after --discovery-timeout %s: %s", opts.Timeout, missing)}
		}
	}
}

func finish(answer Answer, opts Options) (Plan, error) {
	joining := opts.Joining || answer.JoinOnly != ""
	plan, err := newPlan(answer, opts.Token, joining)
	if err != nil {
		return Plan{}, err
	}

	if joining {
		opts.Log.Info().Str("name", plan.Name).Str("initial-cluster", plan.String()).Msg("found the peers of the cluster to join")
		return plan, nil
	}

	opts.Log.Info().Str("cluster-id", fmt.Sprintf("%x", plan.ClusterID)).Str("name", plan.Name).
		Str("member-id", fmt.Sprintf("%x", plan.Self)).Str("initial-cluster", plan.String()).
		Msg("found the initial members")
	switch n := len(plan.Members); {
	case n > 7:
		opts.Log.Warn().Int("members", n).Msg("more than seven members slow down every write; five members tolerate two failures")
	case n%2 == 0:
		opts.Log.Warn().Int("members", n).Msg("an even number of members tolerates no more failures than one member fewer")
	}
	return plan, nil
}

// describe returns one clause that says what an incomplete lookup lacks.
func describe(a Answer, err error) string {
	switch {
	case err != nil:
		return err.Error()
	case len(a.Missing) > 0:
		return strings.Join(a.Missing, "; ")
	default:
		return fmt.Sprintf("this member is not among the %d initial members", len(a.Peers))
	}
}

// logWaiting logs why a lookup was incomplete: as a warning when the reason is new, otherwise at debug
// level, since it repeats every few seconds.
func logWaiting(log zerolog.Logger, missing string, isNew bool) {
	level := zerolog.DebugLevel
	if isNew {
		level = zerolog.WarnLevel
	}
	log.WithLevel(level).Str("missing", missing).Msg("waiting for the initial members")
}

// pause waits after the n-th failed lookup, or until the source reports a change. It returns false if ctx is
// done.
func pause(ctx context.Context, src Source, b Backoff, n int) bool {
	backoff := wait.Backoff{Min: b.Min, Max: b.Max}
	delay := wait.Jitter(backoff.Delay(n))
	if waiter, ok := src.(Waiter); ok {
		began := time.Now()
		waitCtx, cancel := context.WithTimeout(ctx, delay)
		defer cancel()
		if waiter.Wait(waitCtx) {
			return wait.For(ctx, b.Min/10) && ctx.Err() == nil // no busy loop if a source always reports a change
		}
		delay -= time.Since(began)
	}
	return wait.For(ctx, delay) && ctx.Err() == nil
}
