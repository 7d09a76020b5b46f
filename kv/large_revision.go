package kv

import (
	"errors"

	"go.etcd.io/bbolt"
)

// errLargeRevision: the next revision of a watch must be read as a largeRevision.
var errLargeRevision = errors.New("the revision is too large to read at once")

// A largeRevision stands for the events of a watch in one revision, if they may not fit in memory.
// Deleting a range, or revoking a lease, writes any number of records.
type largeRevision struct {
	watch         *watch
	rev           int64
	events, bytes int // see Update.Size
}

// A recordMark says whether a watch needs a record of a large revision. It takes one byte.
type recordMark uint8

const (
	unwanted recordMark = iota
	wantedPut
	wantedDeletion
)

// Each calls fn for the events of an update, until fn returns an error. If Events is empty (see
// Watch.InParts), it reads them from history. That can fail as Next does. It can also fail with
// ErrCompacted or ErrLost: the watch has then ended, and Next reports that.
func (u *Update) Each(fn func(*Event) error) error {
	if u.large != nil {
		return u.large.each(fn)
	}
	for _, e := range u.Events {
		if err := fn(e); err != nil {
			return err
		}
	}
	return nil
}

// catchUpLarge is catchUp for one large revision. It reads the events to measure them, and keeps them
// only if they are few, or if the consumer needs them at once.
func (s *Stream) catchUpLarge(w *watch) (u Update, ok bool, err error) {
	s.h.readers.large.acquire()
	defer s.h.readers.large.release()

	l := &largeRevision{watch: w, rev: w.next}
	u = s.eventsUpdate(w, nil)
	err = l.each(func(e *Event) error {
		l.events++
		l.bytes += e.maxSize(w.prevKV)
		if w.inParts && l.bytes+l.events*eventOverhead > s.h.limits.replay.bytes {
			u.Events = nil
			u.large = l
		} else {
			u.Events = append(u.Events, e)
		}
		return nil
	})
	switch {
	case endsWatch(err):
		return Update{}, false, nil
	case err != nil:
		return Update{}, false, err
	}

	read := historyChunk{first: l.rev, last: l.rev, end: l.rev, events: l.events, bytes: sizeOf(u.Events)}
	if !s.advance(w, read) || l.events == 0 {
		return Update{}, false, nil
	}
	return u, true, nil
}

// each is Update.Each.
func (l *largeRevision) each(fn func(*Event) error) error {
	err := l.readAll(fn)
	if endsWatch(err) {
		l.watch.s.cancelUnreadable(l.watch, err)
	}
	return err
}

// readAll holds neither a view nor a transaction while fn runs, because fn may wait for a client.
func (l *largeRevision) readAll(fn func(*Event) error) error {
	s := l.watch.s
	marks, err := l.marks(s.h.newest.Load())
	for sub := 0; sub < len(marks) && err == nil; {
		var part []*Event
		from := sub
		err = s.read(func(v *View) (err error) {
			part, sub, err = l.readPart(v, marks, from)
			return err
		})

		for i := 0; i < len(part) && err == nil; i++ {
			e := part[i]
			part[i] = nil // it would keep the previous value in memory
			if l.watch.prevKV {
				e, err = s.withPrev(e)
			}
			if err == nil {
				err = fn(e)
			}
		}
	}
	return err
}

// marks finds the records of the watch in the index. The result is indexed by sub revision.
func (l *largeRevision) marks(v *View) (marks []recordMark, err error) {
	if l.rev < v.compactRev {
		return nil, ErrCompacted
	}

	v.visit(l.watch, func(e *entry) bool {
		for rev := range e.since(l.rev) {
			if rev.main > l.rev {
				break
			}
			// Grow marks to include this sub revision.
			marks = append(marks, make([]recordMark, max(int(rev.sub)+1-len(marks), 0))...)
			switch {
			case l.watch.ignores(rev.tomb):
			case rev.tomb:
				marks[rev.sub] = wantedDeletion
			default:
				marks[rev.sub] = wantedPut
			}
		}
		return true
	})
	return marks, nil
}

// readPart reads some of the marked records from a sub revision on, and returns where to continue.
func (l *largeRevision) readPart(v *View, marks []recordMark, sub int) (events []*Event, next int, err error) {
	pending := v.st.pending()
	bytesLeft := l.watch.s.h.limits.replay.bytes

	err = v.st.read(func(tx *bbolt.Tx) error {
		records := v.st.reader(tx)
		for ; sub < len(marks) && bytesLeft > 0; sub++ {
			if marks[sub] == unwanted {
				continue
			}

			rev := revision{main: l.rev, sub: uint32(sub), tomb: marks[sub] == wantedDeletion}
			enc, err := v.recordAt(&records, pending, rev)
			if err != nil {
				return err
			}
			events = append(events, newEvent(rev, enc))
			bytesLeft -= len(enc) + eventOverhead
		}
		return nil
	})
	return events, sub, err
}

// recordAt returns a record that the index of v, or of an earlier view, lists.
func (v *View) recordAt(records *RecordReader, pending []*Changes, rev revision) ([]byte, error) {
	if lost := v.findLost(rev); lost != nil {
		return nil, lost.damage()
	}
	if enc, ok := findPending(pending, rev); ok {
		return enc, nil
	}
	enc, err := v.st.fetch(records, rev, true)
	if enc == nil && err == nil {
		err = v.missing(rev, rev.main-1) // a compaction at rev removes the records that rev itself has replaced
	}
	return enc, err
}
