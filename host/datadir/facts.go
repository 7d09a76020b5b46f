package datadir

import (
	"cmp"
	"path/filepath"

	"github.com/conclave-kv/conclave/bootstrap/formation"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// The functions in this file only collect facts about the directory. Package start makes the decisions.

// History returns the facts about the directory that are in its identity.
func (d *Dir) History(id Identity) start.History {
	path, _ := filepath.Abs(d.Path) // it fails only without a working directory
	inherits := id.Origin != nil || id.Predecessor != "" || id.Recovered != nil
	h := start.History{
		AbsPath: path, Instance: id.Instance, StartCount: id.StartCount,
		Unstarted: !id.Started || (id.Recovered != nil && id.Starts == ""),
		Joined:    id.Joining, StartedEmpty: !inherits && !id.Joining, Drill: id.Origin != nil && id.Origin.Copy,
	}
	if id.Recovered != nil && id.Recovered.Kept != "" {
		h.KeptDir = filepath.Join(path, id.Recovered.Kept)
	}
	if IsKept(path) {
		h.KeptBy = filepath.Dir(path)
	}
	return h
}

// Database describes the state file, without reading its keys.
func (d *Dir) Database(id Identity) start.Database {
	if d.lock == nil && Published(d.Path) != nil { // a reader would lock the starting member out of the file
		return start.Database{}
	}
	state, err := fsm.Peek(d.StatePath())
	if err != nil || state.Index == 0 {
		return start.Database{}
	}
	return d.DatabaseWith(id, state.Incarnation, state.Members)
}

// DatabaseWith is Database for a state file that is open, and not empty.
func (d *Dir) DatabaseWith(id Identity, incarnation string, members *fsm.Members) start.Database {
	_, listed := members.Get(id.MemberID)
	return start.Database{
		Path: d.StatePath(), Known: true, Incarnation: incarnation, Members: len(members.All()),
		ListsMember: listed || members.Removed(id.MemberID), NeedsIncarnation: id.StateHasIncarnation,
	}
}

// Log describes the log. It reads entries only before the first start after a restore.
func (d *Dir) Log(id Identity) start.Log {
	log := start.Log{
		Path: d.WAL, External: d.walFlag != "", PreviousPath: d.logElsewhere(id),
		Owner: raftstore.LogOwner(d.WAL), New: id.NewLog,
	}
	if log.New && log.Owner == "" {
		report, err := raftstore.Inspect(d.WAL)
		log.Used = err == nil && report.GetLog().GetLastIndex() > fsm.ImportIndex
	}
	return log
}

// logElsewhere returns start.Log.Elsewhere if --wal-dir was added or removed. If it was only changed, the log's
// disk may have been replaced, and the member repairs the log.
func (d *Dir) logElsewhere(id Identity) string {
	previous := cmp.Or(id.WALDir, d.memberPath("wal"))
	toggled := (id.WALDir == "") != (d.walFlag == "")
	if !toggled || d.HasLog() || !At(d.Path, previous).HasLog() {
		return ""
	}
	return previous
}

// ExternalLog returns --wal-dir as an absolute path, or "" if the log is in the member directory.
func (d *Dir) ExternalLog() string {
	if d.walFlag == "" {
		return ""
	}
	path, _ := filepath.Abs(d.walFlag) // it fails only without a working directory
	return path
}

// MemberDeleted reports whether the directory has no member, but still has files of one that has run. That is
// the result of deleting DATA_DIR/member, which is the usual way to reset a member of etcd.
func (d *Dir) MemberDeleted() bool {
	if _, found, err := d.Load(); found || err != nil || d.NeedsTakeOver() {
		return false
	}
	if ticket, _ := formation.Load(d.FormationPath()); ticket.Used { // package join reports a damaged file
		return true
	}
	joined, err := pki.Joined(d.Path) // a host with a join token gets its certificates before its identity
	return d.hasMirror() && joined == nil && err == nil
}
