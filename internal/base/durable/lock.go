package durable

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// ErrInUse means that another process holds the lock of the directory.
var ErrInUse = errors.New("in use by another process")

// lockName is the file that carries the lock. Its content, the holder's
// process id, is for the error message only; the kernel's flock decides, so a
// file left behind by a crash locks nothing.
const lockName = ".lock"

// DirLock is an exclusive lock on a directory.
type DirLock struct {
	f *os.File
}

// Lock takes the lock of an existing directory without waiting. When another
// process (or another DirLock of this one) holds it the error wraps ErrInUse and
// names the holder's process id where known.
func Lock(dir string) (*DirLock, error) {
	path := filepath.Join(dir, lockName)
	// Unlock removes the file, so it may be unlinked between the open and the flock below. Retry if so.
	for range 10 {
		f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
		if err != nil {
			return nil, err
		}

		if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
			defer f.Close()
			if errors.Is(err, syscall.EWOULDBLOCK) {
				return nil, fmt.Errorf("directory %s: %w%s", dir, ErrInUse, holderSuffix(f))
			}
			return nil, fmt.Errorf("lock directory %s: %w", dir, err)
		}

		if !isFileAt(f, path) {
			_ = f.Close()
			continue
		}

		if err := f.Truncate(0); err == nil {
			_, _ = fmt.Fprintf(f, "%d\n", os.Getpid()) // only for the message
		}
		return &DirLock{f: f}, nil
	}
	return nil, fmt.Errorf("directory %s: %w", dir, ErrInUse)
}

// Unlock releases the lock and removes its file, so that a refused start leaves nothing behind.
// Further calls do nothing.
func (l *DirLock) Unlock() error {
	if l == nil || l.f == nil {
		return nil
	}
	f := l.f
	l.f = nil
	// Remove the file while it is still locked. A process that has already opened it then fails the check in named.
	return cmp.Or(os.Remove(f.Name()), f.Close())
}

// CloseLocked releases the flock of a file, and closes it. Closing alone is not enough: a child process that
// another goroutine is starting shares all open files, and their locks, until it executes its program.
func CloseLocked(f *os.File) error {
	_ = syscall.Flock(int(f.Fd()), syscall.LOCK_UN)
	return f.Close()
}

// isFileAt reports whether path still names the open file.
func isFileAt(f *os.File, path string) bool {
	opened, err := f.Stat()
	if err != nil {
		return false
	}
	current, err := os.Stat(path)
	return err == nil && os.SameFile(opened, current)
}

// holderSuffix reads the process id in a lock file, as a suffix for an error.
func holderSuffix(f *os.File) string {
	b, err := io.ReadAll(io.LimitReader(f, 32))
	pid, _, _ := strings.Cut(string(b), "\n")
	if err != nil || pid == "" {
		return ""
	}
	return " (process " + pid + ")"
}

// pidWidth is the length of the first line of a lock file that has a note. Earlier versions read that
// much as the process ID.
const pidWidth = 32

// SetNote replaces the text that LockNote returns. It is not durable, and errors are ignored.
func (l *DirLock) SetNote(note []byte) {
	if l == nil || l.f == nil {
		return
	}
	text := fmt.Appendf(nil, "%-*s%s", pidWidth, fmt.Sprintln(os.Getpid()), note)
	_, _ = l.f.WriteAt(text, 0)
	_ = l.f.Truncate(int64(len(text)))
}

// LockNote returns the note of the process that holds the lock of a directory, or nil.
func LockNote(dir string) []byte {
	f, err := os.Open(filepath.Join(dir, lockName))
	if err != nil {
		return nil
	}
	defer CloseLocked(f) //nolint:errcheck // it was only read

	text, err := io.ReadAll(io.LimitReader(f, 64<<10))
	// If a shared lock succeeds, no process holds the directory, and the note is stale.
	if err != nil || len(text) <= pidWidth || !errors.Is(syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB), syscall.EWOULDBLOCK) {
		return nil
	}
	return text[pidWidth:]
}

// IsUnlocked reports whether no process holds the lock of a directory. It is false if that is unknown.
func IsUnlocked(dir string) bool {
	f, err := os.Open(filepath.Join(dir, lockName))
	if err != nil {
		return errors.Is(err, os.ErrNotExist) // a clean stop removes the file
	}
	defer CloseLocked(f) //nolint:errcheck // it was only read
	return syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB) == nil
}

// LockPath returns the lock file of a directory. It begins with the PID of the process that last held the lock.
func LockPath(dir string) string { return filepath.Join(dir, lockName) }
