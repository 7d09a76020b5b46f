package branch

import (
	"fmt"
	"slices"
)

// Former is the cluster in the record of a host that restores.
type Former struct {
	// Incarnation is empty if the cluster never got an ID, as after a failed restore.
	Incarnation string
	// Ancestors are the incarnations that it replaced.
	Ancestors []string
	// Empty says that it began without their data, for example because no volume was mounted.
	Empty bool
	// Path is the file of the host record.
	Path string
}

// precedes reports whether b is an ancestor of the former cluster, and the stores know nothing of that cluster.
// Its backups may be on a volume that is not mounted, or may have gone to a command.
func (t *Tree) precedes(b *Branch, f *Former) bool {
	if f == nil || f.Incarnation == "" || f.Empty || t.Find(f.Incarnation) != nil {
		return false
	}
	return slices.Contains(f.Ancestors, t.incarnation(b))
}

// displaced returns the former cluster's branch if that has yielded to the unrelated head because it has no keys,
// and otherwise nil. It may still have users and certificates.
func (t *Tree) displaced(head *Branch, f *Former) *Branch {
	if f == nil {
		return nil
	}
	if b := t.Find(f.Incarnation); b != nil && b.empty() && !t.related(b, head) {
		return b
	}
	return nil
}

// incarnation returns the incarnation ID of the cluster that wrote b. A rollback changes only the branch ID.
func (t *Tree) incarnation(b *Branch) (id string) {
	for _, o := range t.Lineage(b) {
		if o.Cause != Rollback {
			return o.ID
		}
		id = o.Parent
	}
	return id
}

func (f Former) String() string {
	return fmt.Sprintf("this host has been a member of the later incarnation %s (recorded in %q)", f.Incarnation, f.Path)
}

// outdatedError returns the error of a restore whose backups precede the former cluster.
func (t *Tree) outdatedError(f *Former) error {
	return t.ambiguousError(nil, "the backups in %s are out of date: %s, which has no backups there.\n"+
		"Mount that cluster's data or backup volume, or set --restore-from to its backups. For a drill, pass --restore-copy. "+
		`Only if you no longer want its data, run "conclave reset --forget-cluster" on each host, with the member's flags.`,
		t.names(), f)
}
