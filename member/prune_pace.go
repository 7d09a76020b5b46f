package member

import "cmp"

const (
	// pruneStep is how many records one step removes. No entry is applied during a step, which takes
	// about a millisecond.
	pruneStep = 128
	// prunePages is how many bytes of pages a commit may change to remove history. Syncs of the log wait
	// while the disk takes them.
	prunePages = 4 << 20
	// pruneMost bounds the records that are removed for so many bytes, because the next ones may lie
	// further apart than the last.
	pruneMost = 64 * pruneStep
)

// PruneStep returns fsm.Options.PruneStep for a member with this Config.CompactionBatch.
func PruneStep(batch uint) int { return int(min(cmp.Or(batch, pruneStep), pruneStep)) }

// prunePace says how many compacted records a commit removes. They may share a few pages, or have one each.
// So it goes by what the last commit cost.
type prunePace struct {
	records uint64 // that change prunePages; 0: not known
}

// next returns the number for a commit that also writes new records of so many bytes. It removes more for
// these, so that history goes faster than it comes.
func (p *prunePace) next(written int64) uint64 {
	return max(p.records, pruneStep) * uint64(prunePages+2*written) / prunePages
}

// committed notes that a commit has removed records, and changed so many bytes of pages.
func (p *prunePace) committed(removed uint64, changed int64) {
	p.records = min(removed*prunePages/uint64(max(changed, 1)), 2*removed, pruneMost)
}
