package timeline

import (
	"slices"
	"sort"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// MaxRevisions is how many revisions one request to a member may name.
const MaxRevisions = 10_000

// Lookup answers a request about a store with a compacted and a current revision. now is the present, in
// seconds since 1970. Lookup takes time in proportion to the size of the index.
func (x *Index) Lookup(r *conclavepb.LookupRequest, compacted, current, now int64) *conclavepb.LookupResponse {
	l := lookup{Index: x, kept: x.trusted(max(now, r.GetTime())), current: current}
	resp := &conclavepb.LookupResponse{CompactRevision: max(compacted, 0), CurrentRevision: current}

	if k := sort.Search(len(l.kept), func(k int) bool { return l.last(k) >= compacted }); k < len(l.kept) {
		resp.EarliestTime = l.point(k).second
	}

	for _, revision := range r.GetRevisions() {
		resp.Times = append(resp.Times, l.timeOf(revision))
	}
	if r.GetTime() != 0 {
		resp.Outcome = l.find(r.GetTime(), resp)
	}
	return resp
}

// lookup is an index with the positions of its trusted points. In its methods, k is an index into kept.
type lookup struct {
	*Index
	kept    []int32
	current int64
}

func (l lookup) point(k int) point { return l.points[l.kept[k]] }

// last returns the revision that was current at the end of a point's second.
func (l lookup) last(k int) int64 {
	if next := int(l.kept[k]) + 1; next < len(l.points) {
		return l.points[next].revision - 1
	}
	return l.current
}

func (l lookup) timeOf(revision int64) int64 {
	k, trusted := slices.BinarySearch(l.kept, int32(l.covering(revision)))
	if !trusted || revision > l.current {
		return 0
	}
	return l.point(k).second
}

// find fills in the revision at a second.
func (l lookup) find(second int64, resp *conclavepb.LookupResponse) conclavepb.LookupOutcome {
	switch {
	case len(l.points) == 0:
		return conclavepb.LookupOutcome_LOOKUP_OUTCOME_NOT_RECORDED
	case len(l.kept) == 0:
		resp.FirstUntimed = min(l.points[0].revision, l.current)
		resp.LastUntimed = l.current
		return conclavepb.LookupOutcome_LOOKUP_OUTCOME_UNCERTAIN
	}

	k := sort.Search(len(l.kept), func(k int) bool { return l.point(k).second > second }) - 1
	if k < 0 {
		return conclavepb.LookupOutcome_LOOKUP_OUTCOME_TOO_EARLY
	}

	// The revision is one of these. They differ if revisions without a time follow the point.
	lowest, highest := l.last(k), l.current
	switch {
	case l.point(k).second == second:
		highest = lowest
	case k+1 < len(l.kept):
		highest = l.point(k+1).revision - 1
	}

	switch {
	case lowest < resp.CompactRevision && highest <= resp.CompactRevision:
		return conclavepb.LookupOutcome_LOOKUP_OUTCOME_TOO_EARLY
	case lowest < highest:
		resp.FirstUntimed, resp.LastUntimed = lowest+1, highest
		return conclavepb.LookupOutcome_LOOKUP_OUTCOME_UNCERTAIN
	}

	resp.Revision = lowest
	resp.RevisionTime = l.timeOf(lowest)
	return conclavepb.LookupOutcome_LOOKUP_OUTCOME_FOUND
}
