package durable

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
)

// File is one file for WriteFiles.
type File struct {
	Path string
	Data []byte
	Perm fs.FileMode
}

// WriteFiles is WriteFile for files that are useful only together, such as a certificate and
// its key. It writes and fsyncs all of them before it renames the first. If a rename fails, it
// restores the files before it. Only a crash between two renames leaves new files beside old
// ones; the old content is then still there under its second name.
func WriteFiles(files ...File) error {
	var swaps []*swap
	defer func() {
		for _, s := range swaps {
			_ = os.Remove(s.tmp) // no longer exists if it was renamed
		}
	}()

	for _, f := range files {
		tmp, err := writeTemp(f.Path, f.Data, f.Perm)
		if err != nil {
			return err
		}
		swaps = append(swaps, &swap{path: f.Path, tmp: tmp})
	}

	for i, s := range swaps {
		if err := s.replace(); err != nil {
			return undo(swaps[:i], err)
		}
	}

	for _, s := range swaps {
		if s.old != "" {
			_ = os.Remove(s.old) // the previous content is no longer needed
		}
	}
	return syncDirs(swaps)
}

// ReplaceFiles is WriteFiles for files that exist. They keep their owners and modes.
func ReplaceFiles(files ...File) error {
	owners := make([]*syscall.Stat_t, len(files))
	for i := range files {
		info, err := os.Stat(files[i].Path)
		if err != nil {
			return err
		}
		files[i].Perm = info.Mode().Perm()
		owners[i], _ = info.Sys().(*syscall.Stat_t)
	}

	if err := WriteFiles(files...); err != nil {
		return err
	}

	for i, f := range files {
		if o := owners[i]; o != nil && (int(o.Uid) != os.Geteuid() || int(o.Gid) != os.Getegid()) {
			// The owner of the directory may have replaced the file with a link, which root must not follow.
			if err := os.Lchown(f.Path, int(o.Uid), int(o.Gid)); err != nil {
				return err
			}
		}
	}
	return nil
}

// undo rolls back completed swaps after err. It returns err, with any failures of the rollback.
func undo(done []*swap, err error) error {
	for _, s := range slices.Backward(done) {
		if uerr := s.undo(); uerr != nil {
			err = fmt.Errorf("%w; also failed to restore %s: %w", err, s.path, uerr)
		}
	}
	_ = syncDirs(done) // err is the one to report
	return err
}

// syncDirs fsyncs the directories of swaps, each once.
func syncDirs(swaps []*swap) error {
	var dirs []string
	for _, s := range swaps {
		if dir := filepath.Dir(s.path); !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}
	for _, dir := range dirs {
		if err := SyncDir(dir); err != nil {
			return err
		}
	}
	return nil
}

// A swap replaces one file, and keeps the previous content for a rollback.
type swap struct {
	path, tmp string
	old       string // backup name of the previous file, "" if there was none
}

// replace puts the file in place. If it cannot, nothing has changed.
func (s *swap) replace() error {
	info, err := os.Lstat(s.path)
	switch {
	case err == nil && info.IsDir():
		return &fs.PathError{Op: "replace", Path: s.path, Err: syscall.EISDIR}
	case err == nil:
		s.old = s.tmp + ".old"
		err = os.Link(s.path, s.old)
		if err != nil {
			// Not every file system has hard links, and not every file may get one.
			err = os.Rename(s.path, s.old)
		}
	case errors.Is(err, fs.ErrNotExist):
		err = nil
	}
	if err != nil {
		return err
	}

	if err = os.Rename(s.tmp, s.path); err != nil && s.old != "" {
		return undo([]*swap{s}, err)
	}
	return err
}

// undo restores path to its state before replace.
func (s *swap) undo() error {
	if s.old == "" {
		return os.Remove(s.path)
	}
	if err := os.Rename(s.old, s.path); err != nil {
		return err
	}
	// rename(2) does nothing if both names are hard links to the same file, so s.old may still exist.
	return Remove(s.old)
}
