package renewal

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestKeep_schedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		transient := errors.New("unreachable")
		fatal := errors.New("not a certificate")
		steps := []struct {
			dueIn time.Duration
			err   error
		}{{10 * time.Minute, nil}, {0, transient}, {0, transient}, {48 * time.Hour, nil}, {0, transient}, {-time.Hour, nil}, {0, fatal}}

		var delays []time.Duration
		last := time.Now()
		renew := func() (time.Time, error) {
			step := steps[len(delays)]
			delays = append(delays, time.Since(last))
			last = time.Now()
			return last.Add(step.dueIn), step.err
		}
		err := Keep(t.Context(), Backoff(), renew, func(err error, _ time.Duration) bool { return errors.Is(err, transient) })

		want := []time.Duration{0, 10 * time.Minute, time.Minute, 2 * time.Minute, time.Hour, time.Minute, time.Second}
		if !errors.Is(err, fatal) || !slices.Equal(delays, want) {
			t.Errorf("got %v after delays %v, want %v", err, delays, want)
		}
	})
}
