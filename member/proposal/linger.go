package proposal

import (
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

const (
	// maxLinger is how long after the last batch was sent the next one waits at most.
	maxLinger = 40 * time.Millisecond
	// Members count as distant if no round trip for distantAfter was below distantRTT, because load also
	// delays pings. A batch then waits for at most 1/distantBatches of the time that the last one took.
	distantRTT     = 5 * time.Millisecond
	distantAfter   = time.Minute
	distantBatches = 16
)

// A linger decides how long the next batch waits for more requests. A small batch costs the members about as
// much as a large one. So it waits
//   - while another one is in flight, until it has half of all requests;
//   - after one with many requests, for as long as wait.RoundLimit says.
//
// A member with few writes sends each at once.
type linger struct {
	active       bool      // the next batch waits
	lastSent     time.Time // when the newest batch left the queue
	sizes        wait.Rounds
	targetSize   int       // requests that the next batch waits for
	clientsDueAt time.Time // by when the clients of the last responses should be back

	distant                bool
	rttCheckedAt, lowRTTAt time.Time     // when the round trip was last read, and last short
	lastLatency            time.Duration // the latency of the last batch with an outcome
}

// shouldSend reports whether a batch with this number of requests should be sent. pending counts all requests
// without an outcome.
func (h *linger) shouldSend(requests, batchesInFlight, pending int) bool {
	return requests >= h.targetSize && (batchesInFlight == 0 || 2*requests >= pending)
}

// deadline returns when the next batch is sent without enough requests.
func (h *linger) deadline(batchesInFlight int) time.Time {
	pause := maxLinger
	if h.distant {
		pause = min(pause, h.lastLatency/distantBatches)
	}
	if latest := h.lastSent.Add(pause); batchesInFlight > 0 || latest.Before(h.clientsDueAt) {
		return latest
	}
	return h.clientsDueAt
}

// checkDistance reads the round trip time once a second.
func (h *linger) checkDistance(host Host, now time.Time) {
	if now.Sub(h.rttCheckedAt) < time.Second {
		return
	}

	trip := host.RoundTrip()
	if 0 < trip && trip < distantRTT {
		h.lowRTTAt = now
	}
	h.rttCheckedAt = now
	h.distant = trip > 0 && now.Sub(h.lowRTTAt) > distantAfter
}

func (h *linger) recordSent(requests int, now time.Time) {
	h.active = false
	h.lastSent = now
	h.targetSize = h.sizes.Begin(requests)
	if requests < wait.LargeRound {
		h.targetSize = 0
	}
}

func (h *linger) recordDone(requests int, now time.Time) {
	h.clientsDueAt = now.Add(wait.RoundLimit(requests, now.Sub(h.lastSent)))
}
