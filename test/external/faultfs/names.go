package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
)

// nameChange is an operation on names that a crash may undo.
type nameChange struct {
	dirs      []uint64     // the directories it happened in
	subject   uint64       // the file or directory that got or lost a name
	undo      func() error // valid once all later changes are undone
	onDurable func()       // called when the change is durable
}

// record stores a change that has just happened, if a crash may have to undo it. The caller
// holds mu.
func (d *disk) record(c nameChange) {
	if d.forget {
		d.nameChanges = append(d.nameChanges, c)
	}
}

// markNamesSynced marks the changes durable that the sync of a file or directory makes durable.
func (d *disk) markNamesSynced(ino uint64) {
	durable := 0
	for i, c := range d.nameChanges {
		syncedWithFile := !d.strictNames && c.subject == ino
		if slices.Contains(c.dirs, ino) || syncedWithFile {
			durable = i + 1
		}
	}
	for _, c := range d.nameChanges[:durable] {
		if c.onDurable != nil {
			c.onDurable()
		}
	}
	d.nameChanges = slices.Delete(d.nameChanges, 0, durable)
}

// revertNames undoes changes, the last one first: all of them, or at random fewer.
func (d *disk) revertNames(ch *crashRand) error {
	kept := 0
	if ch != nil {
		kept = ch.IntN(len(d.nameChanges) + 1)
	}
	var errs []error
	for _, c := range slices.Backward(d.nameChanges[kept:]) {
		errs = append(errs, c.undo())
	}
	for _, c := range d.nameChanges[:kept] {
		if c.onDurable != nil {
			c.onDurable()
		}
	}
	d.nameChanges = nil
	return errors.Join(errs...)
}

// recordCreate records that a file or directory has a new name.
func (d *disk) recordCreate(path string) syscall.Errno {
	subject, dir, errno := d.identify(path)
	if errno == 0 {
		d.record(nameChange{dirs: []uint64{dir}, subject: subject, undo: func() error { return os.Remove(path) }})
	}
	return errno
}

// identify returns the inodes of a path and of its directory.
func (d *disk) identify(path string) (subject, dir uint64, errno syscall.Errno) {
	var st, above syscall.Stat_t
	if err := syscall.Lstat(path, &st); err != nil {
		return 0, 0, errnoOf(err)
	}
	if err := syscall.Lstat(filepath.Dir(path), &above); err != nil {
		return 0, 0, errnoOf(err)
	}
	return st.Ino, above.Ino, 0
}

// unlink removes the name of a file. A crash can restore it.
func (d *disk) unlink(path string) syscall.Errno {
	subject, dir, errno := d.identify(path)
	if errno != 0 {
		return errno
	}

	size := freedBy(path)
	defer func() {
		if errno == 0 {
			d.faults.freeSpace(size)
		}
	}()

	if !d.forget {
		errno = errnoOf(syscall.Unlink(path))
		return errno
	}

	grave := d.newUnlinkedPath()
	if errno = errnoOf(os.Rename(path, grave)); errno == 0 {
		d.record(nameChange{
			dirs: []uint64{dir}, subject: subject,
			undo: func() error { return os.Rename(grave, path) }, onDurable: func() { d.purge(grave, subject) },
		})
	}
	return errno
}

// freedBy returns the space that removing a name frees.
func freedBy(path string) int64 {
	var st syscall.Stat_t
	if err := syscall.Lstat(path, &st); err != nil || st.Nlink > 1 || st.Mode&syscall.S_IFMT != syscall.S_IFREG {
		return 0
	}
	return st.Size
}

// newUnlinkedPath returns an unused path at which to keep an unlinked file.
func (d *disk) newUnlinkedPath() string {
	d.unlinkedCount++
	return filepath.Join(d.unlinkedDir, fmt.Sprint(d.unlinkedCount))
}

// purge deletes an unlinked file once a crash can no longer restore it.
func (d *disk) purge(grave string, ino uint64) {
	var st syscall.Stat_t
	last := syscall.Lstat(grave, &st) == nil && st.Nlink == 1
	err := os.Remove(grave)
	if c := d.files[ino]; c != nil && last {
		err = errors.Join(err, c.f.Close())
		delete(d.files, ino)
	}
	if err != nil {
		printError(err)
	}
}

// rmdir removes an empty directory.
func (d *disk) rmdir(path string) syscall.Errno {
	subject, dir, errno := d.identify(path)
	if errno != 0 {
		return errno
	}
	info, err := os.Lstat(path)
	if err != nil {
		return errnoOf(err)
	}
	if err := syscall.Rmdir(path); err != nil {
		return errnoOf(err)
	}
	d.record(nameChange{dirs: []uint64{dir}, subject: subject, undo: func() error { return os.Mkdir(path, info.Mode().Perm()) }})
	return 0
}

// rename renames a file or directory. It is atomic, even in a crash.
func (d *disk) rename(from, to string) syscall.Errno {
	subject, fromDir, errno := d.identify(from)
	if errno != 0 {
		return errno
	}

	replaced, toDir, errno := d.identify(to)
	if errno == syscall.ENOENT {
		var above syscall.Stat_t
		if err := syscall.Lstat(filepath.Dir(to), &above); err != nil {
			return errnoOf(err)
		}
		return d.move(from, to, nameChange{dirs: []uint64{fromDir, above.Ino}, subject: subject, undo: func() error { return os.Rename(to, from) }})
	}
	if errno != 0 {
		return errno
	}

	c := nameChange{dirs: []uint64{fromDir, toDir}, subject: subject}
	size := freedBy(to)
	info, err := os.Lstat(to)
	switch {
	case err != nil:
		return errnoOf(err)
	case replaced == subject:
		return 0 // two names of one file: rename does nothing
	case !d.forget:
	case info.IsDir():
		c.undo = func() error { return errors.Join(os.Rename(to, from), os.Mkdir(to, info.Mode().Perm())) }
	default:
		grave := d.newUnlinkedPath()
		if err := os.Link(to, grave); err != nil {
			return errnoOf(err)
		}
		c.undo = func() error { return errors.Join(os.Rename(to, from), os.Rename(grave, to)) }
		c.onDurable = func() { d.purge(grave, replaced) }
	}

	if errno = d.move(from, to, c); errno == 0 {
		d.faults.freeSpace(size)
	}
	return errno
}

func (d *disk) move(from, to string, c nameChange) syscall.Errno {
	if err := os.Rename(from, to); err != nil {
		return errnoOf(err)
	}
	d.record(c)
	return 0
}
