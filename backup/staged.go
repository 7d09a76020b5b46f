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

// lossy is a Member whose snapshots may lack values.
type lossy interface {
	// Incomplete reports whether a file written by Save lacks values.
	Incomplete(path string) (bool, error)
}

// isolable is a Member that takes snapshots even if it is cut off from its cluster.
type isolable interface {
	// IsolatedSince returns a time at which its state was current, if no leader confirms that it still is, and otherwise zero.
	IsolatedSince(context.Context) time.Time
}

// tryEvery is how often a snapshot is restored as a check. The first one of a process always is.
const tryEvery = day

// staged is a checked snapshot on this member's disk. The store gets it from there, so that a slow
// store does not keep replaced pages in the state file. Until then the file itself serves as a
// backup.
type staged struct {
	path string // empty: there is none
	name Name
	at   time.Time // monotonic
	// after is the newest backup that was known to be in the store when the snapshot was taken.
	after Name
}

func (s staged) there() bool { return s.path != "" }

// The other files in Options.Dir.
const (
	newFile  = "snapshot.part"
	tryPlace = "restored"
)

// adopt continues with the snapshot that an earlier process has left.
func (k *Keeper) adopt() {
	entries, _ := os.ReadDir(k.o.Dir) // the first write to it reports the error
	for _, e := range entries {
		path := filepath.Join(k.o.Dir, e.Name())
		if e.Name() == recordFile || e.Name() == durable.CopyPath(recordFile) {
			continue
		}
		name, ok := ParseName(e.Name())
		if !ok || !k.mayOwn(name) || name.Time.Before(k.staged.name.Time) {
			_ = os.RemoveAll(path) // tried again at the next start
			continue
		}
		k.drop()
		k.setStaged(staged{path: path, name: name, at: time.Now().Add(-k.age(name))})
	}
}

// setStaged makes s the snapshot that waits for the store.
func (k *Keeper) setStaged(s staged) {
	k.staged = s
	k.update(func(st *Stats) { st.Waiting, st.WaitingAt = s.path, s.at })
}

func (k *Keeper) drop() {
	if path := k.staged.path; path != "" {
		k.setStaged(staged{}) // first, so that no report names a missing file
		_ = os.Remove(path)   // if this fails, adopt finds the file at the next start
	}
}

// dropSuperseded removes the staged snapshot if the store has a newer one.
func (k *Keeper) dropSuperseded() {
	if k.staged.at.Before(k.Stats().Last.At) {
		k.drop()
	}
}

// untilStale returns how long the staged snapshot is new enough, 0 if there is none.
func (k *Keeper) untilStale() time.Duration {
	if !k.staged.there() {
		return 0
	}
	return time.Until(k.staged.at.Add(k.o.period()))
}

// usable reports whether the staged snapshot can be stored as the successor of newest. A snapshot
// that another member's backup has overtaken would look like a revision that moved backwards.
func (k *Keeper) usable(newest Name) bool {
	s := k.staged
	overtaken := newest.Revision > s.name.Revision && newest != s.after
	current := k.untilStale() > 0 && s.at.After(k.Stats().Last.At) && s.name.Incarnation == k.incarnation()
	return current && !overtaken && k.suffices(s.name, s.at)
}

// stage saves a new snapshot if one is due. It replaces the old one. newest is the newest backup in
// the store, zero if unknown.
func (k *Keeper) stage(ctx context.Context, newest Name) error {
	if k.untilDue() > 0 || k.usable(newest) {
		return nil
	}

	if err := durable.MkdirAll(k.o.Dir, 0o700); err != nil {
		return err
	}
	partPath := filepath.Join(k.o.Dir, newFile)
	restoreDir := filepath.Join(k.o.Dir, tryPlace)
	if err := errors.Join(os.RemoveAll(partPath), os.RemoveAll(restoreDir)); err != nil {
		return err
	}

	continuous, indexed := k.o.Member.(continued)
	indexed = indexed && continuous.Continues(ctx)
	date, err := k.date(ctx, newest)
	if err != nil {
		return err
	}

	name := Name{Cluster: k.o.Cluster, Incarnation: k.incarnation(), Member: k.o.ID, Time: date}
	next := staged{name: name, at: time.Now(), after: newest}
	if next.name.Revision, err = k.o.Member.Save(ctx, partPath); err != nil {
		return fmt.Errorf("save a snapshot: %w", err)
	}

	if m, ok := k.o.Member.(lossy); ok {
		next.name.Incomplete, err = m.Incomplete(partPath)
	}
	if err == nil && indexed && name.Incarnation != "" {
		next.name.Index, err = continuous.IndexOf(partPath)
	}
	if err == nil && !next.name.Incomplete { // no hash covers a lost value, so there is nothing to compare
		err = k.try(ctx, partPath, restoreDir)
	}
	if err != nil {
		return errors.Join(err, os.Remove(partPath))
	}

	next.path = filepath.Join(k.o.Dir, next.name.String())
	if err := os.Rename(partPath, next.path); err != nil {
		return err
	}
	if err := durable.SyncDir(k.o.Dir); err != nil {
		return err
	}

	if k.staged.path != next.path {
		k.drop()
	}
	k.setStaged(next)
	return nil
}

var errIsolated = errors.New("this member is cut off from its cluster, and has received no changes since its last backup")

// date returns the time in the name of a new snapshot. An isolated member uses the time at which it lost contact, so that
// a restore prefers the others' newer backups. It takes no backup that nameFor would move past a later one.
func (k *Keeper) date(ctx context.Context, newest Name) (time.Time, error) {
	date := k.o.Now().UTC().Truncate(time.Second)
	if m, ok := k.o.Member.(isolable); ok {
		if since := m.IsolatedSince(ctx); !since.IsZero() && since.Before(date) {
			if date = since.UTC().Truncate(time.Second); newest.Time.After(date) || k.Stats().Last.Name.Time.After(date) {
				return date, errIsolated
			}
		}
	}
	return date, nil
}

// try restores a snapshot as a check, if the last check was long enough ago. It fails only if the keys
// differ: other errors say nothing about the snapshot.
func (k *Keeper) try(ctx context.Context, file, dir string) error {
	if last := k.Stats().Tried; !last.IsZero() && time.Since(last) < tryEvery {
		return nil
	}
	err := k.o.Member.Try(ctx, file, dir)
	removeErr := os.RemoveAll(dir)
	switch {
	case errors.Is(err, ErrDiffers):
		return err
	case err != nil:
		k.o.Log.Warn().Err(err).Msg("cannot restore the snapshot to verify it; retrying with the next one")
		return removeErr
	}
	k.update(func(s *Stats) { s.Tried = time.Now() })
	return removeErr
}
