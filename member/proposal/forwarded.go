package proposal

import "sync"

const (
	// dedupWindow is how many ids behind an origin's newest batch the leader still
	// remembers. An origin has only a few dozen batches in progress, but may retry one of them
	// while others come and go.
	dedupWindow = 4096
	// maxRunsPerOrigin is how many runs of one origin the leader remembers. An origin may restart
	// while its messages are in progress.
	maxRunsPerOrigin = 4
	// runSpan bounds how far apart the batch ids of one run are. Each run counts from its own
	// first id (Config.FirstBatch).
	runSpan = 1 << 32
)

// acceptance says whether the leader has accepted an arriving batch before.
type acceptance int

const (
	acceptedNow    acceptance = iota // it is the first time
	acceptedBefore                   // it was proposed, or is about to be
	acceptedMaybe                    // it is too old to know
	refusedAsStale                   // it was not accepted before, and is not now
)

// forwardDedup remembers which batches the leader has accepted in its term, so that it accepts
// each at most once.
type forwardDedup struct {
	mu      sync.Mutex
	term    uint64
	origins map[uint64][]*run // by origin, the newest run last
}

// A run is one process of an origin.
type run struct {
	newest   uint64
	accepted [dedupWindow]bool // by id modulo dedupWindow
}

// acceptBatch records a batch, and returns whether it came before in that term. It refuses a new one if isStale
// returns true. Calling that under the lock makes the refusal definite: no copy of the message that arrives on
// another connection can be accepted, before or afterwards.
func (f *forwardDedup) acceptBatch(origin, term, batch uint64, isStale func() bool) acceptance {
	f.mu.Lock()
	defer f.mu.Unlock()

	if term < f.term {
		return acceptedMaybe
	}
	if f.term != term || f.origins == nil {
		f.term = term
		f.origins = make(map[uint64][]*run)
	}

	r := f.find(origin, batch)
	if r == nil {
		r = &run{newest: batch}
		runs := append(f.origins[origin], r)
		f.origins[origin] = runs[max(0, len(runs)-maxRunsPerOrigin):]
	}
	if int64(r.newest-batch) >= dedupWindow {
		return acceptedMaybe
	}

	r.advance(batch)
	if r.accepted[batch%dedupWindow] {
		return acceptedBefore
	}
	if isStale() {
		return refusedAsStale
	}
	r.accepted[batch%dedupWindow] = true
	return acceptedNow
}

// advance moves the window of remembered batches forward to batch.
func (r *run) advance(batch uint64) {
	if int64(batch-r.newest) >= dedupWindow {
		clear(r.accepted[:])
		r.newest = batch
	}
	for int64(batch-r.newest) > 0 {
		r.newest++
		r.accepted[r.newest%dedupWindow] = false
	}
}

// find returns the run that batch belongs to, nil for a new one.
func (f *forwardDedup) find(origin, batch uint64) *run {
	for _, r := range f.origins[origin] {
		if d := int64(batch - r.newest); -runSpan < d && d < runSpan {
			return r
		}
	}
	return nil
}

// release forgets a batch that was definitely not proposed, so that it can come again.
func (f *forwardDedup) release(origin, term, batch uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.term != term {
		return
	}
	if r := f.find(origin, batch); r != nil && int64(r.newest-batch) < dedupWindow {
		r.accepted[batch%dedupWindow] = false
	}
}
