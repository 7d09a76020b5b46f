package shares

// A Tally counts what each of some callers did. Its user guards it.
type Tally struct {
	counts   map[Caller]int64
	total    int64
	flows    map[Flow]int64
	greatest map[Caller]Flow
}

// maxTally bounds the callers and the flows that a Tally knows. Beyond it, new callers count as one.
const maxTally = 10_000

// floodTimes is how many times more a caller's flood is than all its other flows together.
const floodTimes = 4

// Add adds to the count of a caller. The member itself does not count: it would make the equal shares
// of the others smaller.
func (t *Tally) Add(f Flow, n int) {
	if f.IsMember() {
		return
	}
	if t.counts == nil {
		t.counts, t.flows, t.greatest = make(map[Caller]int64), make(map[Flow]int64), make(map[Caller]Flow)
	}
	f.Caller = t.known(f.Caller)
	t.counts[f.Caller] += int64(n)
	t.total += int64(n)
	if _, known := t.flows[f]; known || len(t.flows) < maxTally {
		if t.flows[f] += int64(n); t.flows[f] > t.flows[t.greatest[f.Caller]] {
			t.greatest[f.Caller] = f
		}
	}
}

// Above reports whether a flow's caller has an equal share of the total, or more. Among few callers that
// includes the one that is alone. If one of its flows is a flood, only that one is above.
func (t *Tally) Above(f Flow) bool {
	f.Caller = t.known(f.Caller)
	count, greatest := t.counts[f.Caller], t.greatest[f.Caller]
	if flood := t.flows[greatest]; f != greatest && flood > floodTimes*(count-flood) {
		return false
	}
	return count*int64(len(t.counts)) >= t.total
}

// known returns the caller for whom c counts.
func (t *Tally) known(c Caller) Caller {
	if _, known := t.counts[c]; !known && len(t.counts) >= maxTally {
		return Caller{Addr: local}
	}
	return c
}

// Reset forgets everything.
func (t *Tally) Reset() { *t = Tally{} }
