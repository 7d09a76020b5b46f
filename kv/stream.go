package kv

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
)

// ErrDuplicateWatch: another watch of the stream has this ID.
var ErrDuplicateWatch = errors.New("duplicate watch ID provided on the WatchStream")

// ErrEmptyRange: the range of a watch can hold no key.
var ErrEmptyRange = errors.New("watcher range is empty")

// A Kind says what an Update reports.
type Kind uint8

// The kinds of updates.
const (
	Created  Kind = iota // the watch was created, or refused
	Canceled             // the watch has ended
	Events               // the watch saw events
	Progress             // the consumer has all events up to a revision
)

// allWatches is the ID in an update that concerns all watches of a stream.
const allWatches = -1

// An Update reaches the consumer of a stream through Next. It concerns one watch, or all.
type Update struct {
	Kind Kind
	ID   int64
	// Rev is the store's revision. With Created, a watch without a start revision sees the
	// events after Rev. With Progress, the consumer has all events up to Rev.
	Rev int64
	// Events are ordered by revision. An update never splits a revision.
	Events []*Event
	// Compacted is the compaction that canceled the watch, 0 if none did.
	Compacted int64
	// Err is why a watch was refused (then ID is allWatches), or why it ended.
	Err error
	// Ended describes a canceled watch at its end.
	Ended *WatchReport
	// PrevKV and Fragment are the options of the watch.
	PrevKV, Fragment bool

	watch *watch         // the watch whose events these are
	large *largeRevision // in place of Events
}

// A Stream is a set of watches with one consumer. The consumer calls Next until it returns
// nothing more, and then waits for Wake. Other goroutines may call Create, Cancel and the
// like. A slow consumer does not affect others: the stream drops events that it does not take
// in time, and reads them from history later.
type Stream struct {
	h       *Hub
	wake    chan struct{}
	drained chan struct{} // receives a signal when the consumer took replies

	mu          sync.Mutex
	closed      bool
	watches     map[int64]*watch
	nextID      int64
	maxStartRev int64 // greatest start revision of a watch
	replies     []Update
	ready       []*watch // live, with pending events
	behind      []*watch
	notifyDue   []*watch // watches whose progress Notify asked for
	sent        int64    // events that the consumer took

	// Number and size of the pending events of all live watches.
	pendingEvents, pendingBytes int
	// inFlightBytes is the size of the events in the last update that Next returned. inFlight is
	// the watch of those events, and their first revision.
	inFlightBytes int
	inFlight      struct {
		of    *watch
		first int64
	}

	behindNext       bool  // the next turn belongs to a watch that is behind
	lingering        bool  // events do not wake the consumer
	progressRequests int   // requests without a reply
	requestedAt      int64 // newest revision at the last progress request
	progressRev      int64 // newest revision that the consumer learned of, from an event, a creation or progress
	inWaiting        bool  // the stream is in the hub's waiting list; guarded by the hub's mu

	onChange func(WatchReport) // see OnChange
}

// The stream is Full while maxReplies replies wait. It keeps room for keptReplies even
// while none waits.
const (
	maxReplies  = 64
	keptReplies = 4
)

// NewStream returns a new stream. The caller must close it.
func (h *Hub) NewStream() *Stream {
	s := &Stream{h: h, wake: make(chan struct{}, 1), drained: make(chan struct{}, 1), watches: make(map[int64]*watch)}
	h.mu.Lock()
	defer h.mu.Unlock()
	s.closed = h.closed
	h.streams[s] = struct{}{}
	return s
}

// Close ends the stream and its watches.
func (s *Stream) Close() {
	s.h.mu.Lock()
	defer s.h.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()

	s.closed = true
	for id, w := range s.watches {
		s.h.remove(w)
		delete(s.watches, id)
	}
	if _, open := s.h.streams[s]; open {
		s.h.sent += s.sent
		delete(s.h.streams, s)
	}

	s.releaseInFlight()
	s.ready = nil
	s.behind = nil
	s.notifyDue = nil
	s.replies = nil
}

// Wake returns a channel that receives a signal when Next has an update.
func (s *Stream) Wake() <-chan struct{} { return s.wake }

// Full reports whether so many control updates are queued that the caller should request nothing
// more. It means that the consumer does not read.
func (s *Stream) Full() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.replies) >= maxReplies || s.progressRequests >= maxReplies
}

// AwaitCapacity blocks while the stream is Full. Its only error is that of ctx.
func (s *Stream) AwaitCapacity(ctx context.Context) error {
	for s.Full() {
		select {
		case <-s.drained:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// Ready returns how many watches have events that Next would return one after the other.
// It returns 0 while Next has anything else to return.
func (s *Stream) Ready() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	otherUpdates := len(s.replies) > 0 || s.progressRequested() || len(s.behind) > 0
	if s.closed || otherUpdates {
		return 0
	}
	return len(s.ready)
}

// Linger suspends or resumes wake-ups for the events of live watches, so that a consumer can let
// them accumulate. Other updates still wake it.
func (s *Stream) Linger(on bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lingering = on
}

// Create adds a watch. The stream must not have another watch with this ID; 0 lets Create
// choose one. Next reports the outcome before any event: Created, with Err if the watch was
// refused. Create also returns that error: ErrDuplicateWatch, ErrEmptyRange, or ErrCompacted
// for a negative start revision. On a closed stream it returns ErrClosed.
func (s *Stream) Create(id int64, spec Watch) (int64, error) {
	s.h.mu.Lock()
	defer s.h.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return 0, ErrClosed
	}

	sp := spanOf(spec.Key, spec.End)
	var err error
	switch {
	case sp.hi != nil && string(sp.hi) <= string(sp.lo):
		err = ErrEmptyRange
	case spec.Start < 0:
		err = ErrCompacted
	case id != 0 && s.watches[id] != nil:
		err = ErrDuplicateWatch
	}
	if err != nil {
		s.refuse(err)
		return 0, err
	}

	if id == 0 {
		for s.watches[s.nextID] != nil {
			s.nextID++
		}
		id = s.nextID
		s.nextID++
	}

	w := newWatch(s, id, spec)
	s.watches[id] = w
	s.h.add(w)
	newest := s.h.newest.Load()
	rev := newest.rev
	s.enqueue(Update{Kind: Created, ID: id, Rev: rev})

	w.next = spec.Start
	if w.next == 0 {
		w.next = rev + 1
	}
	s.maxStartRev = max(s.maxStartRev, spec.Start)
	s.progressRev = max(s.progressRev, rev)

	w.compacted = w.next < newest.compactRev
	if w.next > rev {
		w.setState(WatchLive)
	} else {
		w.setState(WatchBehind)
	}
	return id, nil
}

// Refuse reports to the consumer that the caller has refused to create a watch.
func (s *Stream) Refuse(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refuse(err)
}

func (s *Stream) refuse(err error) {
	s.enqueue(Update{Kind: Created, ID: allWatches, Rev: s.h.newest.Load().rev, Err: err})
}

// enqueue adds a reply. Next returns replies before events. Called with mu held.
func (s *Stream) enqueue(u Update) {
	s.replies = append(s.replies, u)
	signal(s.wake)
}

// Cancel ends a watch, and Next reports that. Cancel ignores an unknown ID.
func (s *Stream) Cancel(id int64) { s.End(id, nil) }

// End is Cancel with a reason, which Next reports. The stream drops the pending events of
// the watch.
func (s *Stream) End(id int64, reason error) {
	s.h.mu.Lock()
	defer s.h.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if w := s.watches[id]; w != nil {
		s.enqueue(Update{Kind: Canceled, ID: id, Rev: s.h.newest.Load().rev, Err: reason, Ended: s.drop(w)})
	}
}

// IDs returns the IDs of all watches.
func (s *Stream) IDs() []int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.AppendSeq(make([]int64, 0, len(s.watches)), maps.Keys(s.watches))
}

// Over reports whether the stream has no watch, and no reply that waits.
func (s *Stream) Over() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.watches) == 0 && len(s.replies) == 0
}

// Has reports whether the stream has a watch with this ID.
func (s *Stream) Has(id int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.watches[id] != nil
}

// Lost reports whether u has events of a watch that has ended since. Another watch may have
// its ID by then.
func (s *Stream) Lost(u Update) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return u.Kind == Events && s.watches[u.ID] != u.watch
}

// Range returns the Key and End that a watch was created with, if it exists.
func (s *Stream) Range(id int64) (key, end []byte, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := s.watches[id]
	if w == nil {
		return nil, nil, false
	}
	from, to := w.bounds()
	if to != "" {
		end = []byte(to)
	}
	return []byte(from), end, true
}

// drop ends a watch and returns its last report. Called with both mu held.
func (s *Stream) drop(w *watch) *WatchReport {
	last := w.report()
	delete(s.watches, w.id)
	s.h.remove(w)
	return &last
}

// AskProgress requests one progress report. Next returns it once the consumer has all events
// up to the newest revision at the time of this call, or a later one. Next returns none if
// the stream has no watch, or one that starts at a future revision.
func (s *Stream) AskProgress() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.progressRequests++
	s.requestedAt = s.h.newest.Load().rev
	signal(s.wake)
}

// Notify requests a progress report for each watch that has the option Notify and got no
// update since the last call.
func (s *Stream) Notify() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.notifyDue = s.notifyDue[:0]
	for _, w := range s.watches {
		if w.notify && !w.updated {
			s.notifyDue = append(s.notifyDue, w)
		}
		w.updated = false
	}
	signal(s.wake)
}

// sizeOf returns the size, in bytes, with which events count against the limits.
func sizeOf(events []*Event) (size int) {
	for _, e := range events {
		size += len(e.enc)
	}
	return size
}

// discard stops counting pending events that were dropped. Called with mu held.
func (s *Stream) discard(events []*Event) {
	size := sizeOf(events)
	s.pendingEvents -= len(events)
	s.pendingBytes -= size
	s.h.bytes.Add(-int64(size))
}

// markInFlight counts pending events of a watch as handed to the consumer. Called with mu held.
func (s *Stream) markInFlight(w *watch, events []*Event) {
	size := sizeOf(events)
	s.inFlight.of = w
	s.inFlight.first = events[0].rev.main
	s.pendingEvents -= len(events)
	s.pendingBytes -= size
	s.inFlightBytes += size
	s.sent += int64(len(events))
}

// releaseInFlight stops counting the events of the last update: the consumer is done with them.
// Called with mu held.
func (s *Stream) releaseInFlight() {
	s.h.bytes.Add(-int64(s.inFlightBytes))
	s.inFlightBytes = 0
	s.inFlight.of = nil
}
