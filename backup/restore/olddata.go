package restore

import (
	"cmp"
	"errors"
	"time"

	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// OldData is what the data that hosts had before a restore adds to the backups.
type OldData struct {
	// Revision is the highest that any of that data has reached, whatever its cluster.
	Revision int64 `json:"revision,omitempty"`
	// Access is zero if none of that data continues the backups.
	Access Access `json:"access,omitzero"`
}

// Access identifies the users and the ledger of one member's data, as a file from fsm.ExtractAccess.
type Access struct {
	// Successor: the member's cluster was restored or recovered from that of the backups.
	Successor bool `json:"successor,omitempty"`
	// Revision and Index are the position of the data.
	Revision int64  `json:"revision"`
	Index    uint64 `json:"index"`
	// Size and SHA256 are those of the file.
	Size   int64  `json:"size"`
	SHA256 string `json:"sha256"`
}

// Exists reports whether a is not zero.
func (a Access) Exists() bool { return a.SHA256 != "" }

// with returns what a restore takes from o and other. It takes access from only one source, the newest: a merge would
// count a user that is new to a lagging host as deleted.
func (o OldData) with(other OldData) OldData {
	o.Revision = max(o.Revision, other.Revision)
	if other.Access.newerThan(o.Access) {
		o.Access = other.Access
	}
	return o
}

func (a Access) newerThan(b Access) bool {
	if a.Successor != b.Successor {
		return a.Successor
	}
	return cmp.Or(cmp.Compare(a.Revision, b.Revision), cmp.Compare(a.Index, b.Index), cmp.Compare(a.SHA256, b.SHA256)) > 0
}

// ErrNotLater means that a member's data is not later than the backups, or is of a cluster that theirs has replaced.
var ErrNotLater = errors.New("it is not later than the backup")

// WantsAccess reports whether the restore keeps the removals of access that old data records.
func (r Result) WantsAccess() bool { return !r.Copy && !r.ExactAccess }

// CheckLineage returns why a member's data does not continue the backups. origin is the record of that member's
// branch, and end its position. successor is as in Access.
func (r Result) CheckLineage(origin branch.Record, end branch.Mark) (successor bool, err error) {
	head := r.Choice.Head.ID
	if origin.ID == head {
		if comparePositions(end, r.End) <= 0 {
			return false, ErrNotLater
		}
		return false, nil
	}

	if _, replaced := r.Choice.Head.Supersedes[origin.ID]; replaced {
		return false, ErrNotLater
	}

	fork, descends := origin.DescentFrom(head)
	if !descends || origin.Copy {
		return false, errors.New("it belongs to another cluster")
	}

	// A cluster that began with an earlier state may lack users only because it never had them.
	restored := r.At
	if r.Source != r.Choice.Head {
		restored = r.End
	}
	if comparePositions(fork, restored) < 0 {
		return false, errors.New("its cluster was restored or recovered from an earlier state")
	}
	return true, nil
}

func comparePositions(m branch.Mark, p segment.Point) int {
	return cmp.Or(cmp.Compare(m.Revision, p.Revision), cmp.Compare(m.Index, p.Index))
}

// CheckAccess returns an error if a file from fsm.ExtractAccess lacks changes that the backups have. successor is
// the result of CheckLineage.
func (r *Result) CheckAccess(file string, successor bool, now time.Time) error {
	newest, err := r.newestAccess()
	if err != nil {
		return err
	}
	later, err := fsm.ReadAccess(file)
	if err != nil {
		return err
	}

	if successor {
		return later.Replaces(newest, now.Unix())
	}
	return later.Succeeds(newest, now.Unix())
}

// newestAccess returns the access at End. Call it before Complete changes the state.
func (r *Result) newestAccess() (_ *fsm.Access, err error) {
	if r.newest == nil {
		r.newest, err = fsm.ReadAccess(r.Path)
	}
	return r.newest, err
}

// keepOldAccess removes from the state the access that a file from fsm.ExtractAccess no longer has.
func (r *Result) keepOldAccess(a Access, file string) error {
	newest, err := r.newestAccess()
	if err != nil {
		return err
	}
	changes, err := fsm.KeepLaterRevocations(r.Path, file, newest, r.beside)
	if err != nil {
		return err
	}

	r.OldAccess = a
	r.RevokedLater = changes
	if r.Unknown != "" {
		r.Unknown = "the cluster may have continued without that data"
	}
	return nil
}
