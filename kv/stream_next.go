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
	s.mu.Lock()
	s.releaseHanded()
	s.mu.Unlock()
	for {
		s.mu.Lock()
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
		asked := s.progressAsked()
		s.mu.Unlock()
		if asked {
			if u, ok = s.progress(); ok {
				return u, true, nil
			}
		}
		u, ok, err = s.poll()
		if ok || err != nil {
			return u, ok, err
		}
		if s.idle() {
			if asked { // a watch that found no events in history may have delayed the report
				u, ok = s.progress()
			}
			return u, ok, nil
		}
	}
}

// progressAsked reports whether a progress report is due. Called with mu held.
func (s *Stream) progressAsked() bool { return s.progressRequests > 0 || len(s.notifyDue) > 0 }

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
	if len(s.behind) > 0 && (s.behindNext || len(s.ready) == 0) {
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
		last = min(last, s.goal())
	}
	n := sort.Search(len(w.pending), func(i int) bool { return w.pending[i].rev.main > last })
	events := w.pending[:n:n]
	if w.pending = w.pending[n:]; len(w.pending) == 0 {
		w.pending = nil
	}
	if n > 0 {
		w.updated = true
		s.handOver(w, events)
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
	if w.prevKV {
		own := false // events are shared with other watches
		size := 0
		for i, e := range events {
			if size > prevBytes && e.rev.main != events[i-1].rev.main {
				s.rewind(w, events[i:])
				events = events[:i]
				break
			}
			var known *Event
			if err := s.read(func(v *View) (err error) {
				known, err = e.withPrev(v)
				return err
			}); errors.Is(err, ErrLost) {
				first := slices.IndexFunc(events, func(o *Event) bool { return o.rev.main == e.rev.main })
				s.rewind(w, events[first:])
				events = events[:first]
				if first == 0 {
					u, ok = s.cancelLost(w, err)
					return u, ok, nil
				}
				break
			} else if err != nil {
				return u, false, err
			}
			size += len(known.WithPrev().GetPrevKv().GetValue())
			if known == e {
				continue
			}
			if !own {
				events, own = slices.Clone(events), true
			}
			events[i] = known
		}
	}
	return Update{
		Kind: Events, ID: w.id, Rev: s.h.newest.Load().rev, Events: events,
		PrevKV: w.prevKV, Fragment: w.fragment, watch: w,
	}, true, nil
}

// cancelLost ends a watch whose next event has a lost previous value. Without that value, the event
// would claim that the key did not exist.
func (s *Stream) cancelLost(w *watch, err error) (u Update, ok bool) {
	s.h.mu.Lock()
	defer s.h.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if w.state == WatchEnded {
		return u, false
	}
	return Update{Kind: Canceled, ID: w.id, Err: err, Ended: s.drop(w)}, true
}

// rewind withdraws the last events of an update, so that the watch reads them from history. rest must
// begin with the first event of a revision.
func (s *Stream) rewind(w *watch, rest []*Event) {
	s.h.mu.Lock()
	defer s.h.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sent -= int64(len(rest))
	s.discard(w.pending)
	w.pending, w.next = nil, rest[0].rev.main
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
	events, end, compacted, err := s.history(w)
	if err != nil && !errors.Is(err, ErrCompacted) && !errors.Is(err, ErrLost) {
		return u, false, err
	}
	s.h.mu.Lock()
	s.mu.Lock()
	ended := w.state == WatchEnded
	var last *WatchReport
	switch {
	case ended:
	case err != nil:
		last = s.drop(w)
	default:
		w.next = end + 1
		if w.next > s.h.routed.Load() {
			w.enter(WatchLive)
		} else { // the other watches that are behind come first
			s.behind = append(s.behind, w)
		}
		if len(events) > 0 {
			w.updated = true
			s.progressRev = max(s.progressRev, events[len(events)-1].rev.main)
			s.handed.of, s.handed.first = w, events[0].rev.main
		}
		s.handedBytes = sizeOf(events) // Next has released the previous value
		s.sent += int64(len(events))
		s.h.bytes.Add(int64(s.handedBytes))
	}
	s.mu.Unlock()
	s.h.mu.Unlock()
	switch {
	case ended:
		return u, false, nil
	case errors.Is(err, ErrLost): // resuming would not help
		return Update{Kind: Canceled, ID: w.id, Err: err, Ended: last}, true, nil
	case err != nil:
		return Update{Kind: Canceled, ID: w.id, Compacted: compacted, Ended: last}, true, nil
	case len(events) == 0:
		return u, false, nil
	}
	return s.update(w, events)
}

// history reads the next piece of history for a watch. With ErrCompacted it also returns the
// compaction that removed that piece.
func (s *Stream) history(w *watch) (events []*Event, end, compacted int64, err error) {
	limits := s.h.limits.replay
	reserved := int64(limits.bytes)
	if s.h.bytes.Add(reserved) > s.h.limits.hub {
		limits.bytes = s.limitBytes(limits.bytes)
	}
	defer s.h.bytes.Add(-reserved)
	err = s.read(func(v *View) (err error) {
		events, end, err = s.h.replay(v, w, limits)
		if errors.Is(err, ErrCompacted) {
			compacted = v.st.View().compactRev
		}
		return err
	})
	return events, end, compacted, err
}

// limitBytes returns how many of n bytes the stream may use while all streams together
// exceed the limit.
func (s *Stream) limitBytes(n int) int {
	s.h.mu.Lock()
	defer s.h.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	return min(n, max(int(s.h.share())-s.pendingBytes, 1))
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
		if w.state == WatchLive && len(w.pending) == 0 && !s.early(w) {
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
	if len(s.watches) == 0 || s.anyEarly() {
		s.progressRequests = 0
		signal(s.drained)
		return u, false
	}
	rev, goal := s.handedOver(), s.goal()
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
	return Update{Kind: Progress, ID: AllWatches, Rev: rev}, true
}

// goal is the revision up to which the consumer must have all events before it gets a progress
// report. The report must not be older than an event of another watch. Called with mu held.
func (s *Stream) goal() int64 { return max(s.requestedAt, s.progressRev) }

// early reports whether a watch starts at a future revision. Called with mu held.
func (s *Stream) early(w *watch) bool { return w.next > s.h.newest.Load().rev+1 }

func (s *Stream) anyEarly() bool {
	if s.latest <= s.h.newest.Load().rev {
		return false
	}
	for _, w := range s.watches {
		if s.early(w) {
			return true
		}
	}
	return false
}

// handedOver returns the revision up to which the consumer has all events. Called with both
// mu held.
func (s *Stream) handedOver() int64 {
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
