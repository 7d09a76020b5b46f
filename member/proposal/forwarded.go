package proposal

import "sync"

const (
	// takenWindow is how many ids behind an origin's newest batch the leader still
	// remembers. An origin has only a few dozen batches in progress, but may retry one of them
	// while others come and go.
	takenWindow = 4096
	// takenRuns is how many runs of one origin the leader remembers. An origin may restart
	// while its messages are in progress.
	takenRuns = 4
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
)

// forwarded remembers which batches the leader has accepted in its term, so that it accepts
// each at most once.
type forwarded struct {
	mu      sync.Mutex
	term    uint64
	origins map[uint64][]*run // by origin, the newest run last
}

// A run is one process of an origin.
type run struct {
	newest uint64
	taken  [takenWindow]bool // by id modulo takenWindow
}

// acceptBatch records a batch, and returns whether it came before in that term.
func (f *forwarded) acceptBatch(origin, term, batch uint64) acceptance {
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
		f.origins[origin] = runs[max(0, len(runs)-takenRuns):]
	}
	if int64(r.newest-batch) >= takenWindow {
		return acceptedMaybe
	}

	r.advance(batch)
	if r.taken[batch%takenWindow] {
		return acceptedBefore
	}
	r.taken[batch%takenWindow] = true
	return acceptedNow
}

// advance moves the window of remembered batches forward to batch.
func (r *run) advance(batch uint64) {
	if int64(batch-r.newest) >= takenWindow {
		clear(r.taken[:])
		r.newest = batch
	}
	for int64(batch-r.newest) > 0 {
		r.newest++
		r.taken[r.newest%takenWindow] = false
	}
}

// find returns the run that batch belongs to, nil for a new one.
func (f *forwarded) find(origin, batch uint64) *run {
	for _, r := range f.origins[origin] {
		if d := int64(batch - r.newest); -runSpan < d && d < runSpan {
			return r
		}
	}
	return nil
}

// release forgets a batch that was definitely not proposed, so that it can come again.
func (f *forwarded) release(origin, term, batch uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.term != term {
		return
	}
	if r := f.find(origin, batch); r != nil && int64(r.newest-batch) < takenWindow {
		r.taken[batch%takenWindow] = false
	}
}
