package datadir

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-kv/conclave/bootstrap/formation"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

// Dir is a data directory.
type Dir struct {
	Path string
	WAL  string // the directory of the log
	// OnStep is called after each step of a swap. Tests simulate crashes in it.
	OnStep func(step string)

	walFlag string // --wal-dir; empty: the log is in the member directory
	root    string // the member directory, relative to Path; empty: memberDir
	created bool   // by this process
	lock    *durable.DirLock
}

// At returns the data directory at path without locking it. wal is --wal-dir, or empty.
func At(path, wal string) *Dir {
	wal = cmp.Or(strings.TrimRight(wal, "/"), wal) // a swap appends suffixes to get directories beside it
	absWAL, _ := filepath.Abs(wal)                 // it fails only without a working directory
	if defaultWAL, err := filepath.Abs(filepath.Join(path, memberDir, "wal")); err == nil && absWAL == defaultWAL {
		wal = "" // the log moves with the member directory
	}
	return &Dir{Path: path, WAL: cmp.Or(wal, filepath.Join(path, memberDir, "wal")), walFlag: wal}
}

// memberDir has all files of a member except its certificates.
const memberDir = "member"

func (d *Dir) memberPath(elem ...string) string {
	return filepath.Join(d.Path, cmp.Or(d.root, memberDir), filepath.Join(elem...))
}

func (d *Dir) identityPath() string { return d.memberPath("identity.json") }

// ClaimsPath returns the file that records which members have started.
func (d *Dir) ClaimsPath() string { return d.memberPath("claims.json") }

// formationFile is outside the member directory, because it outlasts a member that is discarded or removed.
const formationFile = "formation.json"

// FormationPath returns the file with this host's consent to form a cluster.
func (d *Dir) FormationPath() string { return filepath.Join(d.Path, formationFile) }

// MarkTicketUsed records in that file, if it exists, that a member has run. Without the built-in CA, MemberDeleted
// has no other evidence.
func (d *Dir) MarkTicketUsed() error {
	r, err := formation.Load(d.FormationPath())
	if err != nil || r.Instance == "" || r.Used {
		return err
	}
	r.Used = true
	return r.Save(d.FormationPath())
}

// RepairsPath returns the file with the history of repairs and scrubs.
func (d *Dir) RepairsPath() string { return d.memberPath("repairs.json") }

// AddressesPath returns the path of the cache of the peers' addresses.
func (d *Dir) AddressesPath() string { return d.memberPath("addresses.json") }

// StatePath returns the state file.
func (d *Dir) StatePath() string { return d.memberPath("snap", "db") }

// BackupPath returns the directory in which backups are staged.
func (d *Dir) BackupPath() string { return d.memberPath("backup") }

// PKIPath returns the directory with the certificates of the built-in CA.
func (d *Dir) PKIPath() string { return filepath.Join(d.Path, "pki") }

// Open creates the directory if it is missing, and locks it. Callers that write a member's
// files call Protect first.
func Open(path, wal string) (*Dir, error) {
	if err := CheckOwners(path, wal, os.Geteuid()); err != nil {
		return nil, err
	}

	d := At(path, wal)
	info, err := os.Stat(path)
	if d.created = errors.Is(err, fs.ErrNotExist); d.created {
		err = durable.MkdirAll(path, 0o700)
	} else if err == nil && !info.IsDir() {
		return nil, fmt.Errorf("--data-dir %q is not a directory; specify another path", path)
	}

	if err == nil {
		d.lock, err = durable.Lock(path)
	}
	switch {
	case errors.Is(err, durable.ErrInUse):
		return nil, fmt.Errorf("--data-dir %q: %w; stop that process or use another directory", path, err)
	case err != nil:
		return nil, fmt.Errorf("--data-dir %q: %w", path, durable.Explain(err, path))
	}

	// If root's command is interrupted, the member's user must still be able to take the lock.
	_ = d.chownToOwner(filepath.Join(path, ".lock"))
	return d, nil
}

// Close unlocks the directory. It also removes the directory if this process created it and it
// is empty.
func (d *Dir) Close() error {
	err := d.lock.Unlock()
	if d.created {
		_ = os.Remove(d.Path) // fails on a directory in use, as intended
	}
	return err
}

// Load reads the identity. ok is false if no member uses the directory.
func (d *Dir) Load() (id Identity, ok bool, err error) {
	if d.ResetPending() {
		return Identity{}, false, fmt.Errorf("--data-dir %q contains an interrupted `conclave reset`; "+
			"run that again, or start the member to finish it", d.Path)
	}

	raw, err := durable.ReadChecked(d.identityPath())
	if errors.Is(err, fs.ErrNotExist) {
		return Identity{}, false, d.checkUnused()
	}
	if err != nil {
		return Identity{}, false, fmt.Errorf("--data-dir %q: %w", d.Path, err)
	}

	if err := json.Unmarshal(raw, &id); err != nil {
		return Identity{}, false, fmt.Errorf("--data-dir %q: %s is damaged: %w", d.Path, d.identityPath(), err)
	}
	if id.Format > ChecksumFormat {
		return Identity{}, false, fmt.Errorf("--data-dir %q was written by a newer version (format %d, this binary supports up to %d); start it with that version", d.Path, id.Format, ChecksumFormat)
	}
	return id, true, nil
}

// checkUnused refuses a directory that has the data of another product's member. A killed start
// of conclave leaves nothing there, or an incomplete identity.
func (d *Dir) checkUnused() error {
	if d.recoverySwap("").committed() {
		return fmt.Errorf("--data-dir %q contains an interrupted `conclave recover`; run that again, or start the member to finish it", d.Path)
	}
	if exists(filepath.Join(d.Path, restoreDir)) {
		return fmt.Errorf("--data-dir %q contains an interrupted `conclave snapshot restore`; run that again, or abandon it with `conclave reset`", d.Path)
	}

	entries, err := os.ReadDir(filepath.Dir(d.identityPath()))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("--data-dir %q: %w", d.Path, err)
	}
	if d.holdsEtcd() {
		return fmt.Errorf("--data-dir %q contains an etcd member; start conclave on it to take it over", d.Path)
	}
	if exists(durable.CopyPath(d.identityPath())) && d.CheckState() == nil {
		return fmt.Errorf("--data-dir %q has lost %s, but still has the database; keep the directory. If the other members have a quorum, run \"conclave member readmit NAME\" there, "+
			"run \"conclave reset\" here, and start this host with the flags that readmit prints (--initial-cluster-state existing). "+
			"If this was the only member, run \"%s --keep-cas\", and start it with that --data-dir", d.Path, d.identityPath(), d.restoreDatabaseCommand())
	}

	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), "."+filepath.Base(d.identityPath())) {
			return fmt.Errorf("--data-dir %q contains a member directory without a conclave identity, possibly from etcd; "+
				"if etcd ran with --wal-dir, pass the same here; otherwise keep the directory, and use another one", d.Path)
		}
	}
	return nil
}

// CheckState returns an error if there is no state file. A file is empty if the disk was full,
// or the process ended, while the member created it.
func (d *Dir) CheckState() error {
	info, err := os.Stat(d.StatePath())
	if err == nil && info.Size() == 0 {
		return &fs.PathError{Op: "stat", Path: d.StatePath(), Err: errors.New("the file is empty")}
	}
	return err
}

// Save writes the identity, which assigns the directory to this member. The identity is written before any
// other file, so that no file is ever without an owner.
func (d *Dir) Save(id Identity) error {
	raw, err := json.MarshalIndent(id, "", "  ")
	if err != nil {
		return err
	}

	err = durable.MkdirAll(filepath.Dir(d.identityPath()), 0o700)
	if err == nil {
		err = durable.WriteChecked(d.identityPath(), append(raw, '\n'), 0o600)
	}
	for _, dir := range []string{filepath.Dir(d.StatePath()), d.WAL} {
		if err == nil {
			err = durable.MkdirAll(dir, 0o700)
		}
	}

	if err != nil {
		return fmt.Errorf("--data-dir %q: %w", d.Path, err)
	}
	return nil
}

// Discard undoes Save after a refused start. It keeps a directory that has a log or a state
// file, because a member uses it.
func (d *Dir) Discard() (removed bool) {
	if d.HasLog() {
		return false
	}
	if _, err := os.Stat(d.StatePath()); !errors.Is(err, fs.ErrNotExist) {
		return false
	}
	removed = os.RemoveAll(filepath.Dir(d.identityPath())) == nil
	_ = os.Remove(d.WAL) // with --wal-dir it is elsewhere; it was created by this start, and is still empty
	return removed
}

// HasLog reports whether any part of a log exists.
func (d *Dir) HasLog() bool {
	entries, err := os.ReadDir(d.WAL)
	unreadable := err != nil && !errors.Is(err, fs.ErrNotExist)
	return slices.ContainsFunc(entries, mayBeLog) || unreadable
}

// LogDirEmpty reports whether the log's directory is missing or has no entry at all, as when its volume is not
// mounted. A new disk that is mounted there has at least lost+found.
func (d *Dir) LogDirEmpty() bool {
	entries, err := os.ReadDir(d.WAL)
	return len(entries) == 0 && (err == nil || errors.Is(err, fs.ErrNotExist))
}

// Wipe removes all files of a member, and from --wal-dir only its log. It removes the identity
// last: a directory with files of a member but no identity is refused.
func (d *Dir) Wipe() error {
	if err := wal.Remove(d.WAL); err != nil {
		return err
	}

	entries, err := os.ReadDir(d.memberPath())
	if err != nil {
		return err
	}
	for _, e := range entries {
		if path := d.memberPath(e.Name()); path != d.identityPath() {
			if err := os.RemoveAll(path); err != nil {
				return err
			}
		}
	}
	return os.RemoveAll(d.memberPath())
}

// IsDataDir reports whether path is the data directory of a member.
func IsDataDir(path string) bool { return exists(At(path, "").identityPath()) }

// HasMember reports whether a data directory has a member that has run, and has not been removed.
func HasMember(path string) bool {
	id, _, err := At(path, "").Load()
	return err == nil && id.Started && id.Removed == ""
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func hex(id uint64) string { return strconv.FormatUint(id, 16) }

// Publish tells commands on this host what the process that has locked the directory is waiting for.
func (d *Dir) Publish(note []byte) { d.lock.SetNote(note) }

// Published returns what the process that uses the directory at path has published, or nil.
func Published(path string) []byte { return durable.LockNote(path) }
