package api

import (
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/kv"
)

// After a pause many watches are served immediately, and then once per round. A few watches do not wait
// for a round.
func TestThrottle_wait(t *testing.T) {
	now := time.Unix(0, 0)
	var c throttle
	for i, step := range []struct {
		after time.Duration
		ready int
		want  time.Duration
	}{
		{time.Hour, 1, 0},
		{0, throttleWatches - 1, 0},
		{0, throttleWatches, 0}, // starts a round with this many updates
		{0, 2 * throttleWatches, 0},
	} {
		now = now.Add(step.after)
		if got := c.delay(step.ready, now); got != step.want {
			t.Errorf("step %d: %v", i, got)
		}
	}

	for i := 2; i < throttleWatches; i++ {
		if got := c.delay(2*throttleWatches, now); got != 0 {
			t.Errorf("update %d of the round waits %v", i, got)
		}
	}

	now = now.Add(minRoundInterval / 4)
	if got := c.delay(throttleWatches, now); got != minRoundInterval*3/4 {
		t.Errorf("the next round waits %v", got)
	}
	if got := c.delay(throttleWatches-1, now); got != 0 {
		t.Errorf("a few watches wait %v, want 0", got)
	}

	now = now.Add(minRoundInterval * 3 / 4)
	if got := c.delay(throttleWatches, now); got != 0 {
		t.Errorf("a round that is due waits %v, want 0", got)
	}
}

// When rounds begin late they get longer, up to a limit. Later they get shorter again.
func TestThrottle_busy(t *testing.T) {
	now := time.Unix(0, 0)
	var c throttle
	// rounds runs n rounds whose timers fire late by the given duration, and returns the delay before the next one.
	rounds := func(n int, late time.Duration) time.Duration {
		for range n {
			for wait := c.delay(throttleWatches, now); wait > 0; wait = c.delay(throttleWatches, now) {
				now = now.Add(wait + late)
			}
			for range throttleWatches - 1 {
				c.delay(throttleWatches, now)
			}
		}
		return c.delay(throttleWatches, now)
	}

	for _, step := range []struct{ late, least, most time.Duration }{
		{0, minRoundInterval, minRoundInterval},
		{timerSlack, minRoundInterval, minRoundInterval},
		{timerSlack + 500*time.Microsecond, 5 * minRoundInterval, 6 * minRoundInterval},
		{time.Hour, maxRoundInterval, maxRoundInterval},
		{0, minRoundInterval, minRoundInterval + minRoundInterval/10},
	} {
		if got := rounds(100, step.late); got < step.least || got > step.most {
			t.Errorf("with rounds that begin %v late the next waits %v", step.late, got)
		}
	}

	c.delay(throttleWatches, now.Add(time.Hour)) // as if the process had been suspended
	if got := c.interval(); got > 2*minRoundInterval+lateFactor*maxLate/lateRounds {
		t.Errorf("after one pause rounds are %v apart", got)
	}
	if got := rounds(5*lateRounds, 0); got > 2*minRoundInterval {
		t.Errorf("long after a pause rounds are %v apart", got)
	}
}

// A throttled stream still gets progress notifications, and collects the events of one round.
func TestWatchFeed_throttled(t *testing.T) {
	keys := newKeyBackend(t)
	synctest.Test(t, func(t *testing.T) {
		progress := make(chan time.Time, 1)
		feed := watchFeed{updates: keys.NewWatchStream(), progress: progress}
		defer feed.updates.Close()
		// expect reads n updates, each of that kind, with that many events, and exactly that long after the call.
		expect := func(n int, kind kv.Kind, events int, after time.Duration) {
			t.Helper()
			start := time.Now()
			for range n {
				if u, ok, err := feed.next(t.Context(), nil, nil); !ok || err != nil || u.Kind != kind || len(u.Events) != events || time.Since(start) != after {
					t.Fatalf("after %v: %+v, %t, %v", time.Since(start), u, ok, err)
				}
			}
		}

		put := func() {
			_, err := keys.Txn(t.Context(), &pb.TxnRequest{Success: ops(opPut("k"))})
			must(t, err)
		}

		for range throttleWatches {
			_, err := feed.updates.Create(0, kv.Watch{Key: []byte("k")})
			must(t, err)
		}
		_, err := feed.updates.Create(0, kv.Watch{Key: []byte("idle"), Notify: true})
		must(t, err)
		expect(throttleWatches+1, kv.Created, 0, 0)

		put()
		expect(throttleWatches, kv.Events, 1, 0)
		put()
		progress <- time.Now()
		expect(1, kv.Progress, 0, 0)
		put()
		expect(throttleWatches, kv.Events, 2, minRoundInterval)

		// A writer that waits for each event is rarely delayed.
		for range 2 {
			put()
			expect(throttleWatches, kv.Events, 1, minRoundInterval)
			for range freeRounds {
				put()
				expect(throttleWatches, kv.Events, 1, 0)
			}
		}
		// Throttling resumes when events accumulate.
		put()
		expect(throttleWatches, kv.Events, 1, minRoundInterval)
		for _, after := range []time.Duration{0, minRoundInterval} {
			put()
			put()
			expect(throttleWatches, kv.Events, 2, after)
		}
	})
}
