package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// CheckOwnState returns an error if a state file with this incarnation and these members, which is not empty, has
// replaced the member's own. The member would apply its log to data that the log does not continue.
func (d *Dir) CheckOwnState(id Identity, incarnation string, members *fsm.Members) error {
	_, listed := members.Get(id.MemberID)
	var what string
	switch {
	case id.Incarnation != "" && incarnation == id.Incarnation:
		return nil
	case id.Incarnation != "" && incarnation != "":
		what = fmt.Sprintf("another cluster: its incarnation is %s, and this member's is %s", incarnation, id.Incarnation)
	case id.StateHasIncarnation:
		what = "another cluster, or an old copy: it lacks this member's incarnation ID"
	case !id.Joining && !listed && !members.Removed(id.MemberID):
		what = "another cluster: it does not list this member"
	default:
		return nil
	}
	return fmt.Errorf("%s is the database of %s. Put the member's own file back. "+
		"If that is lost and the other members have a quorum, run \"conclave member readmit %s\" there, move --data-dir and any --wal-dir aside, and start with the flags that the command prints. "+
		"To restore a snapshot instead, stop all members, and run \"conclave snapshot restore\" for a new --data-dir",
		d.StatePath(), what, id.Name)
}

// checkOwnFile is CheckOwnState for a stopped member. It leaves an unreadable file to the caller, which opens it next.
func (d *Dir) checkOwnFile(id Identity) error {
	if state, err := fsm.Inspect(d.StatePath()); err == nil && state.Index > 0 {
		return d.CheckOwnState(id, state.Incarnation, state.Members)
	}
	return nil
}

// LogAhead returns the data directory whose state file is at path, if its log has entries that the file lacks,
// as after a kill. It returns nil for any other file, and an error if it cannot tell. It takes no lock, so the
// directory may be read-only.
func LogAhead(path string) (*Dir, error) {
	d := around(path)
	if target, err := filepath.EvalSymlinks(path); err == nil && d == nil {
		d = around(target)
	}
	if d == nil {
		return nil, nil
	}
	id, _, err := d.Load()
	if err != nil {
		return nil, err
	}
	if id.WALDir != "" && !d.HasLog() { // this may be a copy, and that log may have grown since
		return nil, fmt.Errorf("the member ran with --wal-dir %s: in a copy of the data directory, put a copy of that log at member/wal", id.WALDir)
	}
	r, err := d.Inspect(id)
	if err = cmp.Or(err, d.findLog(id), d.checkOwnFile(id)); err != nil {
		return nil, err
	}
	switch end := max(r.Log.LastIndex, r.Log.StartIndex); {
	case end > r.StateIndex:
		return d, nil
	case end < r.StateIndex:
		return nil, errors.New(strings.Join(r.Troubles, "; "))
	}
	return nil, nil
}

// around returns the directory that has a state file at path, or nil. Its member directory may have been renamed.
func around(path string) *Dir {
	path, _ = filepath.Abs(path) // it fails only without a working directory
	member := filepath.Dir(filepath.Dir(path))
	d := &Dir{Path: filepath.Dir(member), root: filepath.Base(member), WAL: filepath.Join(member, "wal")}
	if d.StatePath() != path || !exists(d.identityPath()) {
		return nil
	}
	return d
}
