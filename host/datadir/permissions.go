package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
)

// writableDir is a directory of a member that every user can write to, such as an emptyDir
// volume of Kubernetes. Files are created with private modes, but others could replace them.
type writableDir struct {
	flag, path string
	mode       fs.FileMode
}

// writableDirs returns those of a member's directories that every user can write to. A missing
// directory is created private later.
func writableDirs(path, wal string) (writable []writableDir) {
	for _, d := range []writableDir{{flag: "--data-dir", path: path}, {flag: "--wal-dir", path: At(path, wal).WAL}} {
		if info, err := os.Stat(d.path); err == nil && info.IsDir() && info.Mode().Perm()&0o002 != 0 {
			d.mode = info.Mode()
			writable = append(writable, d)
		}
	}
	return writable
}

// CheckOwners refuses a directory that every user can write to, if a user other than uid and
// root has put something there that the member might take for its own.
func CheckOwners(path, wal string, uid int) error {
	for _, d := range writableDirs(path, wal) {
		entries, _ := os.ReadDir(d.path) // opening the directory reports the error
		for _, e := range entries {
			if d.flag == "--data-dir" && e.Type().IsRegular() {
				continue // such as a downloaded snapshot; a member's data is in subdirectories
			}
			info, err := e.Info()
			if err != nil {
				continue // it was removed
			}
			if stat, ok := info.Sys().(*syscall.Stat_t); ok && stat.Uid != 0 && int(stat.Uid) != uid {
				return fmt.Errorf("%s %q is writable by every user (mode %04o), and %q in it belongs to another user (UID %d): "+
					"use another directory, or, if you trust its contents, run `chmod o-w %s`", d.flag, d.path, d.mode.Perm(), e.Name(), stat.Uid, d.path)
			}
		}
	}
	return nil
}

// Protect removes the write permission of other users from a member's directories, and
// warns about each. It leaves directories with the sticky bit, such as /tmp, which are shared on
// purpose, and those that CheckOwners refuses.
func Protect(path, wal string, warn func(text string)) {
	if CheckOwners(path, wal, os.Geteuid()) != nil {
		return
	}
	for _, d := range writableDirs(path, wal) {
		restricted := d.mode &^ 0o002
		if d.mode&fs.ModeSticky == 0 && os.Chmod(d.path, restricted) == nil {
			warn(fmt.Sprintf("%s %q was writable by every user; changed its mode from %04o to %04o", d.flag, d.path, d.mode.Perm(), restricted.Perm()))
			continue
		}
		warn(fmt.Sprintf("%s %q is writable by every user (mode %04o), and is shared or cannot be changed by this user; "+
			"unless it is a volume that only this container uses, use a private directory", d.flag, d.path, d.mode.Perm()))
	}
}

// chownToOwner gives files that root has created to the owner of the data directory, as whom the
// member runs; under systemd that is not root. It ignores empty names.
//
// Meanwhile the owner may rename files in that directory. So chownToOwner follows no symbolic link.
// It also changes the files in a directory before the directory itself, because the owner could
// then put other files there.
func (d *Dir) chownToOwner(paths ...string) error {
	info, err := os.Stat(d.Path)
	if err != nil {
		return err
	}
	owner, ok := info.Sys().(*syscall.Stat_t)
	if !ok || os.Geteuid() != 0 || owner.Uid == 0 {
		return nil
	}
	for _, tree := range paths {
		if tree != "" {
			err = errors.Join(err, chownTree(tree, int(owner.Uid), int(owner.Gid)))
		}
	}
	return err
}

func chownTree(tree string, uid, gid int) (err error) {
	parent, err := os.OpenRoot(filepath.Dir(tree))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, parent.Close()) }()

	var names []string
	err = fs.WalkDir(parent.FS(), filepath.Base(tree), func(name string, _ fs.DirEntry, err error) error {
		names = append(names, name)
		return err
	})
	if err != nil {
		return err
	}

	for _, name := range slices.Backward(names) {
		if err := parent.Lchown(name, uid, gid); err != nil {
			return err
		}
	}
	return nil
}
