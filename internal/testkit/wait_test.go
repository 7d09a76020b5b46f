package testkit

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// panicOnFatal turns a fatal failure into a panic with its message.
type panicOnFatal struct{ testing.TB }

func (panicOnFatal) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

func TestUntil_returnsWhenTrue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		Until(t, "a second", func() bool { return time.Since(start) >= time.Second })
		if got := time.Since(start); got < time.Second || got > 1020*time.Millisecond {
			t.Errorf("returned after %v, want 1s, or up to 2 %% more", got)
		}
	})
}

func TestNoError_reportsLastError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		defer func() {
			const want = "a leader: timed out after 1h0m0s: no quorum"
			if got := recover(); got != want || time.Since(start) < time.Hour {
				t.Errorf("got %v after %v, want %q", got, time.Since(start), want)
			}
		}()
		UntilNoError(panicOnFatal{t}, time.Hour, "a leader", func() error { return errors.New("no quorum") })
	})
}
