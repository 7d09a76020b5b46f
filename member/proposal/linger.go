package proposal

import (
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

// batchPause is how long after the last batch was sent the next one waits at most.
const batchPause = 40 * time.Millisecond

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
}

// enough reports whether a batch with this number of requests should be sent. pending counts all requests
// without an outcome.
func (h *linger) enough(requests, batchesInFlight, pending int) bool {
	return requests >= h.wanted && (batchesInFlight == 0 || 2*requests >= pending)
}

// until returns when the next batch is sent without enough requests.
func (h *linger) until(batchesInFlight int) time.Time {
	if last := h.lastSent.Add(batchPause); batchesInFlight > 0 || last.Before(h.returned) {
		return last
	}
	return h.returned
}

func (h *linger) sent(requests int, now time.Time) {
	h.active, h.lastSent = false, now
	if h.wanted = h.sizes.Begin(requests); requests < wait.LargeRound {
		h.wanted = 0
	}
}

func (h *linger) answered(requests int, now time.Time) {
	h.returned = now.Add(wait.RoundLimit(requests, now.Sub(h.lastSent)))
}
