package logging

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// mountPoint is the directory at which the file system of a log was mounted when the log was last opened.
// It is empty if that is unknown, or the root.
type mountPoint string

// mountPointOf returns the mount point of an existing file.
func mountPointOf(name string) mountPoint {
	path, err := filepath.Abs(name)
	if err == nil {
		path, err = filepath.EvalSymlinks(path)
	}
	if err != nil {
		return ""
	}

	for dir := filepath.Dir(path); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if isMountPoint(dir) {
			return mountPoint(dir)
		}
	}
	return ""
}

// checkMounted returns an error if opening name would create it in a bare mount point, where the next mount would
// hide it.
func (m mountPoint) checkMounted(name string) error {
	if m == "" {
		return nil
	}
	if _, err := os.Stat(name); !errors.Is(err, fs.ErrNotExist) || isMountPoint(string(m)) {
		return nil //nolint:nilerr // opening the file reports it
	}
	return fmt.Errorf("%s is missing, because %s is no longer mounted; mount it again, and the log resumes", name, m)
}

// isMountPoint reports whether a directory is on another device than its parent.
func isMountPoint(dir string) bool {
	var own, parent syscall.Stat_t
	return syscall.Stat(dir, &own) == nil && syscall.Stat(filepath.Dir(dir), &parent) == nil && own.Dev != parent.Dev
}
