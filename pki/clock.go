package pki

import (
	"sync"
	"time"
)

const (
	// settleTime is how long a clock must run without a jump before the ledger may drop records by it.
	settleTime = time.Hour
	// maxClockStep is the largest step that is not a jump. The ledger keeps expired records for longer than that.
	maxClockStep = time.Hour
)

// A clockWatch tells whether the wall clock has run steadily. The time in a ledger command makes every member drop
// the records and revocations that have expired by then, for good. A host that boots with a wrong clock
// renews its certificates at once, before NTP has corrected it.
type clockWatch struct {
	mu    sync.Mutex
	wall  time.Time // the last reading
	read  time.Time // when that was, by the monotonic clock
	since time.Time // the first reading or the last jump, by the monotonic clock
}

// settled records a reading of the wall clock, and reports whether it has run for settleTime without a jump.
func (w *clockWatch) settled(wall time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()

	now := time.Now()
	wall = wall.Round(0) // without its monotonic reading
	if w.since.IsZero() || (wall.Sub(w.wall)-now.Sub(w.read)).Abs() > maxClockStep {
		w.since = now
	}

	w.wall = wall
	w.read = now
	return now.Sub(w.since) >= settleTime
}
