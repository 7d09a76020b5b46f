package snapshot

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/backup/restore"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

// A source is an argument that names a snapshot: a file, a backup in a store, or an entire store.
type source struct {
	// path is the file, or the name of the store.
	path string
	// store is nil for a file.
	store backup.Store
	// name is that of a single backup. Otherwise tree is the listing of the store.
	name backup.Name
	tree *branch.Tree
}

// findSource lists the store, if the argument is one.
func findSource(c *cli.Context, arg string) (s source, err error) {
	s.path = arg
	info, statErr := os.Stat(arg)
	isDirectory := statErr == nil && info.IsDir()
	if !isDirectory && !strings.Contains(arg, "://") {
		return s, nil // the caller reports a missing file when it opens it
	}
	if s.store, s.name, err = session.StoreAccess(c).Find(arg); err != nil || s.name != (backup.Name{}) {
		return s, err
	}
	if err = s.list(c); err == nil && len(s.snapshots()) == 0 {
		err = errors.New(cmp.Or(s.describeFiles(), "no backups found in "+s.path))
	}
	return s, err
}

func (s *source) list(c *cli.Context) error {
	store, err := branch.StoreOf(s.store, s.path)
	if err == nil {
		s.path = store.Name
		s.tree, err = branch.Read(c.Context, store)
	}
	return err
}

// describeFiles names the snapshot files in a store that was listed, or returns "" if it has none.
func (s source) describeFiles() string {
	paths, _ := restore.Files(backup.Directory(s.store)) // the listing reports an unreadable directory
	if len(paths) == 0 {
		return ""
	}
	return fmt.Sprintf("%s has snapshot files that are not automatic backups: %q; pass one of them to the snapshot commands "+
		"that read a file, or pass the directory to \"conclave restore\"", s.path, paths)
}

// snapshots returns the snapshots of all branches.
func (s source) snapshots() (all []backup.Stored) {
	for _, b := range s.tree.Branches {
		all = append(all, b.Snapshots...)
	}
	return all
}

// continuous reports whether any of the snapshots is a base for continuous backup.
func continuous(snapshots []backup.Stored) bool {
	return slices.ContainsFunc(snapshots, func(b backup.Stored) bool { return b.Index > 0 })
}

// choose returns the branch that continues all others. Its error is for the commands that lack --restore-incarnation.
func (s source) choose() (branch.Choice, error) {
	choice, err := s.tree.Choose(branch.Request{Manual: true})
	if e, ok := errors.AsType[*branch.AmbiguousError](err); ok {
		text := e.Reason + "\nAppend the name of the backup that you want to the directory, or to the path of the URL. The newest of each incarnation:"
		for _, b := range e.Candidates {
			text += fmt.Sprintf("\n  %s\n      %s", b.Snapshots[len(b.Snapshots)-1].Name, s.tree.Describe(b))
		}
		err = errors.New(text)
	}
	return choice, err
}
