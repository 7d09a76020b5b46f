package shares

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxTracked is how many callers, and how many prefixes, a Usage tracks. One with more than 1/maxTracked
	// of the recent requests is soon among them (Metwally, Agrawal and El Abbadi, 2005).
	maxTracked = 256
	// evictionInterval is the minimum time between two evictions. Meanwhile, requests of untracked callers and
	// prefixes are counted together, without locking.
	evictionInterval = 10 * time.Millisecond
	// halfLife is the half-life of the weights, so that active callers and prefixes displace formerly
	// active ones.
	halfLife = time.Minute
)

// Counts are the request statistics of a caller or a prefix.
type Counts struct {
	Reads, Writes, Refused uint64
	BytesIn, BytesOut      uint64
	Took                   time.Duration // of all requests together
}

// Plus returns the sum of c and o.
func (c Counts) Plus(o Counts) Counts {
	c.Reads += o.Reads
	c.Writes += o.Writes
	c.Refused += o.Refused
	c.BytesIn += o.BytesIn
	c.BytesOut += o.BytesOut
	c.Took += o.Took
	return c
}

// Since returns the increase over earlier counts. If the counters were reset in between, it returns c.
func (c Counts) Since(o Counts) Counts {
	reset := c.Reads < o.Reads || c.Writes < o.Writes || c.Refused < o.Refused || c.BytesIn < o.BytesIn || c.BytesOut < o.BytesOut || c.Took < o.Took
	if reset {
		return c
	}
	return Counts{c.Reads - o.Reads, c.Writes - o.Writes, c.Refused - o.Refused, c.BytesIn - o.BytesIn, c.BytesOut - o.BytesOut, c.Took - o.Took}
}

// Requests returns the total number of requests.
func (c Counts) Requests() uint64 { return c.Reads + c.Writes + c.Refused }

// Usage counts requests by caller and by key prefix, in bounded memory. Counting neither allocates nor locks,
// except for a new caller or prefix. It is safe for concurrent use.
type Usage struct {
	callers  topK[Caller]
	prefixes topK[string]
}

// Add counts for a caller, and for the prefix of a key.
func (u *Usage) Add(now time.Time, c Caller, key []byte, n Counts) {
	callerEntry := u.callers.load()[c]
	if callerEntry == nil {
		callerEntry = u.callers.insert(now, func() Caller { return c })
	}
	callerEntry.add(n)

	prefix := prefixOf(key)
	prefixEntry := u.prefixes.load()[string(prefix)] // without an allocation
	if prefixEntry == nil {
		prefixEntry = u.prefixes.insert(now, func() string { return string(prefix) })
	}
	prefixEntry.add(n)
}

// Used is the usage of one caller or prefix since counting began.
type Used[K comparable] struct {
	Of K
	Counts
}

// Top returns callers and prefixes, those with the most requests first. The zero value of each comes last,
// for all others together.
func (u *Usage) Top() (callers []Used[Caller], prefixes []Used[string]) {
	return u.callers.used(), u.prefixes.used()
}

// topK tracks the most frequent keys with the Space-Saving algorithm.
type topK[K comparable] struct {
	// entries is copied on write, so that readers need no lock.
	entries      atomic.Pointer[map[K]*entry]
	others       entry        // sums the untracked keys and the zero K
	nextEviction atomic.Int64 // the earliest time of the next eviction, in Unix nanoseconds

	mu     sync.Mutex // held to replace entries
	halved time.Time
}

type entry struct {
	reads, writes, refused         atomic.Uint64
	bytesIn, bytesOut, nanoseconds atomic.Uint64
	weight                         atomic.Uint64 // recent requests, plus the weight inherited from an evicted entry
}

func (e *entry) add(n Counts) {
	e.weight.Add(1)
	for _, part := range []struct {
		to *atomic.Uint64
		n  uint64
	}{{&e.reads, n.Reads}, {&e.writes, n.Writes}, {&e.refused, n.Refused}, {&e.bytesIn, n.BytesIn}, {&e.bytesOut, n.BytesOut}, {&e.nanoseconds, uint64(n.Took)}} {
		if part.n > 0 {
			part.to.Add(part.n)
		}
	}
}

func (e *entry) counts() Counts {
	return Counts{e.reads.Load(), e.writes.Load(), e.refused.Load(), e.bytesIn.Load(), e.bytesOut.Load(), time.Duration(e.nanoseconds.Load())}
}

func (t *topK[K]) load() map[K]*entry {
	if known := t.entries.Load(); known != nil {
		return *known
	}
	return nil
}

// insert returns the entry for an untracked key. If the table is full, the key evicts the lightest entry and
// inherits its weight. Right after an eviction, place returns t.others instead. A request that is added to an
// entry during its eviction is lost.
func (t *topK[K]) insert(now time.Time, makeKey func() K) *entry {
	if remaining := t.nextEviction.Load() - now.UnixNano(); remaining > 0 && remaining <= int64(evictionInterval) { // more, if the clock was set back
		return &t.others
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	var zero, lightest K
	k := makeKey()
	old := t.load()
	if e := old[k]; e != nil {
		return e
	}

	halvings := now.Sub(t.halved) / halfLife
	if halvings > 0 {
		t.halved = now
	}

	// Copy the table, decay the weights, and find the lightest entry.
	next := make(map[K]*entry, len(old)+2)
	minWeight := uint64(math.MaxUint64)
	next[zero] = &t.others
	for key, e := range old {
		next[key] = e
		w := e.weight.Load() >> max(halvings, 0)
		e.weight.Store(w)
		if key != zero && w < minWeight {
			lightest = key
			minWeight = w
		}
	}

	if k != zero {
		next[k] = &entry{}
	}
	if len(next) > maxTracked+1 {
		next[k].weight.Store(minWeight)
		t.others.add(next[lightest].counts())
		delete(next, lightest)
		t.nextEviction.Store(now.Add(evictionInterval).UnixNano())
	}

	t.entries.Store(&next)
	return next[k]
}

func (t *topK[K]) used() []Used[K] {
	t.mu.Lock()
	defer t.mu.Unlock()
	var zero K
	var list []Used[K]
	for key, e := range t.load() {
		if key != zero {
			list = append(list, Used[K]{key, e.counts()})
		}
	}
	slices.SortFunc(list, func(a, b Used[K]) int { return cmp.Compare(b.Requests(), a.Requests()) })
	if others := t.others.counts(); others != (Counts{}) {
		list = append(list, Used[K]{zero, others})
	}
	return list
}
