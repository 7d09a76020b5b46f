package branch

import (
	"fmt"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/backup"
)

// A member dates each snapshot after the last one in its store. In a shared store, a later snapshot with a lower
// revision therefore proves a rollback. Members with their own directories do not see each other's snapshots, so once
// their files are copied together, a wrong clock causes the same pattern.

// histories is backup.Histories, except that it does not split where a clock explains the lower revision.
// listedIn has the indexes of the listings that contain each snapshot.
func (t *Tree) histories(snapshots []backup.Stored, listedIn map[backup.Name][]int) (all []backup.History) {
	split := backup.Histories(snapshots)
	series := map[string][]backup.Stored{} // by branch ID, in the order of their times
	for _, h := range split {
		id := idOf(h.Newest().Name)
		series[id] = append(series[id], h...)
	}

	latest := map[string]int{} // index in all, for the IDs whose histories may be joined
	for _, h := range split {
		id := idOf(h.Newest().Name)
		if i, ok := latest[id]; ok && t.misdated(all[i].Newest().Name, h[0].Name, series[id], listedIn) {
			all[i] = append(all[i], h...)
			continue
		}
		if h.Newest().Incarnation != "" && !anyRevisionRegressed(series[id]) {
			latest[id] = len(all)
		}
		all = append(all, h)
	}
	return all
}

// anyRevisionRegressed reports whether a member's snapshot has a lower revision than its previous one, which no clock explains.
func anyRevisionRegressed(series []backup.Stored) bool {
	reached := map[uint64]int64{}
	for _, s := range series {
		if s.Revision < reached[s.Member] {
			return true
		}
		reached[s.Member] = s.Revision
	}
	return false
}

// misdated reports whether there is evidence that the snapshot low, which is dated after high but has a lower
// revision, was taken first. Without evidence, the operator must choose.
func (t *Tree) misdated(high, low backup.Name, series []backup.Stored, listedIn map[backup.Name][]int) bool {
	inSharedStore := slices.ContainsFunc(listedIn[low], func(i int) bool {
		return !t.listings[i].Store.perMember && slices.Contains(listedIn[high], i)
	})
	if inSharedStore || t.mentions(inferredID(low)) {
		return false
	}
	// After a rollback, that member would have found high in its directory, and started a new branch.
	continued := slices.ContainsFunc(series, func(s backup.Stored) bool {
		return s.Member == high.Member && s.Time.After(low.Time)
	})
	return continued || (t.seenEarly(low) && !t.seenEarly(high))
}

// mentions reports whether a restore has already treated an ID as that of a branch.
func (t *Tree) mentions(id string) bool {
	return slices.ContainsFunc(t.listings, func(l Listing) bool {
		recorded := slices.ContainsFunc(l.Records, func(r Record) bool { _, ok := r.Supersedes[id]; return ok })
		return recorded || slices.ContainsFunc(l.Claims, func(c Claim) bool { return c.Predecessor == id })
	})
}

// seenEarly reports whether a snapshot existed before the time in its name: when it was listed, or at a restore.
// The record of that restore keeps the evidence after the time has passed.
func (t *Tree) seenEarly(n backup.Name) bool {
	return slices.ContainsFunc(t.listings, func(l Listing) bool {
		return datedAfter(n, l.At) || slices.ContainsFunc(l.Records, func(r Record) bool {
			return datedAfter(n, r.At) && !n.Time.After(r.Supersedes[n.Incarnation].Time)
		})
	})
}

// datedAfter reports whether the time in a name is clearly after another one, which is zero if it is unknown.
func datedAfter(n backup.Name, at time.Time) bool {
	return !at.IsZero() && n.Time.After(at.Add(clockSkew))
}

// futureNote describes a member's newest snapshot in its own directory, if that is dated in the future.
func futureNote(n backup.Name) string {
	return fmt.Sprintf("the backups of member %x are dated in the future, so its clock is or was wrong. Until all members "+
		"have taken a backup after %s, a restore from their combined directories may ask which to use: choose the highest revision",
		n.Member, n.Time.UTC().Format(time.RFC3339))
}
