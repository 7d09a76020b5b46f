package branch

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/backup/segment"
)

// A Request says what to restore.
type Request struct {
	// Selector is --restore-incarnation. If it is empty, one branch must continue all others.
	Selector string
	// Time is the target, or zero for the newest state. To is the value of --restore-to that it was parsed
	// from.
	Time time.Time
	To   string
	// Copy says that the new cluster will run beside the one in the source.
	Copy bool
	// Manual says that the request comes from a command, so it cannot be left over in a configuration file.
	Manual bool
	// Former is the cluster that the host remembers, or nil.
	Former *Former
}

// A Choice is the branch that a restore continues.
type Choice struct {
	Head *Branch
	// Selector is the value of --restore-incarnation that chooses Head.
	Selector string
	// Abandoned describes the related branches with changes that Head lacks.
	Abandoned []string
	// Newest is the highest revision that clients are known to have seen.
	Newest int64

	tree *Tree
	// next is the record of the new cluster, as far as the tree determines it.
	next Record
}

// ErrNoBackups means that the stores have nothing to restore.
var ErrNoBackups = errors.New("no backups found")

// An AmbiguousError means that the operator must choose a branch.
type AmbiguousError struct {
	// Selectors are those of the candidates, the one with the latest backup first.
	Selectors []string
	// Candidates are in the same order. Reason is the error message without the candidates and the remedy.
	Candidates []*Branch
	Reason     string
	text       string
}

func (e *AmbiguousError) Error() string { return e.text }

// Choose returns the branch to restore. Error: *AmbiguousError.
func (t *Tree) Choose(r Request) (c Choice, err error) {
	c.tree = t
	if r.Copy { // earlier copies are at the destination
		c.tree = t.Source()
	} else if !r.Manual && r.To != "" && slices.Contains(t.targets(), r.To) {
		return c, fmt.Errorf("--restore-to %q is left over from an earlier restore, as recorded in %s; remove the flag to restore the newest state, or specify a new time with its date", r.To, t.names())
	}

	if c.Head, err = c.tree.head(r); err != nil {
		return c, err
	}
	// Store 0 is the source of the restore, and store 1 is the destination of the new cluster's backups.
	if own := t.Find(c.Head.ID); r.Copy && own != nil && slices.Contains(own.stores, 1) {
		return c, fmt.Errorf("--restore-copy requires a --backup-to of its own, but %s has backups of the original (incarnation %s); to replace the original instead, remove the flag", t.listings[1].Store.Name, own.ID)
	}
	if !r.Copy && t.precedes(c.Head, r.Former) {
		if r.Selector == "" && r.To == "" { // either flag asks for an earlier state
			return c, t.outdatedError(r.Former)
		}
		c.Abandoned = append(c.Abandoned, r.Former.String())
	}

	c.Selector = c.tree.Selector(c.Head)
	c.next = Record{Cause: Restore, Copy: r.Copy}
	if !r.Copy {
		targets := slices.DeleteFunc(append(t.targets(), r.To), func(to string) bool { return to == "" })
		c.next.Targets = targets[max(len(targets)-maxAncestry, 0):]
	}

	heads := c.tree.heads()
	for _, b := range c.tree.filter(func(b *Branch) bool { return c.tree.related(b, c.Head) }) {
		c.Newest = max(c.Newest, b.End.Revision, b.First)
		if b != c.Head && slices.Contains(heads, b) {
			c.Abandoned = append(c.Abandoned, c.tree.Describe(b))
		}
		if !r.Copy {
			c.next.abandon(b)
		}
	}

	// A copy replaces the earlier copies at the destination. If each host has its own destination, the hosts
	// would list different ones, so they are ignored.
	for _, b := range t.filter(func(b *Branch) bool { return r.Copy && slices.Contains(b.stores, 1) && !t.listings[1].Store.Own }) {
		c.Newest = max(c.Newest, b.End.Revision, b.First)
		if b.Copy {
			c.next.abandon(b)
		}
	}
	return c, nil
}

// abandon makes r supersede b, and all branches that b supersedes.
func (r *Record) abandon(b *Branch) {
	if b.ID == "" {
		return
	}
	r.supersede(b.ID, b.End)
	for id, end := range b.Supersedes {
		r.supersede(id, end)
	}
}

// targets returns the values of --restore-to that were used, each once.
func (t *Tree) targets() (all []string) {
	for _, l := range t.listings {
		var used []string
		for _, c := range l.Claims {
			used = append(append(used, c.Earlier...), c.To)
		}
		for _, r := range l.Records {
			used = append(used, r.Targets...)
		}
		for _, to := range used {
			if !slices.Contains(all, to) {
				all = append(all, to)
			}
		}
	}
	return all
}

func (t *Tree) names() string {
	var names []string
	for _, l := range t.listings {
		names = append(names, l.Store.Name)
	}
	return strings.Join(slices.Compact(names), " and ")
}

func (b *Branch) restorable() bool { return len(b.Snapshots) > 0 }

// head returns the branch that a request selects, or else the one that continues all others.
func (t *Tree) head(r Request) (*Branch, error) {
	if f := t.file(); f != nil {
		return t.fileHead(f, r)
	}

	id, _, _ := strings.Cut(r.Selector, ".")
	b := t.Find(id)
	heads := t.heads()
	switch {
	case t.find((*Branch).restorable) == nil:
		return nil, t.noBackupsError()
	case r.Selector == "" && len(heads) == 1 && heads[0].restorable():
		if own := t.displaced(heads[0], r.Former); own != nil {
			return nil, t.ambiguousError(own, "cannot choose among the backups in %s, because the newest are not of this host's former cluster", t.names())
		}
		return heads[0], nil
	case r.Selector == "" && len(heads) == 1:
		return nil, t.ambiguousError(nil, "the newest cluster has no backups in %s. If it stores them elsewhere, restore from there", t.names())
	case r.Selector == "":
		return nil, t.ambiguousError(nil, "cannot choose among the backups in %s, because no cluster continues all others", t.names())
	case b == nil || !b.restorable():
		return nil, t.ambiguousError(nil, "--restore-incarnation %s has no backups in %s", r.Selector, t.names())
	case r.Selector != t.Selector(b) && !r.Manual:
		return nil, t.ambiguousError(b, "--restore-incarnation %s is out of date, because %s has a successor of that incarnation. Remove the flag to restore the newest state", r.Selector, t.names())
	}
	return b, nil
}

func (t *Tree) noBackupsError() error {
	var namingHint string
	if len(t.listings) > 0 && t.listings[0].Store.Directory != "" {
		namingHint = "snapshot files must be uncompressed, and named *.db or *.db.age; "
	}
	return fmt.Errorf("%w in %s; if other hosts have them, copy them there; "+
		"%sonly to create a new, empty cluster, start without --restore-from", ErrNoBackups, t.names(), namingHint)
}

// ambiguousError returns an error that lists the candidates: the heads that have backups, the nearest branch with
// backups before each other head, and extra, unless that is nil.
func (t *Tree) ambiguousError(extra *Branch, format string, args ...any) error {
	heads := t.heads()
	e := &AmbiguousError{}
	var unrestorable, options strings.Builder
	for _, b := range slices.Backward(t.Branches) {
		isHead := slices.Contains(heads, b)
		successors := t.filter(b.supersededBy)
		if isHead && !b.restorable() {
			fmt.Fprintf(&unrestorable, "\n  Not restorable: %s", t.Describe(b))
		} else if b.restorable() && (b == extra || !slices.ContainsFunc(successors, (*Branch).restorable)) {
			e.Selectors = append(e.Selectors, t.Selector(b))
			e.Candidates = append(e.Candidates, b)
			fmt.Fprintf(&options, "\n  --restore-incarnation %s\n      %s", t.Selector(b), t.Describe(b))
		}
	}

	e.Reason = fmt.Sprintf(format, args...) + unrestorable.String()
	e.text = e.Reason + "\nTo restore one of these, and lose the changes and revocations that only the others have, pass its flag:" + options.String()
	if len(t.listings) > 1 && t.listings[1].Store.Name != t.listings[0].Store.Name {
		e.text += fmt.Sprintf("\nIf this is a drill or a copy of the cluster in %s, pass --restore-copy instead.", t.listings[0].Store.Name)
	}
	return e
}

// Locate returns the branch that was current at a target: b, or else one of its ancestors.
func (t *Tree) Locate(b *Branch, target segment.Target) *Branch {
	for _, o := range t.Lineage(b) {
		if o.restorable() {
			b = o
		}
		if o.startedBy(target) {
			break
		}
	}
	return b
}

// startedBy reports whether the branch had begun at a target. The zero target means the newest state.
func (b *Branch) startedBy(target segment.Target) bool {
	if target.Revision != 0 {
		return target.Revision >= b.First
	}
	return target.Time.IsZero() || target.Time.Unix() >= b.startTime().Unix()
}

// startTime returns the earliest time at which the branch is known to have existed.
func (b *Branch) startTime() time.Time {
	if b.restorable() && b.Snapshots[0].Time.Before(b.At) {
		return b.Snapshots[0].Time
	}
	return b.At
}

// Window returns the branch and the window that contain a target. Error: segment.ErrOutside.
func (c Choice) Window(target segment.Target) (*Branch, segment.Window, error) {
	t := c.tree
	b := t.Locate(c.Head, target)
	w, err := segment.Find(b.Windows(), target)
	if err == nil {
		return b, w, nil
	}

	err = fmt.Errorf("incarnation %s in %s: %w", b.ID, t.location(b), err)
	for _, o := range t.filter(func(o *Branch) bool { return target != segment.Target{} && o.restorable() && t.related(o, b) }) {
		if _, outside := segment.Find(o.Windows(), target); outside == nil {
			err = fmt.Errorf("%w\nAnother incarnation has that time. To restore it, pass --restore-incarnation %s (%s)", err, t.Selector(o), t.Describe(o))
		}
	}
	return b, w, err
}

// Incarnation returns the incarnation ID of the cluster that wrote the chosen branch.
func (c Choice) Incarnation() string { return c.tree.incarnation(c.Head) }

// ForkFrom returns the point at which the chosen branch's lineage left an ancestor, or zero if that is
// unknown.
func (c Choice) ForkFrom(ancestor *Branch) Mark {
	for _, b := range c.tree.Lineage(c.Head) {
		if b.Parent == ancestor.ID {
			return b.Fork
		}
	}
	return Mark{}
}

// Record returns the record of a cluster that is restored now from a state of parent. It has no ID yet.
func (c Choice) Record(parent *Branch, fork segment.Point, first int64, now time.Time) Record {
	r := c.next
	r.Parent = parent.ID
	r.Cluster = parent.Snapshots[0].Cluster
	r.Fork = Mark(fork)
	r.First = first
	r.At = now.UTC().Truncate(time.Second)
	// If each host has its own store, another host may have a later snapshot of the same state. That must not
	// count as growth of the abandoned branch, so its end gets the current time.
	r.Supersedes = maps.Clone(r.Supersedes)
	for id := range r.Supersedes {
		if c.tree.Find(id) != nil {
			r.supersede(id, Mark{Time: r.At})
		}
	}
	return r
}
