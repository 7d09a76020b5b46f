package wait

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestSharedTimer_fewTimersWithinTheirBounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const d = 10 * time.Millisecond
		var timer SharedTimer
		var waits sync.WaitGroup
		timers := map[<-chan struct{}]bool{}

		for tick, i := time.Tick(d/10), 0; i < 100; i++ {
			began, expired := <-tick, timer.After(d)
			timers[expired] = true
			waits.Go(func() {
				<-expired
				if took := time.Since(began); took < d || took > 2*d {
					t.Errorf("wait %d took %v", i, took)
				}
			})
		}

		waits.Wait()
		if len(timers) > 10 {
			t.Errorf("%d timers for 100 waits within %v", len(timers), 10*d)
		}
	})
}

// countingContext is a context that counts the calls of Done.
type countingContext struct {
	context.Context
	doneCalls int
}

func (c *countingContext) Done() <-chan struct{} {
	c.doneCalls++
	return c.Context.Done()
}

func TestReceive_ends(t *testing.T) {
	const never, ms = time.Hour, time.Millisecond
	for name, c := range map[string]struct {
		value, deadline, cancel time.Duration // the delay of each event
		took                    time.Duration
		ok, watched             bool
	}{
		"a quick value":      {value: ms, deadline: never, cancel: never, took: ms, ok: true},
		"a slow value":       {value: time.Second, deadline: never, cancel: never, took: time.Second, ok: true, watched: true},
		"a near deadline":    {value: never, deadline: ms, cancel: never, took: ms, watched: true},
		"a far deadline":     {value: never, deadline: time.Second, cancel: never, took: time.Second, watched: true},
		"canceled before":    {value: never, deadline: never, watched: true},
		"canceled meanwhile": {value: never, deadline: never, cancel: ms, took: 100 * ms, watched: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			limited, cancel := context.WithTimeout(t.Context(), c.deadline)
			defer cancel()
			values := make(chan int, 1)
			time.AfterFunc(c.value, func() { values <- 7 })
			time.AfterFunc(c.cancel, cancel)
			synctest.Wait()

			ctx := &countingContext{Context: limited}
			began := time.Now()
			v, ok := Receive(ctx, values, new(SharedTimer))
			if took := time.Since(began); ok != c.ok || ok != (v == 7) || took != c.took || c.watched != (ctx.doneCalls > 0) {
				t.Errorf("%s: %d, %v after %v; asked %d times for the channel", name, v, ok, took, ctx.doneCalls)
			}
		})
	}
}
