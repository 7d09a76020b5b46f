package branch

import "slices"

// Newer returns the branch with the latest backups that a member lacks, or nil. The member's state is at a position
// in the branch id. Only that branch and those that have taken its place count, so copies and other clusters do not.
func (t *Tree) Newer(id string, at Mark) *Branch {
	if id == "" {
		return nil
	}
	own := t.Find(id)
	if own == nil {
		own = &Branch{Record: Record{ID: id}}
	}

	for _, b := range slices.Backward(t.filter((*Branch).restorable)) {
		// A snapshot of an idle cluster is later than the member's state, but not newer, so its time does not count.
		continues := b == own && (b.End.Index > at.Index || b.End.Revision > at.Revision)
		// A successor was given up if the member's branch has continued after its end, as when a recovery is undone.
		isCurrent := own.supersededBy(b) || b.End.Time.After(own.End.Time)
		if continues || (t.succeeds(b, own) && isCurrent) {
			return b
		}
	}
	return nil
}
