package datadir

import (
	"fmt"
	"path/filepath"

	"github.com/conclave-kv/conclave/raftstore"
)

// ExternalLog returns --wal-dir as an absolute path, or "" if the log is in the member directory.
func (d *Dir) ExternalLog() string {
	if d.walFlag == "" {
		return ""
	}
	path, _ := filepath.Abs(d.walFlag) // it fails only without a working directory
	return path
}

// lacksLogFlag reports whether the member's log is still in its last --wal-dir, but that flag is missing.
func (d *Dir) lacksLogFlag(id Identity) bool {
	return id.WALDir != "" && d.walFlag == "" && !d.HasLog() && At(d.Path, id.WALDir).HasLog()
}

// CheckLogFlag refuses a forgotten --wal-dir, which would otherwise look like a lost log.
func (d *Dir) CheckLogFlag(id Identity) error {
	if d.lacksLogFlag(id) {
		return fmt.Errorf("--data-dir %q has no log, because its member last ran with --wal-dir %s: pass that flag", d.Path, id.WALDir)
	}
	return nil
}

// findLog prepares a directory whose log is only read, and for which no --wal-dir can be given.
func (d *Dir) findLog(id Identity) error {
	if d.lacksLogFlag(id) {
		d.WAL = id.WALDir
	}
	return raftstore.CheckLogOwner(d.WAL, id.Instance, id.NewLog)
}
