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
	key string
	one bool
}

// A segment is a piece of history: all events of a scope in the revisions from..end.
type segment struct {
	of        scope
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
	reading  sync.Mutex   // held to read the file; before mu

	mu    sync.Mutex
	kept  []*segment // most recently used last
	bytes int
}

// replay is View.replayKey for any watch whose events are part of a scope. It returns events
// until their size reaches bytes. The last revision may exceed that. It adds its work to the credit of w.
func (a *archive) replay(v *View, w *watch, of scope, from int64, bytes int) (events []*Event, end int64, err error) {
	if from < v.compactRev {
		return nil, 0, ErrCompacted
	}

	end = from - 1
	// If a segment ends soon, replay reads the next ones too: a few large updates cost less
	// than many small ones.
	looked, read, size := 0, 0, 0
	for end < v.rev && looked < a.limits.revisions && read < a.limits.bytes && size < bytes {
		c, cost, err := a.segment(v, of, end+1)
		switch unreadable := valueDamageIn(err) != nil; {
		case unreadable && end >= from:
			return events, end, nil
		case unreadable && !of.one: // the watch may not need that value
			return v.replayRange(w, from, replayLimits{revisions: 1, bytes: bytes, large: a.limits.large})
		case err != nil:
			return nil, 0, err
		case c.large && end >= from:
			return events, end, nil
		case c.large:
			return nil, 0, errLargeRevision
		}

		rest := c.events[sort.Search(len(c.events), func(i int) bool { return c.events[i].rev.main > end }):]
		if of.one {
			events = slices.Grow(events, len(rest))
		}
		n := 0
		for ; n < len(rest) && (size < bytes || rest[n].rev.main == rest[n-1].rev.main); n++ {
			e := rest[n]
			read += len(e.enc)
			if of.one || (!w.ignores(e.rev.tomb) && w.holds(e.Key())) {
				events = append(events, e)
				size += len(e.enc)
			}
		}

		end = c.end
		if n < len(rest) {
			end = rest[n-1].rev.main
		}
		looked += n
		if !of.one {
			w.credit.wasted += cost + n
		}
	}
	return events, end, nil
}

// segment returns a segment that contains revision rev, if the view has it. The segment may
// begin earlier. cost is its readCost if this call had to read it.
func (a *archive) segment(v *View, of scope, rev int64) (c *segment, cost int, err error) {
	if c := a.find(of, rev); c != nil {
		return c, 0, nil
	}

	a.reading.Lock()
	defer a.reading.Unlock()
	if c := a.find(of, rev); c != nil { // another watch has read it meanwhile
		return c, 0, nil
	}

	c = &segment{of: of, from: rev}
	if of.one {
		c.events, c.end, err = v.replayKey(&watch{key: of.key, single: true}, rev, a.limits)
	} else {
		c.events, c.end, err = v.replayAll(rev, a.limits)
	}
	if errors.Is(err, errLargeRevision) {
		c.end = rev
		c.large = true
	} else if err != nil {
		return nil, 0, err
	}

	c.bytes = weightOf(c.events)
	a.add(c)
	return c, readCost(c.events), nil
}

func (a *archive) find(of scope, rev int64) *segment {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i, c := range a.kept {
		if c.from <= rev && rev <= c.end && c.of == of {
			copy(a.kept[i:], a.kept[i+1:])
			a.kept[len(a.kept)-1] = c
			return c
		}
	}
	return nil
}

// add keeps a segment. It drops the least recently used ones beyond the bounds.
func (a *archive) add(c *segment) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.kept = append(a.kept, c)
	a.bytes += c.bytes
	for len(a.kept) > archiveSegments || a.bytes > a.capacity {
		a.bytes -= a.kept[0].bytes
		a.kept[0] = nil
		a.kept = a.kept[1:]
	}
}

// forget drops all segments.
func (a *archive) forget() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.kept = nil
	a.bytes = 0
}
