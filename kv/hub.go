package kv

import (
	"sync"
	"sync/atomic"
)

// Limits on the number and size of events that wait for consumers or were handed to
// them. An event that many watches share counts once for each. A message that is
// being sent has its own copy of the records and the values of prev_kv; the consumer
// counts these copies. Hub.Scale lowers the limits of the whole hub.
const (
	// streamBytes and streamEvents bound one stream. If the next event of a watch
	// exceeds them, the watch falls behind.
	streamBytes  = 256 << 10
	streamEvents = 1000
	// prevBytes bounds the previous values in one update, apart from its last revision.
	prevBytes = 1 << 20
	// hubBytes bounds all streams together. Beyond it, each stream may still use an equal
	// share of hubBytes, so that consumers that do not read do not affect the others. Each
	// may also have one revision, so that it makes progress.
	hubBytes = 64 << 20
	// inboxBytes bounds the changes that wait for Route. Beyond it the hub drops them, and
	// watches read them from history.
	inboxBytes = 64 << 20
)

// A Hub delivers the events of each batch to the watches. It starts no goroutine and
// waits for no consumer: Publish appends to a list, one goroutine of the caller runs
// Route after each Wake, and each consumer calls Next on its Stream. A Hub outlives the
// Stores that its views come from.
type Hub struct {
	newest     atomic.Pointer[View]
	watchCount atomic.Int64 // number of watches
	routed     atomic.Int64 // revision up to which Route has delivered events; written with mu held
	bytes      atomic.Int64 // size of the events that are pending, or that consumers hold, on all streams
	wake       chan struct{}
	limits     hubLimits
	readers    readers
	pace       func()  // see Pace; may be nil
	archive    archive // history of all keys
	keyArchive archive // history of single keys with many watches; separate, so that it cannot evict from archive

	inbox struct {
		sync.Mutex
		list  []publication
		bytes int
		lost  int64 // newest revision whose publication was dropped from list; 0: none
	}

	mu         sync.Mutex // locked before the mu of a Stream
	keyWatches map[string]*watch
	ranges     intervals
	streams    map[*Stream]struct{}
	waiting    []*Stream // streams to wake when routed grows
	touched    []*watch  // watches that got events of the publication being routed
	closed     bool
	sent       int64 // events that consumers took from streams that are closed
}

type hubLimits struct {
	streamBytes, streamEvents, inbox int
	hub                              int64
	replay                           replayLimits
}

type publication struct {
	rev  int64 // revision of the store after the batch
	recs []change
}

// NewHub returns a hub for the events after view v.
func NewHub(v *View) *Hub {
	h := &Hub{
		wake: make(chan struct{}, 1), keyWatches: make(map[string]*watch), streams: make(map[*Stream]struct{}),
	}
	h.setLimits(hubLimits{streamBytes, streamEvents, inboxBytes, hubBytes, defaultReplay})
	h.Scale(func(ample int64) int64 { return ample })
	h.newest.Store(v)
	h.routed.Store(v.rev)
	return h
}

// setLimits sets the limits. It is called before the hub is used.
func (h *Hub) setLimits(l hubLimits) {
	h.limits = l
	h.archive.limits = l.replay
	h.keyArchive.limits = l.replay
}

// Publish hands the hub a frozen batch and the view after it. The caller publishes batches in order.
// Publish never waits for Route or a consumer.
func (h *Hub) Publish(v *View, c *Changes) {
	h.newest.Store(v)
	// The first watch counts itself in watching before it reads newest, so it misses no
	// revision.
	if h.watchCount.Load() == 0 || len(c.recs) == 0 {
		return
	}

	h.inbox.Lock()
	h.inbox.list = append(h.inbox.list, publication{v.rev, c.recs})
	if h.inbox.bytes += c.Bytes(); h.inbox.bytes > h.limits.inbox {
		h.inbox.list = nil
		h.inbox.bytes = 0
		h.inbox.lost = v.rev
	}
	h.inbox.Unlock()
	signal(h.wake)
}

// Reset tells the hub that a newer state replaced the store's state. The watches read
// the events that they miss from history.
func (h *Hub) Reset(v *View) {
	h.newest.Store(v)
	h.archive.reset()
	h.keyArchive.reset()

	h.inbox.Lock()
	h.inbox.list = nil
	h.inbox.bytes = 0
	h.inbox.lost = v.rev
	h.inbox.Unlock()
	signal(h.wake)
}

// Wake returns a channel that receives a signal when Route has work.
func (h *Hub) Wake() <-chan struct{} { return h.wake }

// signal wakes the receiver of a channel with a buffer of one.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Route delivers published events to the streams. One goroutine at a time calls it.
func (h *Hub) Route() {
	h.inbox.Lock()
	list := h.inbox.list
	lost := h.inbox.lost
	h.inbox.list = nil
	h.inbox.bytes = 0
	h.inbox.lost = 0
	h.inbox.Unlock()

	h.mu.Lock()
	defer h.mu.Unlock()
	if lost > h.routed.Load() {
		h.markAllBehind()
		h.routed.Store(lost)
	}

	for _, p := range list {
		if p.rev > h.routed.Load() {
			h.route(p)
		}
	}

	for _, s := range h.waiting {
		s.inWaiting = false
		signal(s.wake)
	}
	clear(h.waiting)
	h.waiting = h.waiting[:0]
}

// markAllBehind makes every live watch read history from its next revision on.
func (h *Hub) markAllBehind() {
	undelivered := h.routed.Load() + 1
	for s := range h.streams {
		s.mu.Lock()
		for _, w := range s.watches {
			if w.state == WatchLive {
				h.fallBehind(w, max(w.next, undelivered))
			}
		}
		s.mu.Unlock()
	}
}

func (h *Hub) route(p publication) {
	for i := range p.recs {
		r := &p.recs[i]
		key := encodedKey(r.enc)
		var ev *Event
		offer := func(w *watch) {
			for ; w != nil; w = w.after {
				if w.state != WatchLive || r.main < w.next || w.ignores(r.tomb) {
					continue
				}
				if ev == nil {
					ev = newEvent(r.revision, r.enc)
				}
				h.enqueue(w, ev)
			}
		}

		offer(h.keyWatches[string(key)])
		if h.ranges.root != nil {
			h.ranges.root.stab(key, func(n *interval) { offer(n.first) })
		}
	}

	// Consumers take no event beyond routed, so they get whole revisions.
	h.routed.Store(p.rev)
	for _, w := range h.touched {
		w.touched = false
		w.s.mu.Lock()
		if len(w.pending) > 0 && !w.queued {
			w.queued = true
			w.s.ready = append(w.s.ready, w)
		}
		lingering := w.s.lingering
		w.s.mu.Unlock()
		if !lingering {
			signal(w.s.wake)
		}
	}
	clear(h.touched)
	h.touched = h.touched[:0]
}

// enqueue adds an event to the pending events of a live watch, or makes the watch fall behind.
func (h *Hub) enqueue(w *watch, ev *Event) {
	s := w.s
	size := len(ev.enc)
	s.mu.Lock()
	defer s.mu.Unlock()

	l := &h.limits
	streamFull := s.pendingEvents > 0 && (s.pendingEvents >= l.streamEvents || s.pendingBytes+size > l.streamBytes)
	hubFull := h.bytes.Load()+int64(size) > l.hub
	usage := int64(s.pendingBytes + s.inFlightBytes + size)
	if streamFull || (hubFull && usage > h.fairShare()) {
		h.fallBehind(w, ev.rev.main)
		return
	}

	w.pending = append(w.pending, ev)
	s.pendingEvents++
	s.pendingBytes += size
	h.bytes.Add(int64(size))
	if !w.touched {
		w.touched = true
		h.touched = append(h.touched, w)
	}
}

// fairShare returns how many bytes each stream may use when all streams together exceed the
// limit. Called with mu held.
func (h *Hub) fairShare() int64 { return h.limits.hub / int64(max(len(h.streams), 1)) }

// fallBehind drops the pending events of a watch. The watch then reads history from the
// first of them on, or from undelivered if there was none. Called with both mu held.
func (h *Hub) fallBehind(w *watch, undelivered int64) {
	if len(w.pending) > 0 {
		undelivered = w.pending[0].rev.main
		w.s.discard(w.pending)
		w.pending = nil
	}
	w.next = undelivered
	w.setState(WatchBehind)
	signal(w.s.wake)
}

// minSharedWatches is how many watches of one key make it worthwhile to read its history once for
// all of them. With fewer, waiting for the archive costs more than the shared read saves.
const minSharedWatches = 8

// isShared reports whether at least minSharedWatches watches have the range of w.
func (h *Hub) isShared(w *watch) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := 1
	for other := w.after; other != nil && n < minSharedWatches; other = other.after {
		n++
	}
	for other := w.ahead; other != nil && n < minSharedWatches; other = other.ahead {
		n++
	}
	return n >= minSharedWatches
}

// add registers a watch. Called with mu held.
func (h *Hub) add(w *watch) {
	if h.watchCount.Add(1) == 1 {
		// Nobody needs events that were published while there was no watch.
		h.routed.Store(max(h.routed.Load(), h.newest.Load().rev))
	}

	if w.single {
		w.link(h.keyWatches[w.key])
		h.keyWatches[w.key] = w
		return
	}
	n := h.ranges.add(w.key, w.end)
	w.link(n.first)
	n.first = w
}

// remove unregisters a watch. Called with both mu held.
func (h *Hub) remove(w *watch) {
	h.watchCount.Add(-1)
	w.s.discard(w.pending)
	w.pending = nil
	w.setState(WatchEnded)

	if w.single {
		if first := w.unlink(h.keyWatches[w.key]); first != nil {
			h.keyWatches[w.key] = first
		} else {
			delete(h.keyWatches, w.key)
		}
		return
	}
	n := h.ranges.find(w.key, w.end)
	if n.first = w.unlink(n.first); n.first == nil {
		h.ranges.remove(w.key, w.end)
	}
}

// Close ends all streams: Next returns ErrClosed.
func (h *Hub) Close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.closed = true
	for s := range h.streams {
		s.mu.Lock()
		s.closed = true
		s.mu.Unlock()
		signal(s.wake)
	}
}
