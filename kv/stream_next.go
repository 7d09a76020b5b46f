package kv

import (
	"errors"
	"slices"
	"sort"
)

// Next returns the next update, if there is one. The consumer must have finished with the previous
// update. These errors end the stream: ErrClosed, ErrCorrupt, and errors from reading the
// state file.
func (s *Stream) Next() (u Update, ok bool, err error) {
	for {
		s.mu.Lock()
		s.releaseInFlight()
		switch {
		case s.closed:
			s.mu.Unlock()
			return u, false, ErrClosed
		case len(s.replies) > 0:
			u = s.replies[0]
			// Usually one reply waits at a time. Deleting in place lets the next one reuse its slot.
			if s.replies = slices.Delete(s.replies, 0, 1); len(s.replies) == 0 && cap(s.replies) > keptReplies {
				s.replies = nil
			}
			s.mu.Unlock()
			signal(s.drained)
			return u, true, nil
		}

		progressWanted := s.progressRequested()
		s.mu.Unlock()
		if progressWanted {
			if u, ok = s.progress(); ok {
				return u, true, nil
			}
		}

		u, ok, err = s.poll()
		if ok || err != nil {
			return u, ok, err
		}
		if s.idle() {
			if progressWanted { // a watch that found no events in history may have delayed the report
				u, ok = s.progress()
			}
			return u, ok, nil
		}
	}
}

// progressRequested reports whether a progress report is due. Called with mu held.
func (s *Stream) progressRequested() bool { return s.progressRequests > 0 || len(s.notifyDue) > 0 }

func (s *Stream) idle() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.closed && len(s.replies) == 0 && len(s.ready) == 0 && len(s.behind) == 0
}

// poll returns events without waiting. It alternates between live watches with pending events
// and watches that are behind, for which it reads history. It returns nothing while a reply
// waits, because a client has to learn of a watch before it gets its events.
func (s *Stream) poll() (u Update, ok bool, err error) {
	s.mu.Lock()
	if len(s.replies) > 0 {
		s.mu.Unlock()
		return u, false, nil
	}

	preferBehind := s.behindNext || len(s.ready) == 0
	if len(s.behind) > 0 && preferBehind {
		w := s.behind[0]
		if s.behind = s.behind[1:]; len(s.behind) == 0 {
			s.behind = nil
		}
		s.behindNext = false
		ended := w.state == WatchEnded
		s.mu.Unlock()
		if ended {
			return u, false, nil
		}
		return s.catchUp(w)
	}

	s.behindNext = true
	if len(s.ready) == 0 {
		s.mu.Unlock()
		return u, false, nil
	}

	w := s.ready[0]
	if s.ready = s.ready[1:]; len(s.ready) == 0 {
		s.ready = nil
	}
	events := s.dequeue(w)
	s.mu.Unlock()
	if len(events) == 0 {
		return u, false, nil
	}
	return s.update(w, events)
}

// dequeue returns the pending events of a watch, up to the last completely routed revision.
// While the client waits for a progress report, it returns only the events that must come
// before that report. Called with mu held.
func (s *Stream) dequeue(w *watch) []*Event {
	w.queued = false
	routed := s.h.routed.Load()
	last := routed
	if s.progressRequests > 0 {
		last = min(last, s.progressTarget())
	}

	n := sort.Search(len(w.pending), func(i int) bool { return w.pending[i].rev.main > last })
	events := w.pending[:n:n]
	if w.pending = w.pending[n:]; len(w.pending) == 0 {
		w.pending = nil
	}

	if n > 0 {
		w.updated = true
		s.markInFlight(w, events)
		s.progressRev = max(s.progressRev, events[n-1].rev.main)
	}
	if len(w.pending) > 0 && w.pending[0].rev.main <= routed {
		w.queued = true
		s.ready = append(s.ready, w)
	}
	return events
}

// update returns an update with events. It looks up previous values if the watch wants them.
// If those are long, it returns only the first revisions, and the watch reads the rest from history.
func (s *Stream) update(w *watch, events []*Event) (u Update, ok bool, err error) {
	if !w.prevKV {
		return s.eventsUpdate(w, events), true, nil
	}

	resolved, err := s.withPrevs(events)
	if unresolved := events[len(resolved):]; len(unresolved) > 0 {
		s.rewind(w, unresolved[0].rev.main, len(unresolved))
	}
	switch {
	case errors.Is(err, errLargeRevision):
		w.large = events[len(resolved)].rev.main
	case errors.Is(err, ErrLost):
		if len(resolved) == 0 { // without its previous value, the event would claim that the key did not exist
			s.cancelUnreadable(w, err)
		}
	case err != nil:
		return u, false, err
	}

	if len(resolved) == 0 {
		return u, false, nil
	}
	return s.eventsUpdate(w, resolved), true, nil
}

func (s *Stream) eventsUpdate(w *watch, events []*Event) Update {
	return Update{
		Kind: Events, ID: w.id, Rev: s.h.newest.Load().rev, Events: events,
		PrevKV: w.prevKV, Fragment: w.fragment, watch: w,
	}
}

// withPrevs returns the first revisions of events with their previous values. An error concerns the
// revision after those.
func (s *Stream) withPrevs(events []*Event) ([]*Event, error) {
	if slices.ContainsFunc(events, func(e *Event) bool { return e.prev.Load() == nil }) {
		s.h.readers.previous.acquire()
		defer s.h.readers.previous.release()
	}

	cloned := false // the slice is shared with other watches, so it is cloned before the first change
	size := 0
	first, weight := 0, 0 // of the current revision
	for i, e := range events {
		if e.rev.main != events[first].rev.main {
			if size > prevBytes {
				return events[:i], nil
			}
			first = i
			weight = 0
		}
		if s.h.limits.replay.isLarge(weight) {
			return events[:first], errLargeRevision
		}

		resolved, err := s.withPrev(e)
		if err != nil {
			return events[:first], err
		}
		n := len(resolved.WithPrev().GetPrevKv().GetValue())
		size += n
		weight += n + eventOverhead

		if resolved == e {
			continue
		}
		if !cloned {
			events = slices.Clone(events)
			cloned = true
		}
		events[i] = resolved
	}
	return events, nil
}

func (s *Stream) withPrev(e *Event) (resolved *Event, err error) {
	err = s.read(func(v *View) (err error) {
		resolved, err = e.withPrev(v)
		return err
	})
	return resolved, err
}

// endsWatch reports whether an error from reading history concerns only one watch, and not its stream.
func endsWatch(err error) bool { return errors.Is(err, ErrCompacted) || errors.Is(err, ErrLost) }

// cancelUnreadable ends a watch with an error for which endsWatch is true.
func (s *Stream) cancelUnreadable(w *watch, err error) {
	s.h.mu.Lock()
	defer s.h.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if w.state == WatchEnded {
		return
	}

	u := Update{Kind: Canceled, ID: w.id, Ended: s.drop(w)}
	if errors.Is(err, ErrLost) { // resuming would not help
		u.Err = err
	} else {
		u.Compacted = s.h.newest.Load().st.View().compactRev
	}
	s.enqueue(u)
}

// rewind withdraws the last n events of an update, so that the watch reads them from history. They must
// begin with the first event of revision from.
func (s *Stream) rewind(w *watch, from int64, n int) {
	s.h.mu.Lock()
	defer s.h.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sent -= int64(n)
	s.discard(w.pending)
	w.pending = nil
	w.next = from
	if w.state == WatchLive {
		s.h.fallBehind(w, w.next)
	}
}

// read calls fn with the newest view. It calls fn again if an installed snapshot closed that
// view's file meanwhile.
func (s *Stream) read(fn func(*View) error) error {
	for {
		v := s.h.newest.Load()
		err := fn(v)
		if !errors.Is(err, ErrClosed) || s.h.newest.Load() == v {
			return err
		}
	}
}

// catchUp reads history for a watch that is behind. The watch becomes live once it has read up
// to the revision that Route has reached.
func (s *Stream) catchUp(w *watch) (u Update, ok bool, err error) {
	if w.next != w.large {
		u, ok, err = s.catchUpChunk(w)
		if !errors.Is(err, errLargeRevision) {
			return u, ok, err
		}
	}
	return s.catchUpLarge(w)
}

// catchUpChunk is catchUp for the revisions before the next large one.
func (s *Stream) catchUpChunk(w *watch) (u Update, ok bool, err error) {
	s.h.readers.history.acquire()
	defer s.h.readers.history.release()
	if s.h.pace != nil {
		s.h.pace()
	}

	events, end, err := s.history(w)
	switch {
	case endsWatch(err):
		s.cancelUnreadable(w, err)
		return u, false, nil
	case err != nil:
		return u, false, err
	}

	read := historyChunk{end: end, events: len(events), bytes: sizeOf(events)}
	if len(events) > 0 {
		read.first, read.last = events[0].rev.main, events[len(events)-1].rev.main
	}
	if !s.advance(w, read) || len(events) == 0 {
		return u, false, nil
	}
	return s.update(w, events)
}

// A historyChunk describes what a watch has read from history.
type historyChunk struct {
	first, last   int64 // revisions of the first and last events
	end           int64 // last revision that was read
	events, bytes int
}

// advance moves a watch past a piece that the consumer gets. It returns false if the watch has ended.
func (s *Stream) advance(w *watch, p historyChunk) bool {
	s.h.mu.Lock()
	defer s.h.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if w.state == WatchEnded {
		return false
	}

	w.next = p.end + 1
	w.compacted = false
	if w.next > s.h.routed.Load() {
		w.setState(WatchLive)
	} else { // the other watches that are behind come first
		s.behind = append(s.behind, w)
	}

	if p.events > 0 {
		w.updated = true
		s.progressRev = max(s.progressRev, p.last)
		s.inFlight.of = w
		s.inFlight.first = p.first
	}

	s.inFlightBytes = p.bytes // Next has released the previous value
	s.sent += int64(p.events)
	s.h.bytes.Add(int64(p.bytes))
	return true
}

// history reads the next piece of history for a watch.
func (s *Stream) history(w *watch) (events []*Event, end int64, err error) {
	limits := s.h.limits.replay
	reserved := int64(limits.bytes)
	if s.h.bytes.Add(reserved) > s.h.limits.hub {
		limits.bytes = s.limitBytes(limits.bytes)
	}
	defer s.h.bytes.Add(-reserved)

	err = s.read(func(v *View) (err error) {
		events, end, err = s.h.replayOrResume(v, w, limits)
		return err
	})
	return events, end, err
}

// limitBytes returns how many of n bytes the stream may use while all streams together
// exceed the limit.
func (s *Stream) limitBytes(n int) int {
	s.h.mu.Lock()
	defer s.h.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	return min(n, max(int(s.h.fairShare())-s.pendingBytes, 1))
}

// progress serves one request of Notify or AskProgress, if it can do so at this moment.
func (s *Stream) progress() (u Update, ok bool) {
	h := s.h
	h.mu.Lock()
	defer h.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.replies) > 0 { // replies come first: one may report the end of a watch
		return u, false
	}

	for len(s.notifyDue) > 0 {
		w := s.notifyDue[0]
		s.notifyDue = s.notifyDue[1:]
		if w.state == WatchLive && len(w.pending) == 0 && !s.startsInFuture(w) {
			// Routing may lag behind what the watch has read, or behind its start.
			rev := max(h.routed.Load(), w.next-1)
			s.progressRev = max(s.progressRev, rev)
			return Update{Kind: Progress, ID: w.id, Rev: rev}, true
		}
	}
	s.notifyDue = nil

	if s.progressRequests == 0 {
		return u, false
	}
	if len(s.watches) == 0 || s.anyStartsInFuture() {
		s.progressRequests = 0
		signal(s.drained)
		return u, false
	}

	rev := s.deliveredRev()
	goal := s.progressTarget()
	if rev < goal {
		if h.routed.Load() < goal && !s.inWaiting {
			s.inWaiting = true
			h.waiting = append(h.waiting, s)
		}
		return u, false
	}

	s.progressRequests--
	s.progressRev = rev
	signal(s.drained)
	return Update{Kind: Progress, ID: allWatches, Rev: rev}, true
}

// progressTarget is the revision up to which the consumer must have all events before it gets a progress
// report. The report must not be older than an event of another watch. Called with mu held.
func (s *Stream) progressTarget() int64 { return max(s.requestedAt, s.progressRev) }

// startsInFuture reports whether a watch starts at a future revision. Called with mu held.
func (s *Stream) startsInFuture(w *watch) bool { return w.next > s.h.newest.Load().rev+1 }

func (s *Stream) anyStartsInFuture() bool {
	if s.maxStartRev <= s.h.newest.Load().rev {
		return false
	}
	for _, w := range s.watches {
		if s.startsInFuture(w) {
			return true
		}
	}
	return false
}

// deliveredRev returns the revision up to which the consumer has all events. Called with both
// mu held.
func (s *Stream) deliveredRev() int64 {
	rev := s.h.routed.Load()
	for _, w := range s.ready {
		if len(w.pending) > 0 {
			rev = min(rev, w.pending[0].rev.main-1)
		}
	}
	for _, w := range s.behind {
		if w.state != WatchEnded {
			rev = min(rev, w.next-1)
		}
	}
	return rev
}
