package kv

// Watch describes a watch to be created.
type Watch struct {
	// Key and End are the range, as in requests: without End it is one key, and a zero
	// byte as End means no end.
	Key, End []byte
	// Start is the first revision whose events the watch sees, 0 for the next one.
	Start int64
	// NoPut and NoDelete filter out events of that type.
	NoPut, NoDelete bool
	// PrevKV adds the previous value to each event.
	PrevKV bool
	// Notify lets Stream.Notify request progress reports for the watch.
	Notify bool
	// Fragment allows the consumer to split an update into several messages.
	Fragment bool
	// InParts says that the consumer uses Update.Each. The update of a very large revision then has
	// no Events, so that they need not be in memory together.
	InParts bool
	// Owner and Made belong to the consumer: the user of the watch, and its time of creation.
	// WatchReport returns them.
	Owner any
	Made  int64
}

// A watch is a Watch on a stream. Live or behind, it gets the events from revision next on.
type watch struct {
	s        *Stream
	id       int64
	key, end string // no end if end is ""
	// The neighbours in the list of watches with the same range; guarded by the hub's mu.
	after, ahead *watch
	owner        any
	createdAt    int64

	next int64 // written with both mu held
	// Guarded by the stream's mu; written with the hub's mu held.
	state WatchState
	// Guarded by the stream's mu.
	queued  bool // the watch is in the stream's ready list
	updated bool // the watch got an update since the last Notify
	pending []*Event

	// Used by the consumer.
	cost  replayCost
	large int64 // a revision whose previous values make it a largeRevision

	touched                   bool // used by Route
	compacted                 bool // see WatchReport
	single                    bool
	noPut, noDelete, prevKV   bool
	notify, fragment, inParts bool
}

func newWatch(s *Stream, id int64, w Watch) *watch {
	sp := spanOf(w.Key, w.End)
	return &watch{
		s: s, id: id, key: string(sp.lo), end: string(sp.hi), single: sp.single,
		owner: w.Owner, createdAt: w.Made, noPut: w.NoPut, noDelete: w.NoDelete,
		prevKV: w.PrevKV, notify: w.Notify, fragment: w.Fragment, inParts: w.InParts,
	}
}

func (w *watch) contains(key []byte) bool {
	if w.single {
		return string(key) == w.key
	}
	return string(key) >= w.key && (w.end == "" || string(key) < w.end)
}

// ignores reports whether the watch's filters drop an event.
func (w *watch) ignores(deletion bool) bool {
	if deletion {
		return w.noDelete
	}
	return w.noPut
}

// link puts w in front of a list that begins with first.
func (w *watch) link(first *watch) {
	w.after = first
	if first != nil {
		first.ahead = w
	}
}

// unlink removes w from its list, and returns the list's first watch.
func (w *watch) unlink(first *watch) *watch {
	if w.after != nil {
		w.after.ahead = w.ahead
	}
	if w.ahead != nil {
		w.ahead.after = w.after
	} else {
		first = w.after
	}
	w.after = nil
	w.ahead = nil
	return first
}
