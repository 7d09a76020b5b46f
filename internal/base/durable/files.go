package durable

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"
)

// File is one file for WriteFiles.
type File struct {
	Path string
	Data []byte
	Perm fs.FileMode
	// Access, if set, applies instead of Perm.
	Access *Access
}

func (f File) writeTemp() (name string, err error) {
	if f.Access == nil {
		return writeTemp(f.Path, f.Data, f.Perm)
	}
	return createTemp(f.Path, writeBytes(f.Data), f.Access.apply)
}

// WriteFiles is WriteFile for files that are useful only together, such as a certificate and
// its key. It writes and fsyncs all of them before it renames the first. If a rename fails, it
// restores the files before it. Only a crash between two renames leaves new files beside old
// ones; the missing content, old and new, is then among their Leftovers.
func WriteFiles(files ...File) error {
	var swaps []*swap
	defer func() {
		for _, s := range swaps {
			_ = os.Remove(s.tmp) // no longer exists if it was renamed
		}
	}()

	for _, f := range files {
		tmp, err := f.writeTemp()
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

// ReplaceFiles is WriteFiles for files that exist. They keep their Access.
func ReplaceFiles(files ...File) error {
	for i := range files {
		old, err := os.OpenFile(files[i].Path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a named pipe would block
		if err != nil {
			return err
		}
		files[i].Access, err = AccessOf(old)
		if err := errors.Join(err, old.Close()); err != nil {
			return err
		}
	}
	return WriteFiles(files...)
}

// Leftovers returns the temporary files of a file, which a crash has left unless a write is in progress.
func Leftovers(path string) (names []string) {
	temporary := regexp.MustCompile("^" + regexp.QuoteMeta(tempPrefix(path)) + `\d+(\.old)?$`)
	entries, _ := os.ReadDir(filepath.Dir(path)) // a write reports an unusable directory
	for _, e := range entries {
		if !e.IsDir() && temporary.MatchString(e.Name()) {
			names = append(names, filepath.Join(filepath.Dir(path), e.Name()))
		}
	}
	return names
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
