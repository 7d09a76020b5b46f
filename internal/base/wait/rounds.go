package wait

import "time"

const (
	// LargeRound is the size from which Rounds tries to make the next round larger.
	LargeRound = 16
	// After a large round, the next one may wait for growthWait times its duration.
	growthWait   = 3
	maxRoundWait = 20 * time.Millisecond
	// maxPause bounds the number of rounds between two attempts to grow.
	maxPause = 64
)

// Rounds decides how many requests the next round of reads, or batch of writes, waits for.
//
// A round costs about the same for any number of requests, and clients that got their responses are
// likely to send more. So a round waits briefly for as many requests as the last one had, or for half
// as many more after a large one. That fails if all clients are already waiting, so such attempts back off.
//
// The zero value is ready for use. It is not safe for concurrent use.
type Rounds struct {
	growing   bool // the next round tries to grow
	target    int
	pause     int // rounds until the next attempt to grow
	lastPause int
}

// Begin records the size of a round that begins. It returns how many requests the next one waits for.
func (r *Rounds) Begin(requests int) (wanted int) {
	switch {
	case !r.growing:
		r.pause = max(r.pause-1, 0)
	case requests >= r.target: // the attempt to grow has succeeded
		r.lastPause = 0
	default: // it has failed: back off
		r.lastPause = min(max(2*r.lastPause, 1), maxPause)
		r.pause = r.lastPause
	}

	r.target = requests
	if r.growing = requests >= LargeRound && r.pause == 0; r.growing {
		r.target += requests / 2
	}
	return r.target
}

// RoundLimit returns the longest wait for the next round, given the size and duration of the last one.
func RoundLimit(requests int, took time.Duration) time.Duration {
	if requests >= LargeRound {
		took *= growthWait
	}
	return min(took, maxRoundWait)
}
