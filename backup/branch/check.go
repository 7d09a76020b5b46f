package branch

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// A Finding says why a restore would not choose a running cluster's backups automatically.
type Finding struct {
	// Conflict is set if another branch competes with the cluster's. Note is set if the store has other
	// backups that do not compete. Each is a message for the operator.
	Conflict, Note string
	// Superseded says that a restore would take another branch for the newer one, until the cluster stores a
	// new snapshot.
	Superseded bool
}

const foreignNote = "the destination also has backups of another cluster or incarnation: retention does not delete them, and unless this cluster was restored from them, a restore must specify which to use"

// Check examines the tree on behalf of the running cluster that writes b.
func (t *Tree) Check(b *Branch) (f Finding) {
	heads := t.heads()
	reportedBehind := false
	f.Superseded = !slices.Contains(heads, b)

	for _, o := range t.Branches {
		isHead := slices.Contains(heads, o)
		switch {
		case o == b:
		case o.replaces(b) && (isHead || !slices.Contains(heads, b)):
			f.Conflict = t.describeClaim(b, o)
			return f
		case !o.restorable(): // without a snapshot, it cannot compete
		case isHead && t.lostChangesOf(b, o) && reportedBehind:
			f.Conflict += fmt.Sprintf(" (another candidate is incarnation %s: %s)", t.Selector(o), t.Describe(o))
		case isHead && t.lostChangesOf(b, o):
			f.Conflict = t.describeMissingChanges(b, o)
			reportedBehind = true
		case isHead && b.Copy != o.Copy && t.related(b, o):
			f.Conflict = t.describeCopy(o)
			reportedBehind = false
		case isHead && o.emptyBeside(b):
			needsLaterBackup := t.interrupted(b, o) && !b.End.Time.After(o.End.Time)
			f.Note = foreignNote
			f.Superseded = f.Superseded || needsLaterBackup
		case isHead && t.interrupted(b, o):
			f.Conflict = cmp.Or(f.Conflict, t.describeRecreated(o))
		default:
			f.Note = foreignNote
		}
	}
	return f
}

// lostChangesOf reports whether the cluster of b has lost the changes in o: it has replaced o, was rolled back, or was
// created again with the same cluster ID. An unrelated cluster never had those changes.
func (t *Tree) lostChangesOf(b, o *Branch) bool {
	sameOrigin := b.Copy == o.Copy && t.root(b) == t.root(o)
	rolledBack := sameOrigin && (b.Cause == Rollback || o.Cause == Rollback)
	createdAgain := !b.Copy && o.sameClusterID(b) && o.startTime().Before(b.startTime())
	revisionWentBack := createdAgain && o.End.Revision > b.First
	return t.succeeds(b, o) || rolledBack || revisionWentBack
}

// interrupted reports whether o is a new cluster that was formed with the ID of b after b had begun.
func (t *Tree) interrupted(b, o *Branch) bool {
	reusesID := o.Cause == "" && o.sameClusterID(b) && t.root(o) != t.root(b)
	return reusesID && o.startTime().After(b.startTime())
}

// succeeds reports whether b has taken the place of o, directly or through its ancestors.
func (t *Tree) succeeds(b, o *Branch) bool {
	return slices.ContainsFunc(t.Lineage(b), func(a *Branch) bool { return a.Copy == b.Copy && a.replaces(o) })
}

// describeClaim describes a branch o that claims to succeed the running cluster's.
func (t *Tree) describeClaim(b, o *Branch) string {
	objects := claimName(b.ID)
	if o.ID != "" {
		objects += " and the objects whose names contain " + o.ID
	}
	return fmt.Sprintf("another cluster claims to succeed this one (%s), so a restore must ask which of them to use. If it has replaced this cluster, stop this one. "+
		"If it is only a copy, give it its own --backup-to, and move %s out of %s", t.Describe(o), objects, t.location(o))
}

// describeCopy describes a branch o that is a copy of the running cluster, or the reverse.
func (t *Tree) describeCopy(o *Branch) string {
	return fmt.Sprintf("a copy shares its destination with a cluster that is not one (incarnation %s: %s), so a restore must ask which to use. "+
		"Give the copy a --backup-to of its own, and move the backups of all drills out of the original's destination", o.ID, t.Describe(o))
}

// describeRecreated describes a branch o that has interrupted the running cluster's.
func (t *Tree) describeRecreated(o *Branch) string {
	return fmt.Sprintf("the destination has backups of a later cluster with the same ID (incarnation %s: %s), so a restore must ask which to use. "+
		"The hosts may have started without their volumes. Read any keys that you need from those backups with \"conclave snapshot get\", "+
		"and then move them elsewhere (\"conclave snapshot list\" shows them)", o.ID, t.Describe(o))
}

// describeMissingChanges describes a branch o with changes that the running cluster lacks.
func (t *Tree) describeMissingChanges(b, o *Branch) string {
	verb := "have"
	cause := "from an earlier cluster with the same ID"
	if o.mayBeIn(b) {
		verb = "may have"
		cause = "if any were made after the snapshot that etcd was restored from"
	} else if b.Cause == Rollback {
		cause = "because its disks were rolled back"
	} else if t.root(b) == t.root(o) {
		cause = "from a predecessor"
	}

	// Up to version 0.3.0, a cluster that was rolled back kept storing snapshots in the branch that it had left.
	flags := t.Selector(o)
	last := o.Snapshots[len(o.Snapshots)-1]
	if n := len(o.Segments); b.Cause == Rollback && n > 0 && last.Index == 0 && last.Time.After(o.Segments[n-1].To) {
		flags += " --restore-to " + o.Segments[n-1].To.UTC().Format(time.RFC3339)
	}

	return fmt.Sprintf("the backups %s changes that this cluster lacks, %s (incarnation %s: %s), so a restore must ask which to use. "+
		"These may include revocations, so revoked certificates and deleted users may work again. "+
		"To keep this cluster's state, repeat any such revocations; then move that incarnation's backups elsewhere (\"conclave snapshot list\" shows them), or set --backup-to, and any --restore-from, to a new place. "+
		"Only to go back to that incarnation and lose all of this cluster's later changes, save a snapshot, and restore with --restore-incarnation %s",
		verb, cause, o.ID, t.Describe(o), flags)
}
