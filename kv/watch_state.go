package kv

import "iter"

// A WatchState says where the next events of a watch come from. The package doc shows the
// transitions.
type WatchState uint8

// The states of a watch.
const (
	// WatchLive: the hub delivers each event as it is published.
	WatchLive WatchState = iota + 1
	// WatchBehind: the consumer reads events from history.
	WatchBehind
	// WatchEnded: no more events come, and the ID is free.
	WatchEnded
)

// String returns the state as one word.
func (s WatchState) String() string {
	switch s {
	case WatchLive:
		return "live"
	case WatchBehind:
		return "behind"
	case WatchEnded:
		return "ended"
	}
	return "new"
}

// setState changes the state of a watch; nothing else does. Called with both mu held.
func (w *watch) setState(next WatchState) {
	last := w.state
	w.state = next
	if next == WatchBehind {
		w.s.behind = append(w.s.behind, w)
	}
	if last != 0 && next != WatchEnded && w.s.onChange != nil {
		w.s.onChange(w.report())
	}
}

// A WatchReport describes a watch at one moment.
type WatchReport struct {
	ID int64
	// Key and End are the range, as in Watch.
	Key, End string
	State    WatchState
	// Revision is the revision up to which the consumer has processed all events.
	Revision int64
	// Lag is the number of revisions between Revision and the store's newest.
	Lag int64
	// Bytes is the size of the pending events in memory.
	Bytes int
	// Owner and Made are the fields of Watch.
	Owner any
	Made  int64
	// Compacted: the watch asked for revisions that compaction had already removed when the
	// watch was created, and it has not been resumed.
	Compacted bool
}

// Watches returns a report on each watch of the stream, created when the iteration reaches it.
func (s *Stream) Watches() iter.Seq[WatchReport] {
	return func(yield func(WatchReport) bool) {
		for _, id := range s.IDs() {
			if r, exists := s.reportOf(id); exists && !yield(r) {
				return
			}
		}
	}
}

func (s *Stream) reportOf(id int64) (r WatchReport, exists bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := s.watches[id]
	if w == nil {
		return r, false
	}
	return w.report(), true
}

// OnChange sets a function that the stream calls when a watch falls behind, and when it is
// live again. Set it before the first watch is created. Routing waits for changed, which must
// return soon and must not call the stream.
func (s *Stream) OnChange(changed func(WatchReport)) { s.onChange = changed }

// report describes the watch. Called with the stream's mu held.
func (w *watch) report() WatchReport {
	newest := w.s.h.newest.Load().rev
	r := WatchReport{ID: w.id, State: w.state, Owner: w.owner, Made: w.createdAt, Compacted: w.compacted, Bytes: sizeOf(w.pending)}
	r.Key, r.End = w.bounds()
	switch {
	case w.s.inFlight.of == w:
		r.Revision = w.s.inFlight.first - 1
		r.Bytes += w.s.inFlightBytes
	case len(w.pending) > 0:
		r.Revision = w.pending[0].rev.main - 1
	case w.state == WatchLive:
		r.Revision = max(w.s.h.routed.Load(), w.next-1)
	default:
		r.Revision = w.next - 1
	}
	r.Lag = max(newest-r.Revision, 0)
	return r
}

// bounds returns the Key and End that the watch was created with.
func (w *watch) bounds() (key, end string) {
	switch {
	case w.single:
		return w.key, ""
	case w.end == "":
		return w.key, "\x00"
	}
	return w.key, w.end
}
