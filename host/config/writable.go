package config

import (
	"errors"
	"io/fs"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// CheckWritable returns an error unless this process can write to dir, or create it. checked is dir, or its nearest
// parent that exists.
func CheckWritable(dir string) (checked string, err error) {
	err = unix.Access(dir, unix.W_OK|unix.X_OK)
	if parent := filepath.Dir(dir); errors.Is(err, fs.ErrNotExist) && parent != dir {
		return CheckWritable(parent)
	}
	return dir, err
}
