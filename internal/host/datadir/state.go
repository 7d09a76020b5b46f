package datadir

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// CheckOwnState returns an error if state, which is not empty, comes from a file that has replaced the
// member's own. The member would apply its log to data that the log does not continue.
func (d *Dir) CheckOwnState(id Identity, state *fsm.View) error {
	_, listed := state.Members.Get(id.MemberID)
	var what string
	switch {
	case id.Incarnation != "" && state.Incarnation == id.Incarnation:
		return nil
	case id.Incarnation != "" && state.Incarnation != "":
		what = fmt.Sprintf("another cluster: its incarnation is %s, and this member's is %s", state.Incarnation, id.Incarnation)
	case id.StateHasIncarnation:
		what = "another cluster, or an old copy: it lacks this member's incarnation ID"
	case !id.Joining && !listed && !state.Members.Removed(id.MemberID):
		what = "another cluster: it does not list this member"
	default:
		return nil
	}
	return fmt.Errorf("%s is the database of %s. Put the member's own file back. "+
		"If that is lost and the other members have a quorum, run \"conclave member readmit %s\" there, move --data-dir and any --wal-dir aside, and start with the flags that the command prints. "+
		"To restore a snapshot instead, stop all members, and run \"conclave snapshot restore\" for a new --data-dir",
		d.StatePath(), what, id.Name)
}

// LogAhead returns the data directory whose state file is at path, if its log has entries that the file lacks,
// as after a kill. It returns nil for any other file. It takes no lock, so the directory may be read-only.
func LogAhead(path string) (*Dir, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	d := At(filepath.Join(path, "..", "..", ".."), "")
	if d.StatePath() != path || !IsDataDir(d.Path) {
		return nil, nil
	}
	id, _, err := d.Load()
	if err != nil {
		return nil, err
	}
	if err := d.findLog(id); err != nil {
		return nil, err
	}
	report, err := raftstore.Inspect(d.WAL)
	if err != nil {
		return nil, err
	}
	if report.Log.LastIndex == 0 && len(report.Troubles) > 0 { // too damaged to tell
		return nil, errors.New(report.Troubles[0])
	}
	state, err := fsm.Inspect(path)
	if err != nil || report.Log.LastIndex <= state.Index {
		return nil, err
	}
	return d, nil
}
