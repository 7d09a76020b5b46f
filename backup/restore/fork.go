package restore

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// maxNamed bounds the removals that a refusal names.
const maxNamed = 20

// A Fork is old data of a cluster that has a common ancestor with the backups, but lacks some of their changes. Its access
// cannot replace theirs, so a restore that would undo one of its removals is refused.
type Fork struct {
	// Path is its data directory, and Origin the record of its branch, which may have only the ID.
	Path   string
	Origin branch.Record
	// Access is its newest access. Base has the users with which it began, and is nil if they are unknown.
	Access, Base *fsm.Access
	// Now decides which certificates have expired.
	Now time.Time
}

// AddFork makes Complete check the data of a restored or recovered cluster, if that is related to the backups.
func (r *Result) AddFork(f Fork) (related bool, err error) {
	newest, err := r.newestAccess()
	if err != nil {
		return false, err
	}

	head := r.Choice.Head
	_, replacedHead := f.Origin.Supersedes[head.ID]
	_, fromAncestor := head.Supersedes[f.Origin.Parent]
	sibling := head.Parent != "" && f.Origin.Parent == head.Parent
	fromLineage := f.Origin.Parent == head.ID || sibling || fromAncestor
	related = fromLineage || replacedHead || f.Access.SharesCAs(newest) // data of 0.8.0 may have no record
	if related {
		r.forks = append(r.forks, f)
	}
	return related, nil
}

// checkForks returns an error if the completed state has access that a fork has removed.
func (r *Result) checkForks() error {
	if len(r.forks) == 0 {
		return nil
	}
	restored, err := fsm.ReadAccess(r.Path)
	if err != nil {
		return err
	}

	for _, f := range r.forks {
		removed := restored.RemovedIn(f.Access, cmp.Or(f.Base, restored))
		if r.KeptCAs {
			removed = append(removed, restored.RevokedIn(f.Access, f.Now.Unix())...)
		}
		if len(removed) > 0 {
			return f.refusal(removed)
		}
	}
	return nil
}

func (f Fork) refusal(removed []string) error {
	if more := len(removed) - maxNamed; more > 0 {
		removed = append(removed[:maxNamed], fmt.Sprintf("and %d more", more))
	}
	verb := "has removed"
	if f.Base == nil {
		verb = "has removed, or never had"
	}

	return fmt.Errorf("the restore would bring back access that the cluster in %s %s: %s.\n"+
		"That cluster was restored or recovered, and may lack changes of this backup, so its removals cannot be carried over.\n"+
		"Restore a backup of that cluster instead. Or pass --restore-exact-access on all hosts, and before you let clients in, "+
		"repeat these removals and all others that were made after the backup", f.Path, verb, strings.Join(removed, ", "))
}
