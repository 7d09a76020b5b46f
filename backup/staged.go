package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/conclave-kv/conclave/internal/base/durable"
)

// ErrDiffers means that the keys in a snapshot are not those of the members. It wraps the
// difference.
var ErrDiffers = errors.New("snapshot verification failed")

// testRestoreInterval is how often a snapshot is restored as a check. The first one of a process always is.
const testRestoreInterval = day

// stagedSnapshot is a checked snapshot on this member's disk. The store gets it from there, so that a slow
// store does not keep replaced pages in the state file. Until then the file itself serves as a
// backup.
type stagedSnapshot struct {
	path string // empty: there is none
	name Name
	at   time.Time // monotonic
	// predecessor is the newest backup that was known to be in the store when the snapshot was taken.
	predecessor Name
}

func (s stagedSnapshot) exists() bool { return s.path != "" }

// The other files in Options.Dir.
const (
	partialSnapshotFile = "snapshot.part"
	testRestoreDir      = "restored"
)

// resumeStaged continues with the snapshot that an earlier process has left.
func (k *Keeper) resumeStaged() {
	entries, _ := os.ReadDir(k.opts.Dir) // the first write to it reports the error
	for _, e := range entries {
		path := filepath.Join(k.opts.Dir, e.Name())
		if e.Name() == recordFile || e.Name() == durable.CopyPath(recordFile) {
			continue
		}
		name, ok := ParseName(e.Name())
		if !ok || !k.mayOwn(name) || name.Time.Before(k.staged.name.Time) {
			_ = os.RemoveAll(path) // tried again at the next start
			continue
		}
		k.dropStaged()
		k.setStaged(stagedSnapshot{path: path, name: name, at: time.Now().Add(-k.age(name))})
	}
}

// setStaged makes s the snapshot that waits for the store.
func (k *Keeper) setStaged(s stagedSnapshot) {
	k.staged = s
	k.update(func(st *Stats) { st.Waiting, st.WaitingAt = s.path, s.at })
}

func (k *Keeper) dropStaged() {
	if path := k.staged.path; path != "" {
		k.setStaged(stagedSnapshot{})     // first, so that no report names a missing file
		_ = durable.RemoveGradually(path) // if this fails, adopt finds the file at the next start
	}
}

// dropSuperseded removes the staged snapshot if the store has a newer one.
func (k *Keeper) dropSuperseded() {
	if k.staged.at.Before(k.Stats().Last.At) {
		k.dropStaged()
	}
}

// untilStale returns how long the staged snapshot is new enough, 0 if there is none.
func (k *Keeper) untilStale() time.Duration {
	if !k.staged.exists() {
		return 0
	}
	return time.Until(k.staged.at.Add(k.opts.period()))
}

// usable reports whether the staged snapshot can be stored as the successor of newest. A snapshot
// that another member's backup has overtaken would look like a revision that moved backwards.
//
// A snapshot of the attempt that began at began is never stale. Taking a very large one can last longer than the
// period, and the next one would be no better.
func (k *Keeper) usable(newest Name, began time.Time) bool {
	s := k.staged
	overtaken := newest.Revision > s.name.Revision && newest != s.predecessor
	fresh := k.untilStale() > 0 || (s.exists() && !s.at.Before(began))
	current := fresh && s.at.After(k.Stats().Last.At) && s.name.Incarnation == k.incarnation()
	return current && !overtaken && k.isRecentEnough(s.name, s.at)
}

// stage saves a new snapshot if one is due. It replaces the old one. newest is the newest backup in
// the store, zero if unknown. began is the start of this attempt.
func (k *Keeper) stage(ctx context.Context, newest Name, began time.Time) error {
	if k.untilDue() > 0 || k.usable(newest, began) {
		return nil
	}

	if err := durable.MkdirAll(k.opts.Dir, 0o700); err != nil {
		return err
	}
	partPath := filepath.Join(k.opts.Dir, partialSnapshotFile)
	restoreDir := filepath.Join(k.opts.Dir, testRestoreDir)
	if err := errors.Join(os.RemoveAll(partPath), os.RemoveAll(restoreDir)); err != nil {
		return err
	}

	indexed := k.opts.Continuous != nil && k.opts.Continuous.Continues(ctx)
	date, err := k.snapshotTime(ctx, newest)
	if err != nil {
		return err
	}

	name := Name{Cluster: k.opts.Cluster, Incarnation: k.incarnation(), Member: k.opts.ID, Time: date}
	next := stagedSnapshot{name: name, at: time.Now(), predecessor: newest}
	if next.name.Revision, err = k.opts.Member.Save(ctx, partPath); err != nil {
		return fmt.Errorf("save a snapshot: %w", err)
	}

	next.name.Incomplete, err = k.opts.Member.Incomplete(partPath)
	if err == nil && indexed && name.Incarnation != "" {
		next.name.Index, err = k.opts.Continuous.IndexOf(partPath)
	}
	if err == nil && !next.name.Incomplete { // no hash covers a lost value, so there is nothing to compare
		err = k.testRestore(ctx, partPath, restoreDir)
	}
	if err != nil {
		return errors.Join(err, os.Remove(partPath))
	}

	next.path = filepath.Join(k.opts.Dir, next.name.String())
	if err := os.Rename(partPath, next.path); err != nil {
		return err
	}
	if err := durable.SyncDir(k.opts.Dir); err != nil {
		return err
	}

	if k.staged.path != next.path {
		k.dropStaged()
	}
	k.setStaged(next)
	return nil
}

var errIsolated = errors.New("this member is cut off from its cluster, and has received no changes since its last backup")

// snapshotTime returns the time in the name of a new snapshot. An isolated member uses the time at which it lost contact, so that
// a restore prefers the others' newer backups. It takes no backup that nameFor would move past a later one.
func (k *Keeper) snapshotTime(ctx context.Context, newest Name) (time.Time, error) {
	date := k.opts.Now().UTC().Truncate(time.Second)
	since := k.opts.Member.IsolatedSince(ctx)
	if since.IsZero() || !since.Before(date) {
		return date, nil
	}

	date = since.UTC().Truncate(time.Second)
	if newest.Time.After(date) || k.Stats().Last.Name.Time.After(date) {
		return date, errIsolated
	}
	return date, nil
}

// testRestore restores a snapshot as a check, if the last check was long enough ago. It fails only if the keys
// differ: other errors say nothing about the snapshot.
func (k *Keeper) testRestore(ctx context.Context, file, dir string) error {
	if last := k.Stats().Tried; !last.IsZero() && time.Since(last) < testRestoreInterval {
		return nil
	}
	err := k.opts.Member.Try(ctx, file, dir)
	removeErr := os.RemoveAll(dir)
	switch {
	case errors.Is(err, ErrDiffers):
		return err
	case err != nil:
		k.opts.Log.Warn().Err(err).Msg("cannot restore the snapshot to verify it; retrying with the next one")
		return removeErr
	}
	k.update(func(s *Stats) { s.Tried = time.Now() })
	return removeErr
}
