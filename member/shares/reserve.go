package shares

import "net/netip"

// A Reserve divides the remaining capacity of a resource with dynamic thresholds (Choudhury and Hahne, 1998).
// A flow may take a quarter of the remaining capacity, and a caller half. So some is always left for others,
// however many callers take from it, even through other members. A Reserve is not safe for concurrent use.
type Reserve struct {
	callers map[Caller]int64
	flows   map[Flow]int64
}

// maxReserveEntries bounds the callers and the flows that a Reserve knows. Further callers count as one, and
// further flows only for their callers.
const maxReserveEntries = 10_000

// Allows reports whether a flow may take more, given the remaining capacity.
func (r *Reserve) Allows(f Flow, left int64) bool {
	f.Caller = r.accountFor(f.Caller)
	return 4*r.flows[f] < left && 2*r.callers[f.Caller] < left
}

// Take counts what a flow takes. The member itself may take all.
func (r *Reserve) Take(f Flow, n int) {
	if f.IsMember() {
		return
	}
	if r.callers == nil {
		r.callers = make(map[Caller]int64)
		r.flows = make(map[Flow]int64)
	}
	f.Caller = r.accountFor(f.Caller)
	r.callers[f.Caller] += int64(n)
	if _, known := r.flows[f]; known || len(r.flows) < maxReserveEntries {
		r.flows[f] += int64(n)
	}
}

// accountFor returns the caller for whom c counts.
func (r *Reserve) accountFor(c Caller) Caller {
	if _, known := r.callers[c]; !known && !c.IsMember() && len(r.callers) >= maxReserveEntries {
		return At(netip.Addr{})
	}
	return c
}

// Reset forgets what was taken.
func (r *Reserve) Reset() { *r = Reserve{} }
