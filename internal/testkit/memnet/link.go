package memnet

import (
	"sync"
	"time"
)

// A Link describes each direction between two hosts. The zero value delivers any amount at once.
type Link struct {
	// Latency is the one-way delay, which is half of the round-trip time.
	Latency time.Duration
	// BytesPerSecond is shared equally by the connections that have data to send. Zero means no limit.
	BytesPerSecond int
}

// segmentBytes is how much a connection sends over a limited link before the next one has its turn.
const segmentBytes = 16 << 10

// A wire is one direction of a link.
type wire struct {
	mu        sync.Mutex
	link      Link
	busyUntil time.Time
}

func (w *wire) set(link Link) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.link = link
}

func (w *wire) get() Link {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.link
}

// reserve queues up to n bytes. It returns how many it took, and how long it is until they have left the sender.
func (w *wire) reserve(n int) (int, time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.link.BytesPerSecond == 0 {
		return n, 0
	}

	n = min(n, segmentBytes)
	queued := max(time.Until(w.busyUntil), 0)
	sending := time.Duration(n) * time.Second / time.Duration(w.link.BytesPerSecond)
	w.busyUntil = time.Now().Add(queued + sending)
	return n, queued + sending
}
