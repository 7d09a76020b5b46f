package kv

import (
	"slices"
	"sort"

	"go.etcd.io/bbolt"
)

// replayLimits bound one step of reading history.
type replayLimits struct {
	revisions int // revisions examined
	bytes     int // size of the events found
	large     int // weight beyond which a revision is a largeRevision; 0: none is
}

func (l replayLimits) isLarge(weight int) bool { return l.large > 0 && weight > l.large }

// A step examines only as many records as some milliseconds allow: its read transaction keeps
// pages of the file from being reused.
var defaultReplay = replayLimits{revisions: 1000, bytes: 256 << 10}

// replayAll reads the events of all keys from revision from on. It returns whole revisions,
// and end, the revision up to which it has read: at least from, or the newest of the view. Errors:
// ErrCompacted, ErrCorrupt, ErrLost, ErrClosed, and errors from reading the file. A value that cannot be
// read ends the step before its revision, so it is an error only in revision from. The same holds for
// errLargeRevision.
func (v *View) replayAll(from int64, l replayLimits) (events []*Event, end int64, err error) {
	return v.replay(from, l, (*replayer).records)
}

// replayRange is replayAll for one watch. It does not depend on the values of other keys.
func (v *View) replayRange(w *watch, from int64, l replayLimits) (events []*Event, end int64, err error) {
	return v.replay(from, l, func(r *replayer) error {
		r.filter = w
		return r.records()
	})
}

func (v *View) replay(from int64, l replayLimits, read func(*replayer) error) (events []*Event, end int64, err error) {
	switch {
	case from < v.compactRev:
		return nil, 0, ErrCompacted
	case from > v.rev:
		return nil, from - 1, nil
	}

	r := &replayer{view: v, limits: l, pending: v.st.pending(), last: from - 1}
	err = read(r)
	// A compaction may have removed records from the file during the read.
	if from < v.st.View().compactRev {
		return nil, 0, ErrCompacted
	}
	if err != nil {
		return nil, 0, err
	}

	// Revision r.last cannot be read. Return the revisions before it, or the error if there are none.
	if r.stopErr != nil {
		if r.last == from {
			return nil, 0, r.stopErr
		}
		return slices.DeleteFunc(r.events, func(e *Event) bool { return e.rev.main == r.last }), r.last - 1, nil
	}
	if !r.full {
		r.last = v.rev
	}
	return r.events, r.last, nil
}

// A replayer is one step of reading history.
type replayer struct {
	view    *View
	limits  replayLimits
	pending []*Changes
	filter  *watch // if set, records gives only the events of this watch

	events  []*Event
	size    int
	scanned int   // number of records examined
	last    int64 // last revision that was read, at least in part
	full    bool  // the step ends after revision last
	weight  int   // of the events of revision last
	stopErr error // why revision last cannot be read: *Damage or errLargeRevision
}

// fits reports whether a record still belongs in this step.
func (r *replayer) fits(rev revision) bool {
	limitReached := r.scanned >= r.limits.revisions || r.size >= r.limits.bytes
	if rev.main != r.last && limitReached {
		r.full = true
		return false
	}
	if rev.main != r.last {
		r.last = rev.main
		r.weight = 0
	}
	if r.limits.isLarge(r.weight) {
		r.stopErr = errLargeRevision
		r.full = true
		return false
	}
	r.scanned++
	return true
}

// add takes a record that was read with the given error, and reports whether the step continues.
func (r *replayer) add(rev revision, enc []byte, err error) (more bool, _ error) {
	damage := valueDamageIn(err)
	switch {
	case damage != nil:
		enc = damage.Head
	case err != nil:
		return false, err
	}

	if len(r.view.lost) > 0 {
		if lost := r.view.findLost(rev); lost != nil {
			damage = lost.damage()
		}
	}
	if damage != nil {
		_ = r.view.st.report(damage) // it returns d
	}

	r.size += len(enc)
	if w := r.filter; w != nil && (w.ignores(rev.tomb) || !w.contains(encodedKey(enc))) {
		return true, nil
	}
	if damage != nil {
		r.stopErr = damage
		r.full = true
		return false, nil
	}

	r.events = append(r.events, newEvent(rev, enc))
	r.weight += len(enc) + eventOverhead
	return true, nil
}

// encoding returns the record of e's key at a revision.
func (r *replayer) encoding(records *RecordReader, e *entry, rev revision) ([]byte, error) {
	if rev.tomb || (rev == e.rev() && e.hasValue()) {
		return e.enc(), nil // for a deletion, only its key is used
	}
	if enc, ok := findPending(r.pending, rev); ok {
		return enc, nil
	}
	enc, err := r.view.st.fetch(records, rev, true)
	switch {
	case enc != nil || err != nil:
	case rev.main <= r.view.st.View().compactRev && !r.view.st.View().reachable(e.key(), rev):
		err = ErrCompacted
	default:
		err = r.view.st.absent(rev)
	}
	return enc, withKey(err, e.key())
}

// records reads all records: first those that are in the file for certain, then those in memory.
func (r *replayer) records() error {
	firstUnwritten := r.view.rev + 1
	for _, c := range r.pending {
		if len(c.recs) > 0 {
			firstUnwritten = min(firstUnwritten, c.recs[0].main)
			break
		}
	}

	if r.last+1 < firstUnwritten {
		if err := r.view.st.read(func(tx *bbolt.Tx) error { return r.file(tx, firstUnwritten) }); err != nil || r.full {
			return err
		}
	}

	from := r.last + 1
	for _, c := range r.pending {
		i := sort.Search(len(c.recs), func(i int) bool { return c.recs[i].main >= from })
		for ; i < len(c.recs); i++ {
			rec := &c.recs[i]
			if rec.main > r.view.rev || !r.fits(rec.revision) {
				return nil
			}
			if more, err := r.add(rec.revision, rec.enc, nil); !more {
				return err
			}
		}
	}
	return nil
}

// file reads the records in the file before revision before.
func (r *replayer) file(tx *bbolt.Tx, before int64) error {
	records := r.view.st.reader(tx)
	return new(walker).walk(tx, revision{main: r.last + 1}, r.view.st.check, func(rev revision, _, stored []byte) (bool, error) {
		if rev.main >= before || !r.fits(rev) {
			return false, nil
		}
		enc, err := records.copyOf(rev, stored, true)
		return r.add(rev, enc, err)
	})
}
