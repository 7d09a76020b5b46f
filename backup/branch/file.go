package branch

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/backup"
)

// A File is a snapshot that is described by its content instead of its name, as from "conclave snapshot save".
type File struct {
	Path string
	// Record is that of its branch. It has only the ID if the cluster has not recorded its origin.
	Record Record
	// End has no time, because a file that was copied later does not show that its cluster has kept running.
	End Mark
	// Date is approximate, and may differ between hosts.
	Date time.Time
}

func (f *File) String() string {
	return fmt.Sprintf("%q (revision %d, saved or copied %s)", f.Path, f.End.Revision, f.Date.UTC().Format(time.RFC3339))
}

// file returns the File of the source, or nil.
func (t *Tree) file() *File {
	if len(t.listings) == 0 {
		return nil
	}
	return t.listings[0].Store.File
}

// addFile makes the source's File a snapshot of its branch.
func (t *Tree) addFile() {
	f := t.file()
	if f == nil {
		return
	}

	b := t.findOrAdd(f.Record.ID, 0)
	if f.Record.Cause != "" {
		b.Record = f.Record
	} else if b.First == 0 {
		b.First = f.End.Revision
	}

	if !b.restorable() {
		b.onlyFile = f
	}
	b.Snapshots = append(b.Snapshots, backup.Stored{Name: backup.Name{Revision: f.End.Revision, Time: f.Date}})
	b.End = b.End.max(f.End)
}

// Outranks reports whether a request is for the tree's backups, and not for f, the newest File in the source's
// directory. The tree does not contain f.
func (t *Tree) Outranks(f *File, r Request) bool {
	if r.Copy {
		t = t.Source()
	}

	selected, _, _ := strings.Cut(r.Selector, ".")
	return slices.ContainsFunc(t.filter((*Branch).restorable), func(b *Branch) bool {
		reaches := b.End.Revision >= f.End.Revision
		switch {
		case r.To != "":
			return true
		case b.ID == f.Record.ID:
			return reaches
		case selected != "":
			return b.ID == selected
		}

		// A file of another cluster may have been left among the backups.
		stray := reaches && slices.Contains(b.stores, 0) && t.Find(f.Record.ID) == nil
		return stray || (reaches && t.succeeds(b, &Branch{Record: f.Record}))
	})
}

// fileHead returns the branch of f. If the stores know of changes that f lacks, the request must select it.
func (t *Tree) fileHead(f *File, r Request) (*Branch, error) {
	b := t.Find(f.Record.ID)
	selector := t.Selector(b)
	if r.Selector != "" && r.Selector != selector {
		return nil, fmt.Errorf("--restore-incarnation %s is out of date, or is not the incarnation of %s: remove the flag",
			r.Selector, f)
	}

	continued := b.End.Revision > f.End.Revision || b.End.Index > f.End.Index
	var newer strings.Builder
	for _, head := range t.heads() {
		if (head == b && continued) || (head != b && !head.empty()) {
			fmt.Fprintf(&newer, "\n  %s", t.Describe(head))
		}
	}
	if newer.Len() == 0 || r.Selector != "" || r.Copy {
		return b, nil
	}

	return nil, fmt.Errorf("the snapshot %s may be out of date, because it lacks the changes of:%s\n"+
		"To restore those, set --restore-from to a location that has only their backups. "+
		"To restore the snapshot, and lose those changes and revocations, pass --restore-incarnation %s", f, &newer, selector)
}
