package branch

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/internal/base/lazy"
)

// Below feature level 7, and until a new cluster has stored its record, the names of the backups and
// the claims are all that is known about a branch.

// RevisionBump is how far the first revision of a restored or recovered cluster is above the newest one in
// the backups. It covers the writes that never reached the store.
const RevisionBump = 1_000_000_000

// idOf returns the branch ID in a snapshot's name. Below feature level 5, the cluster ID takes its place.
func idOf(n backup.Name) string { return cmp.Or(n.Incarnation, fmt.Sprintf("%016x", n.Cluster)) }

var idPattern = lazy.Regexp(`^([0-9a-f]{16}){1,2}$`)

// group sorts the snapshots and segments of all listings into branches.
func (t *Tree) group() {
	var all segment.Catalog
	listedIn := map[backup.Name][]int{}
	for i, l := range t.listings {
		for _, s := range l.Snapshots {
			// A snapshot that is in several stores counts once.
			if listedIn[s.Name] = append(listedIn[s.Name], i); len(listedIn[s.Name]) == 1 {
				all.Snapshots = append(all.Snapshots, s)
			}
		}
	}

	parts := map[string][]*Branch{} // by the ID in their names
	for _, h := range t.histories(all.Snapshots, listedIn) {
		id := idOf(h.Newest().Name)
		var b *Branch
		for _, s := range h {
			if b == nil || t.rewinds(b, s, listedIn[s.Name]) {
				b = t.addBranch(id, s, parts[id])
				parts[id] = append(parts[id], b)
			}
			b.Snapshots = append(b.Snapshots, s)
			b.End = b.End.max(Mark{s.Index, s.Revision, s.Time})
			b.stores = slices.Compact(slices.Sorted(slices.Values(append(b.stores, listedIn[s.Name]...))))
		}
	}

	for i, l := range t.listings {
		if i > 0 && l.Store.Name == t.listings[0].Store.Name {
			continue
		}
		for _, s := range l.Segments {
			if parts[s.Incarnation] == nil {
				parts[s.Incarnation] = []*Branch{t.findOrAdd(s.Incarnation, i)}
			}
			b := partFor(s, i, parts[s.Incarnation])
			b.Segments = append(b.Segments, s)
			b.End = b.End.max(Mark{s.Last, s.Revision, s.To})
		}
	}

	for _, b := range t.Branches {
		b.Sort()
		// The times come from several clocks, so they only order the snapshots of one revision.
		slices.SortStableFunc(b.Snapshots, func(x, y backup.Stored) int { return cmp.Compare(x.Revision, y.Revision) })
		b.Segments = slices.Compact(b.Segments)
		if len(b.Snapshots) == 0 {
			b.First = b.Segments[0].After
		}
	}
}

// addBranch adds a branch that begins with a snapshot. If earlier ones have the same ID in their names,
// the cluster was rolled back or created again without a record, and the branch needs an ID of its own.
func (t *Tree) addBranch(id string, s backup.Stored, earlier []*Branch) *Branch {
	b := &Branch{Record: Record{ID: id, First: s.Revision, At: s.Time}}
	if len(earlier) > 0 {
		b.ID = inferredID(s.Name)
		b.Cause = Rollback
		b.Parent = earlier[len(earlier)-1].ID
	}
	t.Branches = append(t.Branches, b)
	return b
}

// inferredID returns the ID of a branch without a record that begins with a snapshot.
func inferredID(first backup.Name) string {
	sum := sha256.Sum256([]byte(first.String()))
	return fmt.Sprintf("%x", sum[:16])
}

// rewinds reports whether the snapshot s lacks changes that earlier segments of b have. listedIn has the indexes of
// the listings that contain s. A leader with a slow clock causes the same pattern, so the result is true only
// if the cluster cannot have continued the segments: s is in another store, or was taken without continuous
// backup.
func (t *Tree) rewinds(b *Branch, s backup.Stored, listedIn []int) bool {
	if s.Index > 0 && slices.ContainsFunc(listedIn, func(i int) bool { return slices.Contains(b.stores, i) }) {
		return false
	}
	return slices.ContainsFunc(b.stores, func(i int) bool {
		return slices.ContainsFunc(t.listings[i].Segments, func(g segment.Stored) bool {
			ahead := g.Revision > s.Revision || (s.Index > 0 && g.Last > s.Index)
			earlier := g.To.Before(s.Time) && !g.To.Before(b.At)
			return g.Incarnation == s.Incarnation && earlier && ahead
		})
	})
}

// partFor returns the branch of a segment. parts are the branches whose backups have the segment's ID in their
// names. It chooses the last one that had begun in the segment's store when the segment ended.
func partFor(s segment.Stored, listing int, parts []*Branch) *Branch {
	var found *Branch
	for _, b := range parts {
		if slices.Contains(b.stores, listing) && (found == nil || !b.At.After(s.To)) {
			found = b
		}
	}
	return cmp.Or(found, parts[len(parts)-1])
}

// inferRestores accounts for the claims that no record explains, and for damaged objects.
func (t *Tree) inferRestores() {
	recorded := t.filter(func(b *Branch) bool { return b.Cause != "" })
	for i, l := range t.listings {
		for _, c := range l.Claims {
			explained := slices.ContainsFunc(recorded, func(b *Branch) bool {
				_, ok := b.Supersedes[c.Predecessor]
				return ok && b.First >= c.Revision
			})
			if !explained {
				t.claimant(c, i, recorded).applyClaim(c)
			}
		}
	}

	// A damaged record or claim is still evidence of a branch. Its name contains the branch's ID, or the parent's.
	for i, l := range t.listings {
		for _, name := range l.Damaged {
			var b *Branch
			where := name + " in " + l.Store.Name
			if rest, ok := strings.CutPrefix(name, recordPrefix); ok {
				id, _, _ := strings.Cut(rest, "-")
				b = t.findOrAdd(id, i)
			} else if t.find(func(b *Branch) bool { return b.damaged == where }) == nil {
				b = t.findOrAdd("", i)
				b.Parent = strings.TrimSuffix(strings.TrimPrefix(name, claimPrefix), claimSuffix)
			}
			if b != nil && !slices.Contains(recorded, b) {
				b.damaged = where
			}
		}
	}
}

// claimant returns the branch that a claim announced: among those without a record, the one that
// begins closest above its revision.
func (t *Tree) claimant(c Claim, listing int, recorded []*Branch) *Branch {
	candidates := t.filter(func(b *Branch) bool {
		// A branch without an ID stands for another claim, so its revision must match exactly.
		revisionFits := b.First == c.Revision || (b.ID != "" && b.First > c.Revision)
		return !slices.Contains(recorded, b) && b.ID != c.Predecessor && revisionFits
	})
	if len(candidates) > 0 {
		return slices.MinFunc(candidates, func(a, b *Branch) int { return cmp.Compare(a.First, b.First) })
	}
	b := t.findOrAdd("", listing)
	b.First = c.Revision
	return b
}

// applyClaim makes b the successor that a claim announced. A claim does not say how far the parent had
// come, so its time decides whether the parent has kept running.
func (b *Branch) applyClaim(c Claim) {
	if b.Cause == "" || c.At.After(b.At) {
		b.Cause = Restore
		b.Parent = c.Predecessor
		b.At = c.At
	}
	b.supersede(c.Predecessor, Mark{math.MaxUint64, math.MaxInt64, c.At})
}

// continuesRevisions reports whether the revisions of b, which has no record, suggest that it was
// recovered or restored from o.
func (b *Branch) continuesRevisions(o *Branch) bool {
	return b.Cause == "" && b.At.After(o.End.Time) && b.First >= o.End.Revision+RevisionBump/2
}
