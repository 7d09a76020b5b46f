package kv

// Limits of the initial index probe, which takes microseconds. A watch skips the archive if its range has
// at most probeMaxKeys keys, and it has at most probeMaxRecords records left to read.
const (
	probeMaxKeys    = 256
	probeMaxRecords = 4
)

// readCost estimates the work of reading events from the file. The unit is a visit to a key in the
// index, or to an event in the archive.
func readCost(events []*Event) int {
	const perRecord, bytesPerUnit = 16, 32
	return perRecord*len(events) + sizeOf(events)/bytesPerUnit
}

// A replayCost chooses between two sources of history for a watch that is behind: the archive, a shared
// cache of the events of all keys, and the index, which locates only the records in the watched range.
//
// The archive is cheaper if the watch needs most events, if they are already cached, or if the range is large
// and the history short. None of that is known in advance. So a watch starts with the archive, and adds up
// the cost of the events that it skips. That sum limits how many keys it may scan in the index, which keeps
// the total cost within a small factor of the better choice.
type replayCost struct {
	wasted      int // cost of the archive events that were skipped; see readCost
	failedLimit int // key limit that the last failed index scan exceeded, or 0
}

// replay reads the next piece of a watch's history from the cheapest source. Only the consumer of
// the watch calls it.
func (h *Hub) replay(v *View, w *watch, l replayLimits) (events []*Event, end int64, err error) {
	// Recent history goes through the archive, because other watches are likely to need it too. For older
	// history of a single key, the index is always faster.
	if recent := v.rev-w.next < int64(l.revisions); w.single && !recent {
		unfiltered := !w.noPut && !w.noDelete
		if unfiltered && h.isShared(w) {
			return h.keyArchive.replay(v, w, scope{key: w.key, single: true}, w.next, l.bytes)
		}
		return v.replayKey(w, w.next, l)
	}

	if p, ok := w.tryIndexPlan(v, l); ok {
		return v.replayPlan(p, w.next, l)
	}

	events, end, err = h.archive.replay(v, w, scope{}, w.next, l.bytes)
	// The watch's own events count twice, because reading them into the archive may serve others.
	w.cost.wasted = max(w.cost.wasted-2*readCost(events), 0)
	return events, end, err
}

// tryIndexPlan looks up the watch's next records in the index. ok is false if the archive is likely to be cheaper.
func (w *watch) tryIndexPlan(v *View, l replayLimits) (p plan, ok bool) {
	c := &w.cost
	switch {
	case c.wasted > 2*c.failedLimit: // doubling bounds the cost of all attempts that fail
		if p, ok = v.plan(w, w.next, l.revisions, c.wasted); ok {
			c.wasted = 0
		} else {
			c.failedLimit = c.wasted
		}
	case c.failedLimit == 0: // no attempt has failed yet: probe for a small range with few changes
		if p, ok = v.plan(w, w.next, probeMaxRecords, probeMaxKeys); !ok {
			c.failedLimit = probeMaxKeys
		}
		ok = ok && p.end == v.rev && len(p.records) <= probeMaxRecords
	}
	return p, ok
}
