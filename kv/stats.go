package kv

// Stats are counts of watches and their events.
type Stats struct {
	Streams int
	Watches int
	Behind  int   // watches that are behind: they read history, or will
	Pending int   // events that wait for their consumers
	Sent    int64 // events that consumers have taken since the start
}

// Watched reports whether any watch exists. It does not block.
func (h *Hub) Watched() bool { return h.watchCount.Load() > 0 }

// Stats returns the counts. It visits every stream, and holds up routing meanwhile.
func (h *Hub) Stats() Stats {
	h.mu.Lock()
	defer h.mu.Unlock()
	f := Stats{Streams: len(h.streams), Watches: int(h.watchCount.Load()), Sent: h.sent}
	for s := range h.streams {
		s.mu.Lock()
		f.Behind += len(s.behind)
		f.Pending += s.pendingEvents
		f.Sent += s.sent
		s.mu.Unlock()
	}
	return f
}
