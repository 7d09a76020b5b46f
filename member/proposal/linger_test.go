package proposal

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

// After a large batch, the next one waits a bounded time for the same clients to send more requests.
// After a small batch it does not wait.
func TestProposer_waitsForClientsOfALargeBatch(t *testing.T) {
	for name, c := range map[string]struct {
		last, next  int
		took, waits time.Duration
	}{
		"few":               {wait.LargeRound - 1, 1, time.Millisecond, 0},
		"many":              {20, 29, time.Millisecond, 3 * time.Millisecond},
		"half as many more": {20, 30, time.Millisecond, 0},
		"slow":              {20, 1, 30 * time.Millisecond, maxLinger - 30*time.Millisecond},
		"very slow":         {20, 1, time.Second, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newTestProposer(t)
			add := func(n int) {
				for range n {
					if err := p.enqueue(t.Context(), weight{}, repeatEncoder("x", 1), newWaiter()); err != nil {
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

// rttHost reports a round trip time.
type rttHost struct {
	testHost
	rtt time.Duration
}

func (h *rttHost) RoundTrip() time.Duration { return h.rtt }

// sendOne sends a batch with one request. It returns the batch, and how long it waited.
func sendOne(t *testing.T, p *Proposer, w weight, bytes int) (*batch, time.Duration) {
	t.Helper()
	p.pending.Add(1)
	if err := p.enqueue(t.Context(), w, repeatEncoder("x", bytes), newWaiter()); err != nil {
		t.Fatal(err)
	}
	b, waits := p.nextBatch()
	if b == nil {
		time.Sleep(waits)
		b, _ = p.nextBatch()
	}
	return b, waits
}

// Only between distant members does a batch wait for a small part of a round trip, and overlap with many others.
func TestProposer_pauseFollowsDistance(t *testing.T) {
	const near, far = time.Millisecond, 80 * time.Millisecond
	for name, c := range map[string]struct {
		first, then, after, waits time.Duration
	}{
		"near":          {near, near, time.Hour, maxLinger},
		"unknown":       {0, 0, time.Hour, maxLinger},
		"distant":       {0, far, time.Second, far / distantBatches},
		"delayed pings": {near, far, distantAfter / 2, maxLinger},
		"moved away":    {near, far, 2 * distantAfter, far / distantBatches},
		"moved close":   {far, near, time.Second, maxLinger},
	} {
		synctest.Test(t, func(t *testing.T) {
			host := &rttHost{rtt: c.first}
			p := New(t.Context(), Config{ID: 1, RequestTimeout: time.Minute, FirstBatch: 1}, host)
			b, _ := sendOne(t, p, weight{}, 1)
			time.Sleep(far)
			p.forget(b)

			host.rtt = c.then
			time.Sleep(c.after)
			sendOne(t, p, weight{}, 1)
			b, waits := sendOne(t, p, weight{}, 1)
			if waits != c.waits || p.overlaps(b) != (c.waits < maxLinger) {
				t.Errorf("%s: a batch waits %v, want %v; it overlaps: %v", name, waits, c.waits, p.overlaps(b))
			}
		})
	}
}

// The additional batches between distant members are bounded in number, bytes and keys.
func TestProposer_boundsOverlappingBatches(t *testing.T) {
	for name, c := range map[string]struct{ keys, bytes, want int }{
		"small":     {1, 1, maxOverlapping},
		"large":     {1, batchBytes / 2, 2 * maxInFlight},
		"many keys": {heavyKeys / 2, 1, 0},
	} {
		p := New(t.Context(), Config{ID: 1, RequestTimeout: time.Minute, FirstBatch: 1}, &rttHost{rtt: time.Second})
		got := 0
		for range maxOverlapping + maxInFlight {
			if b, _ := sendOne(t, p, weight{keys: c.keys}, c.bytes); p.overlaps(b) {
				got++
			}
		}
		if got != c.want {
			t.Errorf("%s: %d batches overlap, want %d", name, got, c.want)
		}
	}
}
