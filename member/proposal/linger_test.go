package proposal

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

// After many writes, the next batch waits for their clients to come back, for a bounded time. After few it
// does not wait.
func TestProposer_waitsForClientsOfALargeBatch(t *testing.T) {
	for name, c := range map[string]struct {
		last, next  int
		took, waits time.Duration
	}{
		"few":               {wait.LargeRound - 1, 1, time.Millisecond, 0},
		"many":              {20, 29, time.Millisecond, 3 * time.Millisecond},
		"half as many more": {20, 30, time.Millisecond, 0},
		"slow":              {20, 1, 30 * time.Millisecond, batchPause - 30*time.Millisecond},
		"very slow":         {20, 1, time.Second, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newTestProposer(t)
			add := func(n int) {
				for range n {
					if err := p.enqueue(t.Context(), weight{}, text("x", 1), newWaiter()); err != nil {
						t.Fatal(err)
					}
				}
			}
			add(c.last)
			last, _ := p.nextBatch()
			time.Sleep(c.took)
			p.forget(last)
			add(c.next)
			b, waits := p.nextBatch()
			if waits != c.waits {
				t.Errorf("%s: the next batch waits %v, want %v", name, waits, c.waits)
			}
			if time.Sleep(waits); b == nil {
				b, _ = p.nextBatch()
			}
			if b == nil || len(b.waiters) != c.next {
				t.Errorf("%s: the next batch is not sent after that", name)
			}
		})
	}
}
