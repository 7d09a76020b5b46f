package budget

import "time"

// slowResponse is how long an oversize response keeps those of other clients waiting. Its client may take
// minutes to read it.
const slowResponse = 2 * time.Second

// oversizeHolds describes the holds that exceed their shares.
type oversizeHolds struct {
	held   map[account]int64
	slowAt time.Time   // when the newest response among them becomes slow
	timer  *time.Timer // serves the waiters at slowAt
}

// allowsOversize is the third rule of the package comment. It excludes the kinds that a client may keep forever.
// The Budget's lock is held, and its sums do not include h.
func (h *Hold) allowsOversize(a account, size int64) bool {
	b := h.budget
	excluded := a.kind.isLongLived() || a.kind == Queued
	if excluded {
		return false
	}
	if b.kinds[a.kind].oversize > 0 && !h.passesSlowResponses(a, size) {
		return false
	}
	return size > b.share(a) && size <= b.Largest() && b.hasHeadroom(size)
}

// passesSlowResponses reports whether h may be oversize beside other oversize holds of its kind.
func (h *Hold) passesSlowResponses(a account, size int64) bool {
	b := h.budget
	if a.kind != Responses || b.held[a]+b.oversize.held[a] > 0 || b.used+size > b.capacity() {
		return false
	}
	return h.oversize || !time.Now().Before(b.oversize.slowAt)
}

// oversizeResponseBegan starts the time after which another client's response may pass. b.mu is held.
func (b *Budget) oversizeResponseBegan() {
	o := &b.oversize
	o.slowAt = time.Now().Add(slowResponse)
	if o.timer != nil {
		o.timer.Stop()
	}
	o.timer = time.AfterFunc(slowResponse, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.serveWaiters()
	})
}
