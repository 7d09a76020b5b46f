package fsm

import (
	"errors"
	"math"
	"math/bits"
	"sync/atomic"

	"github.com/conclave-kv/conclave/kv"
)

// Stats count how long requests took to be applied, by kind and by success. This package has no
// clock, so the caller measures all requests that are applied together. Each counts with an equal
// share of that time.
type Stats struct {
	all [2][numKinds]ApplyTimes // by outcome (0: succeeded, 1: refused) and kind

	// Requests applied since the last Took. Only the goroutine that applies uses these.
	counts [2][numKinds]uint32
	seen   [2]uint64 // bits of the kinds in counts
}

// numKinds is greater than every Kind in a log.
const numKinds = 64

// applyBuckets is the number of buckets with an upper bound. One more has none.
const applyBuckets = 20

// ApplyTimes is a histogram of seconds. Safe for concurrent use.
type ApplyTimes struct {
	buckets [applyBuckets + 1]atomic.Uint64
	sum     atomic.Uint64 // bits of a float64; one goroutine writes it
}

// applyBound returns the upper bound of a bucket in seconds. The bounds are etcd's, from 0.1 ms on.
func applyBound(bucket int) float64 { return math.Ldexp(0.0001, bucket) }

func (t *ApplyTimes) add(n uint32, secondsEach float64) {
	i := 0
	for i < applyBuckets && secondsEach > applyBound(i) {
		i++
	}
	t.buckets[i].Add(uint64(n))
	t.sum.Store(math.Float64bits(math.Float64frombits(t.sum.Load()) + float64(n)*secondsEach))
}

// Read returns the number of requests, the sum of their times in seconds, and how many requests are
// within each bound.
func (t *ApplyTimes) Read() (count uint64, sum float64, within map[float64]uint64) {
	within = make(map[float64]uint64, applyBuckets)
	for i := range applyBuckets {
		count += t.buckets[i].Load()
		within[applyBound(i)] = count
	}
	return count + t.buckets[applyBuckets].Load(), math.Float64frombits(t.sum.Load()), within
}

// countRequest counts a request that was applied. ErrCompacted does not count as a failure, as
// in etcd.
func (f *Stats) countRequest(kind Kind, err error) {
	switch kind { // members have their own kinds of the same requests
	case KindOwnAlarm:
		kind = KindAlarm
	case KindLeaseExpire:
		kind = KindLeaseRevoke
	default:
	}

	refused := 0
	if err != nil && !errors.Is(err, kv.ErrCompacted) {
		refused = 1
	}
	if kind < numKinds {
		f.counts[refused][kind]++
		f.seen[refused] |= 1 << kind
	}
}

// Took records how long it took to apply all requests since the last call.
func (f *Stats) Took(seconds float64) {
	total := uint32(0)
	f.each(func(refused, kind int) { total += f.counts[refused][kind] })
	f.each(func(refused, kind int) {
		f.all[refused][kind].add(f.counts[refused][kind], seconds/float64(total))
		f.counts[refused][kind] = 0
	})
	f.seen = [2]uint64{}
}

// each calls visit for every outcome and kind that was counted since the last Took.
func (f *Stats) each(visit func(refused, kind int)) {
	for refused, kindBits := range f.seen {
		for ; kindBits != 0; kindBits &= kindBits - 1 { // clears the lowest set bit
			visit(refused, bits.TrailingZeros64(kindBits))
		}
	}
}

// Of returns the times of one kind of request. Safe for concurrent use.
func (f *Stats) Of(kind Kind, refused bool) *ApplyTimes {
	if refused {
		return &f.all[1][kind]
	}
	return &f.all[0][kind]
}

// Stats returns the statistics of this process. Only the goroutine that applies may call Took.
func (m *Machine) Stats() *Stats { return &m.stats }

// CommitTimes are the durations of the parts of a commit to the state file, in seconds.
type CommitTimes struct{ Rebalance, Spill, Write float64 }

// LastCommit returns the times of the newest commit. Safe for concurrent use.
func (m *Machine) LastCommit() CommitTimes {
	if t := m.file.Load().commitTimes.Load(); t != nil {
		return *t
	}
	return CommitTimes{}
}

// LastChanged returns about how many bytes of existing pages the newest commit has read, and written again or
// freed. Safe for concurrent use.
func (m *Machine) LastChanged() int64 { return m.file.Load().changed.Load() }
