package durable

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// WriteFile replaces path by a file with exactly data and perm. It writes a temporary file
// beside it, fsyncs it, renames it over path and fsyncs the directory: after a crash at any
// point path holds all of the old content or all of the new.
func WriteFile(path string, data []byte, perm fs.FileMode) error {
	tmp, err := writeTemp(path, data, perm)
	if err != nil {
		return err
	}
	if err := os.Rename(tmp, path); err != nil {
		_ = os.Remove(tmp) // the rename's error is the one to report
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// CreateFile is WriteFile for a path that must not exist yet: an existing file
// is left alone and the error satisfies errors.Is(err, fs.ErrExist).
func CreateFile(path string, data []byte, perm fs.FileMode) error {
	return CreateFileFunc(path, writeBytes(data), perm)
}

// CreateFileFunc is CreateFile for content that a function writes. If that fails, no file is created.
func CreateFileFunc(path string, write func(io.Writer) error, perm fs.FileMode) error {
	if _, err := os.Lstat(path); err == nil {
		return &fs.PathError{Op: "create", Path: path, Err: fs.ErrExist}
	}

	tmp, err := writeTempFunc(path, write, perm)
	if err != nil {
		return err
	}
	if err := install(tmp, path, os.Link, renameNoReplace); err != nil {
		_ = os.Remove(tmp) // a leftover harms nothing
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// Initialize runs open, which writes the first pages of path in place if that is missing or empty.
// If that write fails, as on a full disk, the file is emptied again. Otherwise the partial file would
// be rejected as damaged from then on.
func Initialize(path string, open func() error) error {
	info, err := os.Stat(path)
	empty := errors.Is(err, fs.ErrNotExist) || (err == nil && info.Size() == 0)
	err = open()
	if pathErr := new(fs.PathError); empty && errors.As(err, &pathErr) && pathErr.Op == "write" {
		return errors.Join(err, os.Truncate(path, 0))
	}
	return err
}

// specialFileModes has the types that no file may replace. As root, a rename would destroy
// a device for the whole host.
const specialFileModes = fs.ModeDevice | fs.ModeNamedPipe | fs.ModeSocket | fs.ModeIrregular

var errSpecial = errors.New("it is a device, a pipe or a socket; specify a regular file")

// writeTemp writes and fsyncs data in a new file beside path. It fails if path is a special file.
func writeTemp(path string, data []byte, perm fs.FileMode) (name string, err error) {
	return writeTempFunc(path, writeBytes(data), perm)
}

func writeBytes(data []byte) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	}
}

func writeTempFunc(path string, write func(io.Writer) error, perm fs.FileMode) (name string, err error) {
	return createTemp(path, write, func(f *os.File) error { return f.Chmod(perm) })
}

func tempPrefix(path string) string { return "." + filepath.Base(path) + ".tmp-" }

func createTemp(path string, write func(io.Writer) error, setAccess func(*os.File) error) (name string, err error) {
	if info, err := os.Lstat(path); err == nil && info.Mode()&specialFileModes != 0 {
		return "", &fs.PathError{Op: "replace", Path: path, Err: errSpecial}
	}

	// CreateTemp opens with 0600 and O_EXCL: a secret is never readable by
	// others, not even for the time of the write.
	f, err := os.CreateTemp(filepath.Dir(path), tempPrefix(path)+"*")
	if err != nil {
		return "", err
	}
	defer func() {
		if err != nil {
			_ = f.Close()
			_ = os.Remove(f.Name())
		}
	}()

	if err = write(f); err != nil {
		return "", err
	}
	if err = setAccess(f); err != nil {
		return "", err
	}
	if err = f.Sync(); err != nil {
		return "", err
	}
	if err = f.Close(); err != nil {
		return "", err
	}
	return f.Name(), nil
}

// MkdirAll creates path and its missing parents with perm and fsyncs the
// parent of each directory it created. An existing directory keeps its mode;
// an existing file is an error.
func MkdirAll(path string, perm fs.FileMode) error {
	path = filepath.Clean(path)
	switch info, err := os.Stat(path); {
	case err == nil && info.IsDir():
		return nil
	case err == nil:
		return fmt.Errorf("%s is a file, not a directory", path)
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}

	parent := filepath.Dir(path)
	if err := MkdirAll(parent, perm); err != nil {
		return err
	}
	if err := os.Mkdir(path, perm); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return SyncDir(parent)
}

// SyncDir fsyncs a directory, so that names created, renamed or removed in it
// survive a power cut.
func SyncDir(path string) error {
	d, err := os.Open(path)
	if err != nil {
		return err
	}
	err = d.Sync()
	cerr := d.Close()
	if err == nil {
		err = cerr
	}
	if err != nil {
		return fmt.Errorf("sync directory %s: %w", path, err)
	}
	return nil
}

// Remove removes a file that may not exist. It does not sync the directory.
func Remove(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// WriteAt writes to an open file at an offset, and syncs the file.
func WriteAt(f *os.File, b []byte, offset int64) error {
	if _, err := f.WriteAt(b, offset); err != nil {
		return err
	}
	return f.Sync()
}

// Probe writes a small file at path, syncs it and removes it. It returns once the disk has accepted a write.
func Probe(path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}

	if _, err = f.WriteString("probe\n"); err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close(), os.Remove(path))
}
