package kv

// A watch is quiet if its range has at most quietKeys keys, which have at most quietRecords records
// for it. Finding that out takes microseconds.
const (
	quietKeys    = 256
	quietRecords = 4
)

// readCost estimates the work of reading events from the file. The unit is a visit to a key in the
// index, or to an event in the archive.
func readCost(events []*Event) int {
	const perRecord, bytesPerUnit = 16, 32
	return perRecord*len(events) + sizeOf(events)/bytesPerUnit
}

// A replayCredit decides when a watch that is behind uses the index. The archive is cheaper if the
// watch needs much of the history, if others have read it already, or if the range is large and the
// history short. None of that is known in advance. So a watch begins with the archive, and may spend
// in the index what it has wasted there. The total is within a small factor of the better choice.
type replayCredit struct {
	wasted int // in the unit of readCost
	tried  int // the range had more keys than this at the last attempt
}

// replay reads the next piece of a watch's history from the cheapest source. Only the consumer of
// the watch calls it.
func (h *Hub) replay(v *View, w *watch, l replayLimits) (events []*Event, end int64, err error) {
	// Other watches want recent history too, whatever key they watch. For older history of one key,
	// the index is always faster.
	if recent := v.rev-w.next < int64(l.revisions); w.single && !recent {
		unfiltered := !w.noPut && !w.noDelete
		if unfiltered && h.shared(w) {
			return h.keys.replay(v, w, scope{key: w.key, one: true}, w.next, l.bytes)
		}
		return v.replayKey(w, w.next, l)
	}

	if p, ok := w.affordablePlan(v, l); ok {
		return v.replayPlan(p, w.next, l)
	}

	events, end, err = h.archive.replay(v, w, scope{}, w.next, l.bytes)
	// The watch's own events count twice, because reading them into the archive may serve others.
	w.credit.wasted = max(w.credit.wasted-2*readCost(events), 0)
	return events, end, err
}

// affordablePlan returns a plan if the watch is quiet, or if its credit pays for one.
func (w *watch) affordablePlan(v *View, l replayLimits) (p plan, ok bool) {
	c := &w.credit
	switch {
	case c.wasted > 2*c.tried: // doubling bounds the cost of all attempts that fail
		if p, ok = v.plan(w, w.next, l.revisions, c.wasted); ok {
			c.wasted = 0
		} else {
			c.tried = c.wasted
		}
	case c.tried == 0: // no attempt has failed yet: check whether the watch is quiet
		if p, ok = v.plan(w, w.next, quietRecords, quietKeys); !ok {
			c.tried = quietKeys
		}
		ok = ok && p.end == v.rev && len(p.records) <= quietRecords
	}
	return p, ok
}
