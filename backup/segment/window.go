package segment

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/backup"
)

// Point is a state that can be restored.
type Point struct {
	Index    uint64 // 0 for a snapshot that continuous backup does not continue
	Revision int64
	Time     time.Time
}

func (p Point) String() string {
	return fmt.Sprintf("%s (revision %d)", p.Time.UTC().Format(time.RFC3339), p.Revision)
}

func pointOf(b backup.Stored) Point { return Point{b.Index, b.Revision, b.Time} }

// Window is a period in which every revision can be restored. A snapshot that no segment continues
// is a window too.
type Window struct {
	Cluster     uint64
	Incarnation string
	// Bases are the snapshots that a replay can start from, oldest first. There is at least one.
	Bases []backup.Stored
	// Segments continue the first base. There may be none.
	Segments    Run
	First, Last Point
	// Beyond is the newest state of the incarnation of which the store has any evidence, if that
	// is after Last. The changes directly after Last are then missing.
	Beyond Point
}

// Broken reports whether the store has later changes that this window does not reach.
func (w Window) Broken() bool { return w.Beyond != Point{} }

// Windows returns the windows of all incarnations. Those of one incarnation are adjacent and oldest
// first. Incarnations are ordered by their first snapshot.
func (c Catalog) Windows() (all []Window) {
	seen := map[string]bool{}
	for _, b := range c.Snapshots {
		if !seen[b.Incarnation] {
			seen[b.Incarnation] = true
			all = append(all, c.Of(b.Incarnation).windows()...)
		}
	}
	return all
}

// windows returns the windows of a catalog with one incarnation.
func (c Catalog) windows() (all []Window) {
	runs := Runs(c.Segments)
	for _, b := range c.Snapshots {
		runIndex := slices.IndexFunc(runs, func(r Run) bool { return b.Index > 0 && r[0].First <= b.Index+1 && b.Index <= r.End().Last })
		if n := len(all) - 1; n >= 0 && all[n].continues(b, runs, runIndex) {
			w := &all[n]
			w.Bases = append(w.Bases, b)
			if b.Index >= w.Last.Index {
				w.Last = pointOf(b)
			}
			continue
		}

		// Begin a new window, with the segments of the snapshot's run that come after it.
		w := Window{Cluster: b.Cluster, Incarnation: b.Incarnation, Bases: []backup.Stored{b}, First: pointOf(b), Last: pointOf(b)}
		if runIndex >= 0 && runs[runIndex].End().Last > b.Index {
			end := runs[runIndex].End()
			w.Segments = runs[runIndex][slices.IndexFunc(runs[runIndex], func(s Stored) bool { return s.Last > b.Index }):]
			w.Last = Point{end.Last, end.Revision, end.To}
			if w.Last.Time.Before(b.Time) { // a clock went back
				w.Last.Time = b.Time
			}
		}
		all = append(all, w)
	}

	// Find the newest state in the store. Its segments may lie beyond a gap, outside every window.
	newest := all[len(all)-1].Last
	if len(runs) > 0 {
		end := runs[len(runs)-1].End()
		hasIndex := newest.Index > 0
		if end.Last > newest.Index && (hasIndex || end.Revision > newest.Revision) {
			newest = Point{end.Last, end.Revision, end.To}
		}
	}

	for i, w := range all {
		endsEarlier := newest.Revision > w.Last.Revision || (w.Last.Index > 0 && newest.Index > w.Last.Index)
		if w.Incarnation != "" && endsEarlier {
			all[i].Beyond = newest
		}
	}
	return all
}

// continues reports whether a later snapshot belongs to the window. runIndex identifies the run that contains
// the snapshot, and is -1 if none does.
func (w Window) continues(b backup.Stored, runs []Run, runIndex int) bool {
	switch {
	case b.Index == 0 || w.Last.Index == 0 || b.Revision < w.First.Revision:
		return false
	case runIndex >= 0:
		return runs[runIndex][0].First <= w.First.Index+1
	}
	// An idle cluster ships nothing, so its snapshots are ahead of the last segment.
	return b.Index >= w.Last.Index && b.Revision == w.Last.Revision
}

// Target selects a state: by Revision if that is set, otherwise the end of the second of Time. The
// zero value selects the newest.
type Target struct {
	Time     time.Time
	Revision int64
}

func (t Target) String() string {
	if t.Revision > 0 {
		return fmt.Sprintf("revision %d", t.Revision)
	}
	return t.Time.UTC().Format(time.RFC3339)
}

// compare returns a negative number if the target is before p, and a positive one if it is after.
func (t Target) compare(p Point) int {
	if t.Revision > 0 {
		return cmp.Compare(t.Revision, p.Revision)
	}
	return cmp.Compare(t.Time.Unix(), p.Time.Unix())
}

// ErrOutside means that no window contains a target.
var ErrOutside = errors.New("cannot be restored")

// Find returns the window that contains a target, among the windows of one incarnation. It refuses
// the newest state if the store has later changes behind a gap. Error: ErrOutside.
func Find(windows []Window, t Target) (Window, error) {
	if len(windows) == 0 {
		return Window{}, fmt.Errorf("the cluster %w: no backups found", ErrOutside)
	}

	last := windows[len(windows)-1]
	if t.Revision == 0 && t.Time.IsZero() {
		if last.Broken() {
			return last, fmt.Errorf("the newest state %w: the backups have changes up to %s, but a segment before that is missing; the last restorable point is %s", ErrOutside, last.Beyond, last.Last)
		}
		return last, nil
	}

	for _, w := range slices.Backward(windows) {
		if t.compare(w.First) >= 0 && t.compare(w.Last) <= 0 {
			return w, nil
		}
	}

	// No window contains the target. Name the nearest restorable point in the error.
	for i, w := range slices.Backward(windows) {
		switch {
		case t.compare(w.Last) <= 0:
		case i == len(windows)-1:
			return Window{}, fmt.Errorf("%s %w: the last restorable point is %s", t, ErrOutside, w.Last)
		default:
			return Window{}, fmt.Errorf("%s %w: the backups have no changes between %s and %s; the last restorable point before it is %[3]s", t, ErrOutside, w.Last, windows[i+1].First)
		}
	}
	return Window{}, fmt.Errorf("%s %w: the first restorable point is %s, and the last restorable point is %s", t, ErrOutside, windows[0].First, last.Last)
}

// snapshotDelay bounds how long after the time in its name a snapshot usually is taken.
const snapshotDelay = time.Minute

// BasesFor returns the snapshots from which a replay reaches a target in the window, best first.
// The others are alternatives if it is damaged. A snapshot may have changes from shortly after the
// time in its name, so the caller must check that its state is not after the target.
func (w Window) BasesFor(t Target) []backup.Stored {
	var safelyBefore, justBefore []backup.Stored
	for _, b := range slices.Backward(w.Bases) {
		switch {
		case t.Revision == 0 && t.Time.IsZero():
			safelyBefore = append(safelyBefore, b)
		case t.compare(pointOf(b)) < 0:
		case t.Revision == 0 && t.Time.Sub(b.Time) < snapshotDelay:
			justBefore = append(justBefore, b)
		default:
			safelyBefore = append(safelyBefore, b)
		}
	}
	slices.Reverse(justBefore)
	return append(safelyBefore, justBefore...)
}
