package testkit

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// StallMeter records the longest time for which this process did not run, so that a test with
// a time limit can tell a stalled machine from a slow product.
type StallMeter struct {
	longest atomic.Int64 // in nanoseconds
}

const tick = 5 * time.Millisecond

// MeasureStalls starts a StallMeter, whose goroutine exits with the test.
func MeasureStalls(t *testing.T) *StallMeter {
	m := &StallMeter{}
	var work sync.WaitGroup
	work.Go(func() {
		for last := time.Now(); t.Context().Err() == nil; {
			time.Sleep(tick)
			now := time.Now()
			m.longest.Store(max(m.longest.Load(), int64(now.Sub(last)-tick)))
			last = now
		}
	})
	t.Cleanup(work.Wait)
	return m
}

// SkipAfter skips the test as inconclusive if the machine stalled for longer than limit. CI lists such tests.
func (m *StallMeter) SkipAfter(t testing.TB, limit time.Duration) {
	t.Helper()
	time.Sleep(2 * tick) // lets the meter record a stall that has just ended
	if longest := time.Duration(m.longest.Load()); longest > limit {
		skip(t, CategoryInconclusive, fmt.Sprintf("the machine stalled for %v while the test measured time", longest))
	}
}
