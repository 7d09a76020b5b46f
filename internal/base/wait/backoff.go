package wait

import (
	"math/rand/v2"
	"time"
)

// Backoff computes exponential retry delays: the first is Min, and each further one is twice the
// previous, up to Max. It is not safe for concurrent use.
type Backoff struct {
	Min, Max time.Duration
	attempts int
}

// Next returns the delay before the next attempt.
func (b *Backoff) Next() time.Duration {
	b.attempts++
	return b.Delay(b.attempts - 1)
}

// Reset makes Next start again at Min.
func (b *Backoff) Reset() { b.attempts = 0 }

// Delay returns Min doubled n times, at most Max. It is for callers that count failures themselves.
func (b *Backoff) Delay(n int) time.Duration {
	if n = max(n, 0); b.Min > b.Max>>n {
		return b.Max
	}
	return b.Min << n
}

// Jitter returns a random duration between d/2 and d, so that processes that fail together do not
// retry together.
func Jitter(d time.Duration) time.Duration { return d/2 + rand.N(d/2+1) }
