package kv

import (
	"errors"
	"slices"
	"sort"
	"sync"
)

// Bounds of an archive: the weight of its events in bytes, and number of segments.
const (
	archiveBytes    = 16 << 20
	archiveSegments = 64
)

// A scope says whose history a segment has: the history of one key, or of all.
type scope struct {
	key    string
	single bool
}

// A segment is a piece of history: all events of a scope in the revisions from..end.
type segment struct {
	scope     scope
	from, end int64
	events    []*Event
	bytes     int
	large     bool // the segment is one largeRevision, and has no events
}

// An archive reads history once for many watches: watches of ranges, or of a key that many
// clients watch. Thousands of them may be behind, after their clients restarted or while the
// clients are slower than the writers. So the archive keeps the newest segments in memory, and
// only one watch at a time reads from the file. A thousand watches that resumed over 20,000
// records took half a second with an archive, and ten seconds without.
type archive struct {
	limits   replayLimits // of one read
	capacity int          // in bytes
	readMu   sync.Mutex   // held to read the file; before mu

	mu       sync.Mutex
	segments []*segment // most recently used last
	bytes    int
}

// replay is View.replayKey for any watch whose events are part of a scope. It returns events
// until their size reaches bytes. The last revision may exceed that. It adds its work to the credit of w.
func (a *archive) replay(v *View, w *watch, sc scope, from int64, bytes int) (events []*Event, end int64, err error) {
	if from < v.compactRev {
		return nil, 0, ErrCompacted
	}

	end = from - 1
	// If a segment ends soon, replay reads the next ones too: a few large updates cost less
	// than many small ones.
	scanned, scannedBytes, size := 0, 0, 0
	for end < v.rev && scanned < a.limits.revisions && scannedBytes < a.limits.bytes && size < bytes {
		seg, cost, err := a.segment(v, sc, end+1)
		switch unreadable := valueDamageIn(err) != nil; {
		case unreadable && end >= from: // return the progress so far; the next call meets the damage
			return events, end, nil
		case unreadable && !sc.single: // the watch may not need that value
			return v.replayRange(w, from, replayLimits{revisions: 1, bytes: bytes, large: a.limits.large})
		case err != nil:
			return nil, 0, err
		case seg.large && end >= from:
			return events, end, nil
		case seg.large:
			return nil, 0, errLargeRevision
		}

		unread := seg.events[sort.Search(len(seg.events), func(i int) bool { return seg.events[i].rev.main > end }):]
		if sc.single {
			events = slices.Grow(events, len(unread))
		}

		// Stop at the size limit, but never in the middle of a revision.
		n := 0
		for ; n < len(unread) && (size < bytes || unread[n].rev.main == unread[n-1].rev.main); n++ {
			e := unread[n]
			scannedBytes += len(e.enc)
			if sc.single || (!w.ignores(e.rev.tomb) && w.contains(e.Key())) {
				events = append(events, e)
				size += len(e.enc)
			}
		}

		end = seg.end
		if n < len(unread) {
			end = unread[n-1].rev.main
		}
		scanned += n
		if !sc.single {
			w.cost.wasted += cost + n
		}
	}
	return events, end, nil
}

// segment returns a segment that contains revision rev, if the view has it. The segment may
// begin earlier. cost is its readCost if this call had to read it.
func (a *archive) segment(v *View, sc scope, rev int64) (seg *segment, cost int, err error) {
	if seg := a.find(sc, rev); seg != nil {
		return seg, 0, nil
	}

	a.readMu.Lock()
	defer a.readMu.Unlock()
	if seg := a.find(sc, rev); seg != nil { // another watch has read it meanwhile
		return seg, 0, nil
	}

	seg = &segment{scope: sc, from: rev}
	if sc.single {
		seg.events, seg.end, err = v.replayKey(&watch{key: sc.key, single: true}, rev, a.limits)
	} else {
		seg.events, seg.end, err = v.replayAll(rev, a.limits)
	}
	if errors.Is(err, errLargeRevision) {
		seg.end = rev
		seg.large = true
	} else if err != nil {
		return nil, 0, err
	}

	seg.bytes = weightOf(seg.events)
	a.add(seg)
	return seg, readCost(seg.events), nil
}

func (a *archive) find(sc scope, rev int64) *segment {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i, seg := range a.segments {
		if seg.from <= rev && rev <= seg.end && seg.scope == sc {
			copy(a.segments[i:], a.segments[i+1:])
			a.segments[len(a.segments)-1] = seg
			return seg
		}
	}
	return nil
}

// add keeps a segment. It drops the least recently used ones beyond the bounds.
func (a *archive) add(seg *segment) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.segments = append(a.segments, seg)
	a.bytes += seg.bytes
	for len(a.segments) > archiveSegments || a.bytes > a.capacity {
		a.bytes -= a.segments[0].bytes
		a.segments[0] = nil
		a.segments = a.segments[1:]
	}
}

// reset drops all segments.
func (a *archive) reset() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.segments = nil
	a.bytes = 0
}
