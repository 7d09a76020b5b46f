package budget

import (
	"container/list"
	"slices"
	"time"
)

// remeasureTime is how long a hold that does not fit beside the server's own data waits for a new measurement.
const remeasureTime = 4 * time.Second

// A queue has the waiters of one account, oldest first.
type queue struct {
	account account
	waiters list.List
}

// A waiter is a call of Hold.Grow.
type waiter struct {
	hold       *Hold
	bytes      int64
	granted    chan struct{}
	remeasured <-chan time.Time // nil unless the hold does not fit beside the server's own data
	queue      *queue           // nil once it has stopped waiting
	element    *list.Element
}

// growOrEnqueue adds n bytes to the hold, or returns a waiter for them.
func (h *Hold) growOrEnqueue(n int64) (*waiter, error) {
	b := h.budget
	b.mu.Lock()
	defer b.mu.Unlock()

	if h.bytes+n > b.Largest() {
		return nil, ErrTooLarge
	}
	if h.growInOrder(n) {
		return nil, nil
	}

	a := h.accountAfter(n)
	q := b.queues[a]
	if q == nil {
		q = &queue{account: a}
		b.queues[a] = q
		b.roundRobin = append(b.roundRobin, q)
	}

	w := &waiter{hold: h, bytes: n, granted: make(chan struct{}), queue: q}
	if b.neverFits(h.bytes + n) {
		w.remeasured = time.After(remeasureTime)
	}
	w.element = q.waiters.PushBack(w)
	b.kinds[a.kind].waiting++
	return w, nil
}

// cannotFit reports whether a waiter still does not fit beside the server's own data.
func (b *Budget) cannotFit(w *waiter) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.neverFits(w.hold.bytes + w.bytes)
}

// cancelWait ends a wait, and returns the error for Hold.Grow.
func (b *Budget) cancelWait(w *waiter, cause error) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if w.queue == nil { // granted at the same moment
		return nil
	}
	a := w.queue.account
	b.kinds[a.kind].refusedAt = time.Now()
	b.dequeue(w)
	b.serveWaiters() // a smaller one may have waited behind it
	return cause
}

// serveWaiters grants what has become available. The accounts take turns. b.mu is held.
func (b *Budget) serveWaiters() {
	for i := 0; i < len(b.roundRobin); {
		q := b.roundRobin[i]
		w := q.waiters.Front().Value.(*waiter)
		if !w.hold.grow(w.bytes) {
			i++
			continue
		}

		// The served account moves to the end, so i now indexes the next one.
		b.roundRobin = append(slices.Delete(b.roundRobin, i, i+1), q)
		b.dequeue(w)
		close(w.granted)
	}
}

// dequeue removes a waiter, and its queue if that is then empty. b.mu is held.
func (b *Budget) dequeue(w *waiter) {
	q := w.queue
	w.queue = nil
	q.waiters.Remove(w.element)
	b.kinds[q.account.kind].waiting--
	if q.waiters.Len() == 0 {
		delete(b.queues, q.account)
		b.roundRobin = slices.DeleteFunc(b.roundRobin, func(other *queue) bool { return other == q })
	}
}
