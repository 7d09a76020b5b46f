package logging

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/conclave-kv/conclave/internal/base/durable"
)

// ErrInUse means that another process, or another part of this one, is writing to the file.
var ErrInUse = errors.New("the file is in use; use a separate file for each process")

// File is a rotated file of lines that nothing else writes to. One goroutine at a time may call
// Write and Append, and another one Sync. Call Close when both are done.
type File struct {
	f         *rotatingFile
	rotations int
	mount     mountPoint
	stale     bool // the current file has stopped working, and is not trusted again

	mu      sync.Mutex
	current *os.File   // the current file
	old     []*os.File // rotated away since the last Sync, still open
}

// OpenFile opens a file to append to it, with mode 0600 if it is new. Errors:
// ErrInUse, those of the file system.
func OpenFile(name string, r Rotation) (*File, error) {
	f := &File{}
	var err error
	f.f, err = openRotatedWith(name, r, f.open, f.retire)
	if err != nil {
		return nil, err
	}
	return f, nil
}

func (f *File) open(name string) (*os.File, error) {
	if err := f.mount.checkMounted(name); err != nil {
		return nil, err
	}

	// Without O_NONBLOCK, a named pipe in place of the file would block forever.
	file, err := os.OpenFile(name, os.O_CREATE|os.O_APPEND|os.O_WRONLY|syscall.O_NONBLOCK, 0o600)
	if err != nil {
		return nil, durable.Explain(err, filepath.Dir(name))
	}
	if err := syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return nil, errors.Join(fmt.Errorf("%w (%w)", ErrInUse, err), file.Close())
	}
	f.mount = mountPointOf(name)

	f.mu.Lock()
	defer f.mu.Unlock()
	f.current = file
	return file, nil
}

func (f *File) retire(file *os.File) error {
	f.rotations++
	if isDeleted(file) {
		return file.Close() // frees its space, which the next write may need
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	f.old = append(f.old, file)
	return nil
}

// Write writes lines, to a new file if this one has no room for them. If it cannot create the
// new file, it writes to the old one and returns an error. It returns the number of bytes
// written.
func (f *File) Write(lines []byte) (int, error) {
	if err := f.reopenIfStale(); err != nil {
		return 0, err
	}

	// Another program, such as logrotate, may have renamed or deleted the file. A renamed one still keeps the lines.
	if isMoved(f.f.file, f.f.name) {
		if err := f.reopen(); err != nil && isDeleted(f.f.file) {
			return 0, err
		}
	}
	return f.f.Write(lines)
}

// reopenIfStale opens the file again if the current one has stopped working. After an error, nothing must be written.
func (f *File) reopenIfStale() error {
	if !f.stale && !isStale(f.f.file) {
		return nil
	}

	f.stale = true
	_ = syscall.Flock(int(f.f.file.Fd()), syscall.LOCK_UN) // the name may lead to the same file
	return f.reopen()
}

// reopen continues in the file that now has the name, and creates it if necessary.
func (f *File) reopen() error {
	next, err := f.open(f.f.name)
	if err != nil {
		return err
	}
	moved := f.f.file
	f.stale = false
	f.f.file = next
	f.f.size = 0
	if info, err := next.Stat(); err == nil {
		f.f.size = info.Size()
	}
	return f.retire(moved)
}

// isMoved reports whether an open file works, but its name no longer leads to it.
func isMoved(file *os.File, name string) bool {
	current, err := file.Stat()
	if err != nil {
		return false
	}
	named, err := os.Stat(name)
	return err != nil || !os.SameFile(current, named)
}

// isStale reports whether an open file no longer works, as when its share has failed or another host has deleted it.
// A write may still succeed, but nobody could read it.
func isStale(file *os.File) bool {
	_, err := file.Stat()
	return err != nil
}

// isDeleted reports whether an open file has no name left, so that what is written to it is lost.
func isDeleted(file *os.File) bool {
	var stat syscall.Stat_t
	return syscall.Fstat(int(file.Fd()), &stat) == nil && stat.Nlink == 0
}

// isDiscarded reports whether the current file is deleted or empty.
func (f *File) isDiscarded() bool {
	info, err := f.f.file.Stat()
	return err == nil && (info.Size() == 0 || isDeleted(f.f.file))
}

// Append continues a line that was written in part. It returns the number of bytes that need not be passed again.
func (f *File) Append(rest []byte) (int, error) {
	if err := f.reopenIfStale(); err != nil {
		return 0, err
	}

	if f.isDiscarded() {
		// The beginning of the line is gone, as when somebody frees a full disk. Its rest would damage the new file.
		skipped := bytes.IndexByte(rest, '\n') + 1
		n, err := f.Write(rest[skipped:])
		return skipped + n, err
	}

	n, err := f.f.file.Write(rest)
	f.f.size += int64(n)
	return n, err
}

// Rotations returns how often a new file was started. Only the goroutine that writes may call
// it.
func (f *File) Rotations() int { return f.rotations }

// Sync returns when everything that was written before is on the disk.
func (f *File) Sync() error {
	f.mu.Lock()
	old := f.old
	current := f.current
	f.old = nil
	f.mu.Unlock()

	var errs []error
	for _, file := range old {
		errs = append(errs, file.Sync(), file.Close())
	}
	return errors.Join(append(errs, current.Sync())...)
}

// Old lists the rotated files that still exist, newest first.
func (f *File) Old() ([]string, error) {
	old, err := f.f.oldFiles()
	names := make([]string, len(old))
	for i, o := range old {
		names[i] = o.name
	}
	return names, err
}

// Close waits until old files are compressed or removed.
func (f *File) Close() error {
	f.mu.Lock()
	old := f.old
	f.old = nil
	_ = syscall.Flock(int(f.current.Fd()), syscall.LOCK_UN) // see durable.CloseLocked
	f.mu.Unlock()

	var errs []error
	for _, file := range old {
		errs = append(errs, file.Close())
	}
	return errors.Join(append(errs, f.f.Close())...)
}
