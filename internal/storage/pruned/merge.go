package pruned

import (
	"cmp"
	"slices"
)

// absorb extends sp to cover next, which must not begin before it.
func (sp *span) absorb(next span) {
	sp.last = max(sp.last, next.last)
	sp.newest = max(sp.newest, next.newest)
}

// mergeOverlapping makes sorted spans disjoint, in place.
func mergeOverlapping(spans []span) []span {
	kept := spans[:0]
	for _, sp := range spans {
		if n := len(kept); n > 0 && sp.first <= kept[n-1].last {
			kept[n-1].absorb(sp)
		} else {
			kept = append(kept, sp)
		}
	}
	return kept
}

// A gap has the keys between two neighboring spans.
type gap struct {
	before int     // index of the span that follows
	depth  int     // length of the common prefix of the keys on both sides
	share  float64 // gaps with the smallest shares are closed first; see divide
}

// shrink merges neighboring spans in place, until at most limit are left. Any choice is safe, but a
// watch in a gap that is closed may be canceled needlessly.
func shrink(spans []span, limit int) []span {
	if len(spans) <= limit {
		return spans
	}

	gaps := make([]gap, len(spans)-1)
	for i := range gaps {
		gaps[i] = gap{before: i + 1, depth: commonPrefix(spans[i].last, spans[i+1].first)}
	}
	divide(gaps, 1)
	slices.SortFunc(gaps, func(a, b gap) int { return cmp.Compare(a.share, b.share) })

	closed := make([]bool, len(spans))
	for _, g := range gaps[:len(spans)-limit] {
		closed[g.before] = true
	}

	kept := spans[:0]
	for i, sp := range spans {
		if closed[i] {
			kept[len(kept)-1].absorb(sp)
		} else {
			kept = append(kept, sp)
		}
	}
	return kept
}

// divide sets the shares of consecutive gaps. It views the keys as a prefix tree, in which each node
// divides its share equally among its branches. So the many keys of a busy prefix get small shares, and
// merge with each other first. Merging the longest common prefixes instead would let a busy
// prefix with a short name displace all prefixes with long names.
func divide(gaps []gap, share float64) {
	if len(gaps) == 0 {
		return
	}

	depth := slices.MinFunc(gaps, func(a, b gap) int { return cmp.Compare(a.depth, b.depth) }).depth
	branches := 1
	for _, g := range gaps {
		if g.depth == depth {
			branches++
		}
	}
	share /= float64(branches)

	start := 0
	for i := range gaps {
		if gaps[i].depth == depth {
			gaps[i].share = share
			divide(gaps[start:i], share)
			start = i + 1
		}
	}
	divide(gaps[start:], share)
}

func commonPrefix(a, b string) int {
	n := 0
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return n
}
