package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/conclave-kv/conclave/bootstrap/start"
)

// findLog locates the log of a directory that is only read, if no --wal-dir was specified for it.
func (d *Dir) findLog(id Identity) {
	if d.walFlag == "" {
		d.WAL = cmp.Or(d.logAside(id), d.logElsewhere(id), d.WAL)
	}
}

// checkFiles applies the rules for the database and the log to a directory that is only read.
func (d *Dir) checkFiles(id Identity) error {
	files := start.Directory{
		Path: d.Path, Content: start.Member, Cluster: id.Cluster(),
		History: d.History(id), Database: d.Database(id), Log: d.Log(id),
	}
	if step := start.Local(start.Evidence{Dir: files}); step.Action == start.Refuse {
		return errors.New(step.Problem.Reason) // the remedies are for a start
	}
	return nil
}

// LogAhead returns the data directory whose state file is at path, if its log has entries that the file lacks,
// as after a kill. It returns nil for any other file, and an error if it cannot tell. It takes no lock, so the
// directory may be read-only.
func LogAhead(path string) (*Dir, error) {
	d := dirOfStateFile(path)
	if target, err := filepath.EvalSymlinks(path); err == nil && d == nil {
		d = dirOfStateFile(target)
	}
	if d == nil {
		return nil, nil
	}

	id, _, err := d.Load()
	if err != nil {
		return nil, err
	}
	if ahead, err := d.logAhead(id); !ahead {
		return nil, err
	}
	return d, nil
}

// logAhead reports whether the log has entries that the state file lacks.
func (d *Dir) logAhead(id Identity) (bool, error) {
	if id.WALDir != "" && !d.HasLog() { // this may be a copy, and that log may have grown since
		return false, fmt.Errorf("the member ran with --wal-dir %s: in a copy of the data directory, put a copy of that log at member/wal", id.WALDir)
	}

	r, err := d.Inspect(id)
	if err = cmp.Or(err, d.checkFiles(id)); err != nil {
		return false, err
	}

	lastIndex := max(r.Log.LastIndex, r.Log.StartIndex)
	if lastIndex < r.StateIndex {
		return false, errors.New(strings.Join(r.Troubles, "; "))
	}
	return lastIndex > r.StateIndex, nil
}

// dirOfStateFile returns the directory that has a state file at path, or nil. Its member directory may have been renamed.
func dirOfStateFile(path string) *Dir {
	path, _ = filepath.Abs(path) // it fails only without a working directory
	member := filepath.Dir(filepath.Dir(path))
	d := &Dir{Path: filepath.Dir(member), root: filepath.Base(member), WAL: filepath.Join(member, "wal")}
	if d.StatePath() != path || !exists(d.identityPath()) {
		return nil
	}
	return d
}
