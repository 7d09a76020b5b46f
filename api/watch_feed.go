package api

import (
	"context"
	"time"

	"github.com/conclave-kv/conclave/kv"
)

// A watchFeed delivers the updates of one stream at the right pace. It holds all the timing of
// watches, because package kv has no clock.
type watchFeed struct {
	updates  *kv.Stream
	progress <-chan time.Time // ticks when progress notifications are due
	idle     func()           // if set, it is called before next waits
	throttle throttle
}

// next blocks until an update is due, and returns it. It returns false without an update if one of
// the two channels is closed first; they may be nil.
func (f *watchFeed) next(ctx context.Context, changed, halfClosed <-chan struct{}) (u kv.Update, ok bool, err error) {
	for interrupted := false; !interrupted && ctx.Err() == nil; {
		var nextRound <-chan time.Time
		if delay := f.throttle.delay(f.updates.Ready(), time.Now()); delay > 0 {
			f.updates.Linger(true)
			nextRound = time.After(delay)
		} else if u, ok, err = f.updates.Next(); ok || err != nil {
			f.throttle.observe(len(u.Events))
			return u, ok, err
		} else {
			f.throttle.remaining = 0 // no update is pending, so the round is over
		}

		if f.idle != nil {
			f.idle()
		}
		select {
		case <-f.updates.Wake():
		case <-nextRound:
		case <-f.progress:
			f.updates.Notify()
		case <-changed:
			interrupted = true
		case <-halfClosed:
			interrupted = true
		case <-ctx.Done():
		}
		if nextRound != nil {
			f.updates.Linger(false)
		}
	}
	return kv.Update{}, false, ctx.Err()
}

const (
	// throttleWatches is the number of watches with pending events from which a stream is throttled.
	throttleWatches = 16
	// minRoundInterval is the time between the starts of two rounds while the CPUs are idle.
	minRoundInterval = 10 * time.Millisecond
	// A round that starts late lengthens the next ones: by lateFactor times the average delay, up
	// to maxRoundInterval.
	lateFactor       = 100
	maxRoundInterval = 100 * time.Millisecond
	// timerSlack is how late a timer may fire on an idle machine.
	timerSlack = time.Millisecond
	// maxLate bounds the delay that counts for one round: a suspended process is not a sign of load.
	maxLate = 4 * time.Millisecond
	// lateRounds is the number of rounds over which the delay is averaged.
	lateRounds = 8
	// freeRounds is the number of rounds that start immediately after a wait has batched nothing.
	freeRounds = 32
)

// A throttle batches the events of a stream on which many watches see the same keys. One more
// response costs the server, the connection and the client much more than one more event in a
// response. So while keys change quickly, the stream sends in rounds: in each round, a watch gets
// all events since the last one. The first round after a pause starts immediately, and a stream with
// few watches never waits. On busy CPUs rounds start late. They then get longer, so that all events
// arrive sooner. Waiting is useless if the writer waits for each event, so the stream stops waiting
// for a while when a wait has not added an event.
type throttle struct {
	remaining  int           // updates left in this round
	roundStart time.Time     // start of the round
	nextRound  time.Time     // start of the next round, once the stream waits for it
	avgDelay   time.Duration // average delay of the rounds' starts

	waited         bool // for this round, which has not sent an event yet
	freeRoundsLeft int  // rounds left that do not wait
}

// delay returns how long the stream must wait before it sends, given the number of watches with
// events. 0 means that it sends the next update at once.
func (c *throttle) delay(ready int, now time.Time) time.Duration {
	if c.remaining > 0 {
		c.remaining--
		return 0
	}

	scheduled := c.nextRound
	c.nextRound = time.Time{}
	if ready < throttleWatches {
		return 0
	}
	if next := c.roundStart.Add(c.interval()); c.freeRoundsLeft == 0 && now.Before(next) {
		c.nextRound = next
		return next.Sub(now)
	}

	// Update the moving average of how late rounds start.
	if !scheduled.IsZero() {
		late := min(max(0, now.Sub(scheduled)-timerSlack), maxLate)
		c.avgDelay += (late - c.avgDelay) / lateRounds
	}

	// Start a round, with this update as its first.
	c.roundStart = now
	c.remaining = ready - 1
	c.waited = !scheduled.IsZero()
	c.freeRoundsLeft = max(0, c.freeRoundsLeft-1)
	return 0
}

// observe takes the number of events in an update that the stream sends. If waiting for the round batched nothing,
// the next freeRounds rounds start without a wait.
func (c *throttle) observe(events int) {
	if events > 1 {
		c.waited = false
		c.freeRoundsLeft = 0
	} else if events == 1 && c.waited {
		c.waited = false
		c.freeRoundsLeft = freeRounds
	}
}

// interval returns the time between the starts of two rounds.
func (c *throttle) interval() time.Duration {
	return min(minRoundInterval+lateFactor*c.avgDelay, maxRoundInterval)
}
