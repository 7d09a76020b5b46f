package testkit

import (
	"context"
	"sync"
	"testing"
	"time"
)

// StallMeter records the longest time for which this process did not run, so that a test with
// a time limit can tell a stalled machine from a slow product.
type StallMeter struct {
	mu      sync.Mutex
	longest time.Duration
}

const tick = 5 * time.Millisecond

// MeasureStalls starts a StallMeter, whose goroutine exits with the test.
func MeasureStalls(t *testing.T) *StallMeter {
	m := &StallMeter{}
	ctx, cancel := context.WithCancel(context.Background())
	var work sync.WaitGroup
	work.Go(func() {
		ticker := time.NewTicker(tick)
		defer ticker.Stop()
		for last := time.Now(); ; {
			select {
			case <-ticker.C:
			case <-ctx.Done():
				return
			}
			now := time.Now()
			m.mu.Lock()
			m.longest = max(m.longest, now.Sub(last)-tick)
			m.mu.Unlock()
			last = now
		}
	})
	t.Cleanup(func() { cancel(); work.Wait() })
	return m
}

// SkipAfter skips the test as inconclusive if the machine stalled for longer than limit.
func (m *StallMeter) SkipAfter(t *testing.T, limit time.Duration) {
	t.Helper()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.longest > limit {
		t.Skipf("the machine stalled for %v, so the measured times are inconclusive", m.longest)
	}
}
