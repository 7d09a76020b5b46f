package branch

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/internal/base/lazy"
)

// A Branch is a series of backups in which each continues the previous one. A branch without
// snapshots is known only from a record or a claim.
type Branch struct {
	// Record is inferred if the stores have none. Its ID is empty if the branch is known only from a claim.
	Record
	segment.Catalog
	// End is the position of the newest backup.
	End Mark

	// stores has the indexes of the listings with its backups, or else with its record.
	stores []int
	// damaged is the name of the branch's record or claim, if that is corrupt.
	damaged string
	// onlyFile is set if a File is its only snapshot.
	onlyFile *File
}

// A Tree has the branches in a set of stores. It may have several roots.
type Tree struct {
	// Branches are ordered by the time of their end.
	Branches []*Branch
	listings []Listing
}

// New builds the tree from the listings of a set of stores.
func New(listings ...Listing) *Tree {
	t := &Tree{listings: listings}
	t.group()
	for i, l := range listings {
		for _, r := range l.Records {
			t.findOrAdd(r.ID, i).Record = r
		}
	}
	t.addFile()
	t.inferRestores()

	// A recorded branch without snapshots is kept, because its backups may be in another store. It is no
	// longer needed once a child continues it.
	all := slices.Clone(t.Branches)
	t.Branches = slices.DeleteFunc(t.Branches, func(b *Branch) bool {
		continued := slices.ContainsFunc(all, func(o *Branch) bool { return b.ID != "" && o.Parent == b.ID && o.Copy == b.Copy })
		mayBeElsewhere := b.Cause != "" && !continued
		return !b.restorable() && b.damaged == "" && !mayBeElsewhere
	})

	slices.SortStableFunc(t.Branches, func(a, b *Branch) int { return a.End.Time.Compare(b.End.Time) })
	return t
}

// Source returns the tree of the first listing alone.
func (t *Tree) Source() *Tree { return New(t.listings[0]) }

// Find returns the branch with an ID, or nil.
func (t *Tree) Find(id string) *Branch {
	return t.find(func(b *Branch) bool { return b.ID == id && id != "" })
}

// Containing returns the branch with a snapshot, or nil.
func (t *Tree) Containing(name backup.Name) *Branch {
	return t.find(func(b *Branch) bool {
		return slices.ContainsFunc(b.Snapshots, func(s backup.Stored) bool { return s.Name == name })
	})
}

func (t *Tree) find(match func(*Branch) bool) *Branch {
	if i := slices.IndexFunc(t.Branches, match); i >= 0 {
		return t.Branches[i]
	}
	return nil
}

func (t *Tree) filter(match func(*Branch) bool) []*Branch {
	return slices.DeleteFunc(slices.Clone(t.Branches), func(b *Branch) bool { return !match(b) })
}

// findOrAdd returns the branch with an ID. If there is none, it adds one, and notes the listing that mentions it.
func (t *Tree) findOrAdd(id string, listing int) *Branch {
	b := t.Find(id)
	if b == nil {
		b = &Branch{Record: Record{ID: id}, stores: []int{listing}}
		t.Branches = append(t.Branches, b)
	}
	return b
}

// heads returns the branches that no other one supersedes.
func (t *Tree) heads() []*Branch {
	return t.filter(func(b *Branch) bool { return t.find(b.supersededBy) == nil })
}

func (b *Branch) supersededBy(o *Branch) bool {
	if end, ok := o.Supersedes[b.ID]; ok {
		return o != b && !b.End.exceeds(end)
	}
	return b.emptyBeside(o) && o.End.Revision > emptyRevision && o.End.Time.After(b.End.Time)
}

// emptyRevision is the revision of a cluster that has never had a key.
const emptyRevision = 1

// emptyBeside reports whether b has never had a key, and has the cluster ID or a store of o without being its ancestor.
// Hosts form such a cluster if they all boot without their volumes, and so does a host that starts before it is configured.
func (b *Branch) emptyBeside(o *Branch) bool {
	stray := b.sharesStore(o) && o.damaged == "" // a damaged record may name b as the parent
	return b.empty() && (b.sameClusterID(o) || stray) && !o.mayDescendFrom(b)
}

func (b *Branch) sharesStore(o *Branch) bool {
	shared := slices.ContainsFunc(b.stores, func(i int) bool { return slices.Contains(o.stores, i) })
	return shared && b.restorable() && o.restorable()
}

func (b *Branch) empty() bool {
	return b.Cause == "" && b.damaged == "" && b.End.Revision <= emptyRevision
}

// mayDescendFrom reports whether o may be an ancestor of b. The branches between them may be in another store.
func (b *Branch) mayDescendFrom(o *Branch) bool {
	return b.Parent == o.ID || (b.Cause != "" && !b.At.Before(o.startTime()))
}

// replaces reports whether b was meant to take the place of o, even if o has kept running.
func (b *Branch) replaces(o *Branch) bool {
	_, superseded := b.Supersedes[o.ID]
	isChild := o.ID != "" && b.Parent == o.ID
	runsBeside := b.Copy && !o.Copy
	return superseded || (isChild && !runsBeside)
}

// Lineage returns b and those of its ancestors that are in the tree, the oldest last.
func (t *Tree) Lineage(b *Branch) (line []*Branch) {
	for ; b != nil && !slices.Contains(line, b); b = t.Find(b.Parent) {
		line = append(line, b)
	}
	return line
}

// root returns the ID of the oldest known ancestor of b, which need not be in the tree.
func (t *Tree) root(b *Branch) string {
	line := t.Lineage(b)
	return cmp.Or(line[len(line)-1].Parent, line[len(line)-1].ID)
}

// related reports whether two branches may have had the same clients.
func (t *Tree) related(a, b *Branch) bool {
	oneReplacesOther := a.replaces(b) || b.replaces(a)
	return t.root(a) == t.root(b) || oneReplacesOther || a.sameClusterID(b)
}

func (b *Branch) sameClusterID(o *Branch) bool {
	return b.restorable() && o.restorable() && b.Snapshots[0].Cluster == o.Snapshots[0].Cluster
}

// Selector returns the value of --restore-incarnation that chooses a branch. That is its ID, until
// another branch replaces it. From then on it has a suffix that changes with each replacement, so
// that a flag that was left in the configuration chooses nothing.
func (t *Tree) Selector(b *Branch) string {
	var firstRevisions []int64
	for _, o := range t.filter(func(o *Branch) bool { return o.replaces(b) || o.continuesRevisions(b) }) {
		firstRevisions = append(firstRevisions, o.First)
	}
	if len(firstRevisions) == 0 {
		return b.ID
	}
	slices.Sort(firstRevisions)
	sum := sha256.Sum256(fmt.Append(nil, firstRevisions))
	return fmt.Sprintf("%s.%x", b.ID, sum[:3])
}

var selectorPattern = lazy.Regexp(`^([0-9a-f]{16}){1,2}(\.[0-9a-f]{6})?$`)

// CheckSelector checks the form of a value of --restore-incarnation, which may be empty.
func CheckSelector(value string) error {
	if value != "" && !selectorPattern().MatchString(value) {
		return fmt.Errorf("--restore-incarnation %q is not an incarnation ID: use the value that conclave snapshot list shows", value)
	}
	return nil
}

// Describe returns one line with a branch's range of backups, its location and its origin.
func (t *Tree) Describe(b *Branch) string {
	var text string
	switch {
	case b.onlyFile != nil:
		text = "the snapshot " + b.onlyFile.String()
	case len(b.Snapshots) > 0:
		first := b.Snapshots[0]
		text = fmt.Sprintf("cluster %x, from %s to %s, in %s", first.Cluster, Mark{0, first.Revision, first.Time}, b.End, t.location(b))
	case b.damaged == "":
		text = fmt.Sprintf("recorded in %s, which has no snapshot of it", t.location(b))
	default:
		text = "an unknown cluster"
	}

	if b.Cause != "" && b.damaged == "" {
		text += fmt.Sprintf("; began with a %s of %s at %s", b.Cause, b.Parent, b.At.UTC().Format(time.RFC3339))
	}
	if b.Copy {
		text += ", as a copy"
	}
	if b.damaged != "" {
		text += fmt.Sprintf("; the object %s is damaged, so delete it once you have checked that no backups are missing", b.damaged)
	}
	if o := t.find(func(o *Branch) bool { _, ok := o.Supersedes[b.ID]; return ok }); o != nil && t.find(b.supersededBy) == nil {
		if b.mayBeIn(o) {
			return text + "; its successor came from a snapshot of etcd, and may or may not have all its changes"
		}
		text += "; has backups that its successor lacks"
	}
	return text
}

// mayBeIn reports whether it is unknown if o has all changes of b. That is so if the data went through etcd,
// which overwrites the log position: revisions do not count changes to users and certificates.
func (b *Branch) mayBeIn(o *Branch) bool {
	end, ok := o.Supersedes[b.ID]
	return ok && end.Index == 0 && !(Mark{0, b.End.Revision, b.End.Time}).exceeds(end)
}

func (t *Tree) location(b *Branch) string {
	var names []string
	for _, i := range b.stores {
		names = append(names, t.listings[i].Store.Name)
	}
	return strings.Join(slices.Compact(names), " and ")
}

func (m Mark) String() string { return segment.Point{Revision: m.Revision, Time: m.Time}.String() }
