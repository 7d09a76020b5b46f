package kv

import "slices"

const (
	// eventOverhead is about how many bytes an event or a previous value takes besides its record.
	eventOverhead = 128
	// minArchiveBytes keeps an archive useful in a small process.
	minArchiveBytes = 4 << 20
	// maxReaders and minReaders bound how many consumers do each kind of reading at once.
	maxReaders = 16
	minReaders = 2
)

// weightOf estimates the memory of events, in bytes.
func weightOf(events []*Event) int { return sizeOf(events) + len(events)*eventOverhead }

// readers bounds the memory of the updates that are being built: their size is known only afterwards.
// Each kind of reading has its own semaphore, so that the slower kinds do not delay the faster ones.
type readers struct {
	history  semaphore // acquired before previous
	previous semaphore
	large    semaphore
}

func newReaders(n int) readers {
	return readers{history: make(semaphore, n), previous: make(semaphore, n), large: make(semaphore, n)}
}

type semaphore chan struct{}

func (s semaphore) acquire() { s <- struct{}{} }
func (s semaphore) release() { <-s }

// Scale adapts the hub's queues and caches to the memory of the process. scaled converts a size for a
// process with ample memory. Call it before the hub is used.
func (h *Hub) Scale(scaled func(ample int64) int64) {
	archive := max(int(scaled(archiveBytes)), minArchiveBytes)
	l := h.limits
	l.hub = scaled(hubBytes)
	l.inbox = int(scaled(inboxBytes))
	l.replay.large = archive / 2
	h.setLimits(l)

	h.archive.capacity = archive
	h.keyArchive.capacity = archive
	h.readers = newReaders(max(int(scaled(maxReaders)), minReaders))
}

// Pace makes the hub call wait before it reads history for a watch, for example to let the garbage collector keep up
// with thousands of watches. Call it before the hub is used.
func (h *Hub) Pace(wait func()) { h.pace = wait }

// Size returns the number of events in an update, and an upper bound of their size in a message.
func (u *Update) Size() (events, bytes int) {
	if u.large != nil {
		return u.large.events, u.large.bytes
	}
	for _, e := range u.Events {
		bytes += e.maxSize(u.PrevKV)
	}
	return len(u.Events), bytes
}

// maxSize is Update.Size for one event.
func (e *Event) maxSize(prevKV bool) int {
	const framing = 20 // the type, and three tags with their lengths
	if prevKV && e.WithPrev().PrevKv != nil {
		return framing + len(e.enc) + kvSize(e.WithPrev().PrevKv)
	}
	return framing + len(e.enc)
}

// Return gives back the Events of the last update, for a consumer that must wait for memory. The next
// events of the stream begin with them, and come from history.
func (s *Stream) Return(u *Update) {
	w := u.watch
	first := u.Events[0].rev.main
	n := len(u.Events)
	u.Events = nil // they must be garbage before this waits for a lock
	s.rewind(w, first, n)

	s.mu.Lock()
	defer s.mu.Unlock()
	s.releaseInFlight()

	// Otherwise the updates of other watches could take the memory each time.
	if i := slices.Index(s.behind, w); i >= 0 {
		copy(s.behind[1:], s.behind[:i])
		s.behind[0] = w
		s.behindNext = true
	}
}
