package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/conclave-kv/conclave/internal/base/durable"
)

// A swap replaces the member in a data directory, so that a crash leaves either the old member or
// the new one. Every rename is durable before the next begins:
//
//  1. The caller writes the new member to staged(), its identity last. abort undoes that.
//  2. commit moves the old member directory aside. From then on, the swap is only ever finished.
//  3. finish moves the log, the certificates and, last, the member directory into place.
//
// The names are part of the on-disk format: any version must resume the swap of an older one.
type swap struct {
	dir *Dir
	// stage has the new certificates, and member is the new member directory, which is stage or
	// lies in it. Both are relative to the data directory.
	stage, member string
	// walSuffix is appended to --wal-dir for the new log. Without it, the log is written in place.
	walSuffix string
	// Where the old files are kept. Empty: there are none.
	oldMember, oldWAL, oldPKI string
}

func (s swap) stagePath() string { return filepath.Join(s.dir.Path, s.stage) }

// externalWAL returns the new log if --wal-dir is set, and "" otherwise.
func (s swap) externalWAL() string {
	if s.dir.walFlag == "" {
		return ""
	}
	return s.dir.walFlag + s.walSuffix
}

// staged returns the new member's files as a data directory.
func (s swap) staged() *Dir {
	d := &Dir{Path: s.dir.Path, root: s.member}
	d.WAL = cmp.Or(s.externalWAL(), d.memberPath("wal"))
	return d
}

// abort removes the new member's files. Call it only before commit.
func (s swap) abort() error {
	if err := os.RemoveAll(s.stagePath()); err != nil {
		return fmt.Errorf("--data-dir %q: %w", s.dir.Path, err)
	}
	if err := os.RemoveAll(s.externalWAL()); err != nil { // "" is no error
		return fmt.Errorf("--wal-dir %q: %w", s.dir.walFlag, err)
	}
	return nil
}

// commit moves the old member aside, and finishes the swap.
func (s swap) commit() error {
	if err := move(s.dir.memberPath(), s.oldMember); err != nil {
		return err
	}
	s.dir.step("committed")
	return s.finish()
}

// committed reports whether a swap was interrupted between commit and the end of finish.
func (s swap) committed() bool {
	return !exists(s.dir.memberPath()) && exists(s.staged().identityPath())
}

// finish moves the new files into place. After an interruption it can be called again.
func (s swap) finish() error {
	if s.walSuffix != "" {
		if err := s.replace(s.externalWAL(), s.dir.WAL, s.oldWAL); err != nil {
			return err
		}
	}
	if err := s.replace(filepath.Join(s.stagePath(), "pki"), s.dir.PKIPath(), s.oldPKI); err != nil {
		return err
	}
	if err := move(s.staged().memberPath(), s.dir.memberPath()); err != nil {
		return err
	}
	s.dir.step("placed")
	return os.RemoveAll(s.stagePath())
}

// replace moves staged to place, and what was there to old. It does nothing if staged does not
// exist: then there are no such files, or they are in place already.
func (s swap) replace(staged, place, old string) error {
	if !exists(staged) {
		return nil
	}
	if old != "" {
		if err := move(place, old); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		s.dir.step(filepath.Base(place) + " kept")
	}
	if err := move(staged, place); err != nil {
		return err
	}
	s.dir.step(filepath.Base(place) + " placed")
	return nil
}

func (d *Dir) step(name string) {
	if d.OnStep != nil {
		d.OnStep(name)
	}
}

// move renames a file. It syncs the new parent before the old one, so that a crash cannot lose both
// names.
func move(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	if err := durable.SyncDir(filepath.Dir(to)); err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(from))
}
