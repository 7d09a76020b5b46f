package prom

import (
	"math"
	"sync/atomic"
	"time"
)

// readTimeout is how long a scrape waits for a value that needs the disk.
const readTimeout = 100 * time.Millisecond

// OrLast returns a function that returns the result of read, or its last one while read hangs. At most one call of
// read runs at a time, on a goroutine that exits with it.
func OrLast(read func() float64) func() float64 {
	var last atomic.Uint64
	var reading atomic.Bool
	return func() float64 {
		if reading.CompareAndSwap(false, true) {
			done := make(chan struct{})
			go func() {
				defer close(done)
				last.Store(math.Float64bits(read()))
				reading.Store(false)
			}()

			select {
			case <-done:
			case <-time.After(readTimeout):
			}
		}
		return math.Float64frombits(last.Load())
	}
}
