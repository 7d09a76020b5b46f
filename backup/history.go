package backup

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// History is a series of backups of one cluster in which each backup continues the previous one,
// oldest first. It is never empty. "The newest backup" and retention are only meaningful within a
// history: a cluster that was created again with the same flags has the same cluster ID, but its
// backups do not supersede those of its predecessor.
type History []Stored

// Newest returns the last backup of the history.
func (h History) Newest() Stored { return h[len(h)-1] }

// String describes the history in one line.
func (h History) String() string {
	first, last := h[0], h.Newest()
	return fmt.Sprintf("cluster %x, incarnation %s: revisions %d to %d, from %s to %s", last.Cluster, cmp.Or(last.Incarnation, "unknown"),
		first.Revision, last.Revision, first.Time.Format(time.RFC3339), last.Time.Format(time.RFC3339))
}

func (h History) contains(name Name) bool {
	return slices.ContainsFunc(h, func(b Stored) bool { return b.Name == name })
}

// Histories groups backups, ordered by the start of each history. A new history starts with each
// cluster ID, with each incarnation ID, and wherever the revision moves backwards. The last rule
// is all that separates clusters without an incarnation ID, and it also detects a cluster whose
// disks were rolled back. An upgraded cluster continues the history that it had without an ID.
func Histories(list []Stored) []History {
	type identity struct {
		cluster     uint64
		incarnation string
	}

	list = slices.Clone(list)
	sortBackups(list)
	upgraded := map[identity]bool{}
	for _, b := range list {
		if b.Upgraded {
			upgraded[identity{b.Cluster, b.Incarnation}] = true
		}
	}

	var histories []History
	current := map[identity]int{} // index in histories
	for _, b := range list {
		id := identity{b.Cluster, b.Incarnation}
		i, found := current[id]
		if !found && upgraded[id] {
			preUpgrade := identity{cluster: b.Cluster}
			i, found = current[preUpgrade]
			delete(current, preUpgrade)
		}

		if !found || rewound(histories[i].Newest().Name, b.Name) {
			i = len(histories)
			histories = append(histories, nil)
		}
		histories[i] = append(histories[i], b)
		current[id] = i
	}

	return histories
}

// clockSkew is the time within which the order of two members' backups may be due to their clocks.
const clockSkew = 30 * time.Second

// rewound reports whether the revision moved backwards between two consecutive backups. Members
// that each take their own backups may write to the same directory at the same moment, and their
// clocks then decide the order; a small step back between two of them is tolerated.
func rewound(previous, next Name) bool {
	simultaneous := previous.Member != next.Member && next.Time.Sub(previous.Time) < clockSkew && next.Revision > previous.Revision/2
	return next.Revision < previous.Revision && !simultaneous
}

// splitHistories returns the history that contains the named backup, nil if there is none, and the others.
func splitHistories(list []Stored, name Name) (own History, others []History) {
	for _, h := range Histories(list) {
		if h.contains(name) {
			own = h
		} else {
			others = append(others, h)
		}
	}
	return own, others
}

// conflictingHistory returns the latest other history that ended at a higher revision than h started with, or
// nil. Such a history has writes that the cluster of h never had.
func (h History) conflictingHistory(others []History) History {
	for _, other := range slices.Backward(others) {
		if other[0].Time.Before(h[0].Time) && other.Newest().Revision > h[0].Revision {
			return other
		}
	}
	return nil
}
