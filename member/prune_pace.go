package member

import "cmp"

const (
	// pruneStep is how many records one step removes. No entry is applied during a step, which takes
	// about a millisecond.
	pruneStep = 128
	// prunePageBytes is how many bytes of pages a commit may change to remove history. Syncs of the log wait
	// while the disk writes them.
	prunePageBytes = 4 << 20
	// maxPruneRecords bounds the records that one commit removes for prunePageBytes, because the next records may be
	// spread over more pages than the last ones.
	maxPruneRecords = 64 * pruneStep
)

// PruneStep returns fsm.Options.PruneStep for a member with this Config.CompactionBatch.
func PruneStep(batch uint) int { return int(min(cmp.Or(batch, pruneStep), pruneStep)) }

// prunePace decides how many compacted records a commit removes. Records may share a few pages or have one
// each, so the number is derived from the cost of the last commit.
type prunePace struct {
	records uint64 // that change prunePageBytes; 0: not known
}

// next returns the number for a commit that also writes the given bytes of new records. It grows with those
// bytes, so that history is removed faster than it is created.
func (p *prunePace) next(written int64) uint64 {
	return max(p.records, pruneStep) * uint64(prunePageBytes+2*written) / prunePageBytes
}

// committed records how many records a commit has removed, and how many bytes of pages it has changed.
func (p *prunePace) committed(removed uint64, changed int64) {
	p.records = min(removed*prunePageBytes/uint64(max(changed, 1)), 2*removed, maxPruneRecords)
}
