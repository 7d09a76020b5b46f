package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

const (
	// resetFile has a pendingReset from before the first move until after the last.
	resetFile = "reset.part"
	// asidePrefix and a number name the directories that a reset moves files to. They are inside the data
	// directory and --wal-dir, because those may be mount points.
	asidePrefix = "before-reset-"
)

// memberEntries are the entries of a data directory that a reset moves, in that order. Older versions ignore
// resetFile, and would finish a swap whose member directory is missing, so the staged members are first.
var memberEntries = []string{
	recoverDir, restoreDir, memberDir, memberDir + etcdSuffix, "pki", durable.CopyPath(formationFile), formationFile,
}

// Aside names the directories to which a reset moves files. They work as --data-dir and --wal-dir. A name is empty
// if there is nothing to move.
type Aside struct{ Data, Log string }

// pendingReset has all that is needed to finish a reset, whatever the flags of the next process.
type pendingReset struct {
	Number int    `json:"number"`
	WALDir string `json:"wal_dir,omitempty"`
	// KeepEtcd leaves the files of a takeover in place.
	KeepEtcd bool `json:"keep_etcd,omitempty"`
}

func (r pendingReset) pathIn(dir string) string {
	return filepath.Join(dir, asidePrefix+strconv.Itoa(r.Number))
}

func (d *Dir) resetPath() string { return filepath.Join(d.Path, resetFile) }

// MemberFiles returns the files and directories that SetAside would move, except those in --wal-dir.
func (d *Dir) MemberFiles() (paths []string) {
	for _, name := range memberEntries {
		if path := filepath.Join(d.Path, name); exists(path) {
			paths = append(paths, path)
		}
	}
	return paths
}

// PlanAside returns what SetAside would return, and changes nothing.
func (d *Dir) PlanAside() (Aside, error) {
	_, aside, err := d.planReset()
	return aside, err
}

func (d *Dir) planReset() (r pendingReset, aside Aside, err error) {
	files := d.MemberFiles()
	for _, path := range append(files, d.memberPath("snap"), d.memberPath("wal")) {
		if isMountPoint(path) {
			return r, aside, fmt.Errorf("--data-dir %q cannot be reset, because %s is a mount point, or a link to another "+
				"file system: mount disks at --data-dir and --wal-dir instead, or use a new --data-dir", d.Path, path)
		}
	}

	r.Number = lastReset(d.Path) + 1
	if d.walFlag != "" && !Contains(d.memberPath(), d.WAL) {
		log, err := wal.Files(d.WAL)
		if err != nil {
			return r, aside, fmt.Errorf("--wal-dir %q: %w", d.WAL, err)
		}
		if len(log) > 0 {
			r = pendingReset{Number: max(r.Number, lastReset(d.WAL)+1), WALDir: d.ExternalLog()}
			aside.Log = r.pathIn(d.WAL)
		}
	}

	if len(files) > 0 {
		aside.Data = r.pathIn(d.Path)
	}
	return r, aside, nil
}

// SetAside moves the member's data, certificates and log out of the way, so that the locked directory counts as
// empty. It deletes nothing, and leaves all other files in place. After a crash, ResumeReset finishes the work.
func (d *Dir) SetAside() (Aside, error) { return d.setAside(false) }

// FinishDeletion is SetAside after MemberDeleted, but leaves EtcdFiles in place: the directory may be halfway back
// to etcd, and must not form an empty cluster then.
func (d *Dir) FinishDeletion() (Aside, error) { return d.setAside(true) }

func (d *Dir) setAside(keepEtcd bool) (Aside, error) {
	r, aside, err := d.planReset()
	if err != nil || aside == (Aside{}) {
		return aside, err
	}
	r.KeepEtcd = keepEtcd

	// A read-only or full disk must fail here, while the member can still start.
	for _, dir := range []string{aside.Log, aside.Data} {
		if dir == "" {
			continue
		}
		if err := durable.MkdirAll(dir, 0o700); err != nil {
			return Aside{}, err
		}
	}
	if err := d.chownToOwner(aside.Log, aside.Data); err != nil {
		return Aside{}, err
	}

	raw, err := json.Marshal(r)
	if err != nil {
		return Aside{}, err
	}
	// The member's user must be able to read the file, even if root has written it.
	if err := durable.WriteFile(d.resetPath(), raw, 0o644); err != nil {
		return Aside{}, err
	}
	if err := d.chownToOwner(d.resetPath()); err != nil {
		return Aside{}, err
	}
	d.step("committed")

	return aside, d.finishReset(r)
}

// ResetPending reports whether SetAside was interrupted.
func (d *Dir) ResetPending() bool { return exists(d.resetPath()) }

// ResumeReset finishes an interrupted SetAside in a locked directory, if there is one.
func (d *Dir) ResumeReset() error {
	raw, err := os.ReadFile(d.resetPath())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var r pendingReset
	if err == nil {
		err = json.Unmarshal(raw, &r)
	}
	if err == nil {
		err = d.finishReset(r)
	}
	if err != nil {
		return fmt.Errorf("--data-dir %q: finish an interrupted `conclave reset`: %w", d.Path, err)
	}
	return nil
}

// finishReset moves the log last, so that the member never exists without its vote.
func (d *Dir) finishReset(r pendingReset) error {
	files := slices.DeleteFunc(d.MemberFiles(), func(path string) bool { return r.KeepEtcd && path == d.EtcdFiles() })
	if r.WALDir != "" {
		if _, err := os.Stat(r.pathIn(r.WALDir)); err != nil {
			return fmt.Errorf("%w; check that the disk of --wal-dir is mounted; if it is lost, use a new --data-dir", err)
		}
		log, err := wal.Files(r.WALDir)
		if err != nil {
			return err
		}
		files = slices.Concat(files, log)
	}

	for _, path := range files {
		name := filepath.Base(path)
		if err := move(path, filepath.Join(r.pathIn(filepath.Dir(path)), name)); err != nil {
			return err
		}
		d.step(name + " moved")
	}

	if err := os.Remove(d.resetPath()); err != nil {
		return err
	}
	return durable.SyncDir(d.Path)
}

// lastReset returns the number of the latest reset that has left files in dir, or 0.
func lastReset(dir string) int { return lastResetBelow(dir, math.MaxInt) }

// lastResetBelow is lastReset for the resets before a given one.
func lastResetBelow(dir string, limit int) (last int) {
	entries, _ := os.ReadDir(dir) // a missing directory has none
	for _, e := range entries {
		suffix, isReset := strings.CutPrefix(e.Name(), asidePrefix)
		n, _ := strconv.Atoi(suffix) // 0 for a directory that an operator has renamed
		if isReset && n < limit {
			last = max(last, n)
		}
	}
	return last
}

// LastMember returns the directory with the newest member of a data directory: path itself, or else the one to which
// the latest reset has moved it. It returns "" if there is none.
func LastMember(path string) string {
	for _, dir := range []string{path, pendingReset{Number: lastReset(path)}.pathIn(path)} {
		if IsDataDir(dir) {
			return dir
		}
	}
	return ""
}

// logAside returns the directory in --wal-dir that a reset has set aside together with d, or "".
func (d *Dir) logAside(id Identity) string {
	name := filepath.Base(d.Path)
	if id.WALDir == "" || !strings.HasPrefix(name, asidePrefix) || d.HasLog() {
		return ""
	}
	if log := filepath.Join(id.WALDir, name); exists(log) {
		return log
	}
	return ""
}

// mayBeLog reports whether an entry of the log's directory may be part of the current log.
func mayBeLog(e fs.DirEntry) bool {
	return e.Name() != "lost+found" && !strings.HasPrefix(e.Name(), asidePrefix)
}

// Contains reports whether path is dir or lies in it, as it is spelled or after symbolic links.
func Contains(dir, path string) bool {
	inside := func(dir, path string) bool {
		rel, err := filepath.Rel(dir, path)
		return err == nil && filepath.IsLocal(rel)
	}
	dir, _ = filepath.Abs(dir) // it fails only without a working directory
	path, _ = filepath.Abs(path)
	realDir, dirErr := filepath.EvalSymlinks(dir)
	realPath, pathErr := filepath.EvalSymlinks(path)
	bothResolved := dirErr == nil && pathErr == nil
	return inside(dir, path) || (bothResolved && inside(realDir, realPath))
}
