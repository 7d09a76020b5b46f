package durable

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
)

// explainedError is an error of the file system with its cause and remedy.
type explainedError struct {
	error
	detail string
}

func (e *explainedError) Error() string { return e.error.Error() + ": " + e.detail }
func (e *explainedError) Unwrap() error { return e.error }

// Explain adds the cause and the remedy to an error of the file system: which user owns a file,
// or that a disk is full or read-only. dir is the directory in use, for errors that name no
// file. It returns other errors, and explained ones, unchanged.
func Explain(err error, dir string) error {
	if _, alreadyExplained := errors.AsType[*explainedError](err); alreadyExplained || err == nil {
		return err
	}
	errno, ok := errors.AsType[syscall.Errno](err)
	if !ok {
		return err
	}

	path, isMkdir := pathOf(err)
	if _, isSyscall := errors.AsType[*os.SyscallError](err); path == "" && isSyscall {
		return err // a socket error
	}
	path = cmp.Or(path, dir)

	advice := ""
	switch errno {
	case syscall.ENOSPC, syscall.EDQUOT:
		advice = explainDiskFull(nearestExistingDir(path))
	case syscall.EROFS:
		advice = fmt.Sprintf("the file system of %s is read-only for this process; under systemd, add the directory to the unit's "+
			"ReadWritePaths=; otherwise check the kernel log for disk errors, then remount it read-write", nearestExistingDir(path))
	case syscall.EACCES, syscall.EPERM:
		advice = explainPermission(path, isMkdir)
	case syscall.EIO:
		advice = fmt.Sprintf("the disk of %s reports I/O errors; check the kernel log", nearestExistingDir(path))
	}
	if advice == "" {
		return err
	}
	return &explainedError{err, advice}
}

// pathOf returns the path in an error, and whether the failed operation was mkdir.
func pathOf(err error) (path string, isMkdir bool) {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return e.Path, e.Op == "mkdir"
	}
	if e, ok := errors.AsType[*os.LinkError](err); ok {
		return e.New, false
	}
	return "", false
}

// nearestExistingDir returns the closest existing directory at or above path.
func nearestExistingDir(path string) string {
	for dir := filepath.Clean(path); ; dir = filepath.Dir(dir) {
		if info, err := os.Stat(dir); (err == nil && info.IsDir()) || dir == filepath.Dir(dir) {
			return dir
		}
	}
}

// explainDiskFull describes a full disk. Its free space may be above zero, but less than the write needs.
func explainDiskFull(dir string) string {
	const advice = "enlarge that disk, or free up space on it without deleting anything in a data or WAL directory; then try again"

	var disk syscall.Statfs_t
	if err := syscall.Statfs(dir, &disk); err != nil {
		return fmt.Sprintf("the disk is full: %s has no space; %s", dir, advice)
	}
	free := availableBytes(&disk)
	if disk.Files > 0 && disk.Ffree == 0 {
		return fmt.Sprintf("the disk is full: %s has %d bytes free but no free inodes; %s", dir, free, advice)
	}
	return fmt.Sprintf("the disk is full: %s has %d bytes free; %s", dir, free, advice)
}

// explainPermission explains a permission error with the owner of path, or of its closest existing ancestor. It never
// suggests a new owner for a directory above the parent, which other programs may share.
func explainPermission(path string, isMkdir bool) string {
	existing := path
	info, err := os.Stat(existing)
	for err != nil && existing != filepath.Dir(existing) {
		existing = filepath.Dir(existing)
		info, err = os.Stat(existing)
	}
	if err != nil {
		return ""
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return ""
	}

	euid := os.Geteuid()
	ownership := fmt.Sprintf("%s belongs to %s, mode %04o", existing, userName(int(stat.Uid)), info.Mode().Perm())
	aboveParent := existing != path && existing != filepath.Dir(path)
	switch {
	case int(stat.Uid) == euid && info.Mode().Perm()&0o200 == 0:
		return fmt.Sprintf("%s, and its owner has no write permission: run `chmod u+w %s`", ownership, existing)
	case int(stat.Uid) == euid || euid == 0:
		return fmt.Sprintf("%s, and this process runs as %s: access is denied by something else, such as SELinux, AppArmor or a mount option", ownership, userName(euid))
	case isMkdir || aboveParent:
		return fmt.Sprintf("%s, and this process runs as %s: use a directory that this user owns", ownership, userName(euid))
	case info.IsDir(): // it may be shared, like /var/log or a home directory
		return fmt.Sprintf("%s, and this process runs as %s: run conclave as its owner, or use another directory. Change its owner only if no service or other program uses it", ownership, userName(euid))
	default:
		return fmt.Sprintf("%s, and this process runs as %s: change its owner to that user, or run conclave as its owner", ownership, userName(euid))
	}
}

// userName formats a user ID, with the user's name if it is known.
func userName(uid int) string {
	text := "user " + strconv.Itoa(uid)
	if u, err := user.LookupId(strconv.Itoa(uid)); err == nil {
		text += " (" + u.Username + ")"
	}
	return text
}
