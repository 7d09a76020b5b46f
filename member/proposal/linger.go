package proposal

import (
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

const (
	// batchPause is how long after the last batch was sent the next one waits at most.
	batchPause = 40 * time.Millisecond
	// Members count as distant if no round trip for distantAfter was below distantTrip, because load also
	// delays pings. A batch then waits for at most 1/distantBatches of the time that the last one took.
	distantTrip    = 5 * time.Millisecond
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
	active   bool      // the next batch waits
	lastSent time.Time // when the newest batch left the queue
	sizes    wait.Rounds
	wanted   int       // requests that the next batch waits for
	returned time.Time // by when the clients of the last responses should be back

	distant       bool
	checked, near time.Time     // when the round trip was last read, and last short
	took          time.Duration // the latency of the last batch with an outcome
}

// enough reports whether a batch with this number of requests should be sent. pending counts all requests
// without an outcome.
func (h *linger) enough(requests, batchesInFlight, pending int) bool {
	return requests >= h.wanted && (batchesInFlight == 0 || 2*requests >= pending)
}

// until returns when the next batch is sent without enough requests.
func (h *linger) until(batchesInFlight int) time.Time {
	pause := batchPause
	if h.distant {
		pause = min(pause, h.took/distantBatches)
	}
	if latest := h.lastSent.Add(pause); batchesInFlight > 0 || latest.Before(h.returned) {
		return latest
	}
	return h.returned
}

// checkDistance reads the round trip time once a second, if the host reports one.
func (h *linger) checkDistance(host Host, now time.Time) {
	if pings, ok := host.(interface{ RoundTrip() time.Duration }); ok && now.Sub(h.checked) >= time.Second {
		trip := pings.RoundTrip()
		if 0 < trip && trip < distantTrip {
			h.near = now
		}
		h.checked = now
		h.distant = trip > 0 && now.Sub(h.near) > distantAfter
	}
}

func (h *linger) sent(requests int, now time.Time) {
	h.active = false
	h.lastSent = now
	h.wanted = h.sizes.Begin(requests)
	if requests < wait.LargeRound {
		h.wanted = 0
	}
}

func (h *linger) answered(requests int, now time.Time) {
	h.returned = now.Add(wait.RoundLimit(requests, now.Sub(h.lastSent)))
}
