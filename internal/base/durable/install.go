package durable

import (
	"errors"
	"io/fs"
	"os"
)

// install gives a written file a name that must not exist yet. A hard link is the portable way.
// File systems without hard links (FAT, many in user space) can usually rename without
// replacing, which is as good. Without that too, it first creates an empty file with the name,
// so that it cannot replace another file; a crash between both steps leaves the empty file.
func install(tmp, path string, link, rename func(from, to string) error) error {
	err := link(tmp, path)
	if err == nil {
		_ = os.Remove(tmp) // only the second name; a leftover harms nothing
		return nil
	}
	if errors.Is(err, fs.ErrExist) || errors.Is(err, fs.ErrNotExist) {
		return err
	}

	if err = rename(tmp, path); err == nil || errors.Is(err, fs.ErrExist) {
		return err
	}

	taken, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	if err := taken.Close(); err != nil {
		_ = os.Remove(path) // it is ours, and empty
		return err
	}
	if err := os.Rename(tmp, path); err != nil {
		_ = os.Remove(path) // it is still empty
		return err
	}
	return nil
}
