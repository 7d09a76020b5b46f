package cert

import (
	"errors"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-kv/conclave/cmd/conclave/exit"
)

func TestKeepRenewed_schedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		transient := errors.New("unreachable")
		fatal := exit.Failf(exit.BadArgs, "not a certificate")
		steps := []struct {
			dueIn time.Duration
			err   error
		}{{10 * time.Minute, nil}, {0, transient}, {0, transient}, {48 * time.Hour, nil}, {0, transient}, {-time.Hour, nil}, {0, fatal}}

		var delays []time.Duration
		last := time.Now()
		err := keepRenewed(t.Context(), io.Discard, renewBackoff(), func() (time.Time, error) {
			step := steps[len(delays)]
			delays = append(delays, time.Since(last))
			last = time.Now()
			return last.Add(step.dueIn), step.err
		})

		want := []time.Duration{0, 10 * time.Minute, time.Minute, 2 * time.Minute, time.Hour, time.Minute, time.Second}
		if !errors.Is(err, fatal) || !slices.Equal(delays, want) {
			t.Errorf("got %v after delays %v, want %v", err, delays, want)
		}
	})
}
