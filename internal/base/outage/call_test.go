package outage

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func works() (int, error) { return 1, nil }

func TestWithin_boundsAbandonedCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan int)
		var started atomic.Int64
		for range 1000 {
			_, err := Within(t.Context(), time.Second, "share", func() (int, error) {
				started.Add(1)
				return <-release, nil
			})
			if !errors.Is(err, ErrHung) || !Is(err) {
				t.Fatalf("a hanging call returned %v", err)
			}
			time.Sleep(time.Hour)
		}
		if n := started.Load(); n != maxAbandoned {
			t.Errorf("%d calls hang, want %d", n, maxAbandoned)
		}
		if _, err := Call(t.Context(), "other", works); err != nil {
			t.Errorf("another resource: %v", err)
		}

		close(release)
		synctest.Wait()
		if n, err := Call(t.Context(), "share", works); n != 1 || err != nil {
			t.Errorf("after the outage: %d, %v", n, err)
		}
	})
}

// A call on a mount that was replaced may never return.
func TestCall_resumesBesideAHangingCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan int)
		defer close(release)
		hangs := func() (int, error) { return <-release, nil }

		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := Call(ctx, "share", hangs); !errors.Is(err, context.Canceled) {
			t.Errorf("a canceled call returned %v", err)
		}
		if _, err := Call(t.Context(), "share", works); err != nil {
			t.Errorf("after a cancellation: %v", err)
		}

		Within(t.Context(), time.Second, "share", hangs)
		if _, err := Call(t.Context(), "share", works); !errors.Is(err, ErrHung) {
			t.Errorf("right after a timeout: %v", err)
		}
		time.Sleep(2 * pausePerCall)
		if _, err := Call(t.Context(), "share", works); err != nil {
			t.Errorf("after the pause: %v", err)
		}
	})
}
