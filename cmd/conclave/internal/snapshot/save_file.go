package snapshot

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/internal/base/durable"
)

// maxLinks bounds the symbolic links between a name and its file, as Linux does.
const maxLinks = 40

// snapshotFile is the destination of a snapshot: a file, which is renamed into place when it is
// complete, or a pipe or device, which is written directly.
type snapshotFile struct {
	io.Writer
	file *os.File // nil: standard output
	// tempPath and path are the names of a file while it is written and afterwards.
	// They are empty for a pipe, a device and standard output.
	tempPath, path string
}

// openSnapshotFile opens the file that the user has named; "-" is stdout. If the file is stdout
// already, such as /dev/stdout, it writes through stdout, so that a shell's >> still appends.
// It waits until somebody reads a pipe, and prints a line on errOut.
func openSnapshotFile(path string, stdout, errOut io.Writer) (*snapshotFile, error) {
	info, err := os.Stat(path)
	switch {
	case path == "": // usually an unset shell variable
		return nil, errors.New("the file name is empty: specify a file, or - for standard output")
	case path == "-" || (err == nil && isFile(stdout, info)):
		return &snapshotFile{Writer: stdout}, nil
	case err == nil && info.IsDir():
		return nil, fmt.Errorf("%s is a directory: specify a file", path)
	case err == nil && !info.Mode().IsRegular():
		f, err := openSpecial(path, info.Mode(), errOut)
		return &snapshotFile{Writer: f, file: f}, err
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return nil, err
	}

	if path, err = followLinks(path); err != nil {
		return nil, err
	}
	part := path + ".part"
	f, err := os.OpenFile(part, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	return &snapshotFile{Writer: f, file: f, tempPath: part, path: path}, err
}

func isFile(w io.Writer, info fs.FileInfo) bool {
	f, ok := cmdline.Stream(w).(*os.File)
	if !ok {
		return false
	}
	writerInfo, err := f.Stat()
	return err == nil && os.SameFile(writerInfo, info)
}

// openSpecial opens a pipe or a device for writing.
func openSpecial(path string, mode fs.FileMode, errOut io.Writer) (*os.File, error) {
	if mode&fs.ModeNamedPipe != 0 {
		// A non-blocking open fails with ENXIO if the pipe has no reader yet.
		f, err := os.OpenFile(path, os.O_WRONLY|syscall.O_NONBLOCK, 0)
		if !errors.Is(err, syscall.ENXIO) {
			return f, err
		}
		fmt.Fprintf(errOut, "Waiting for a reader on the pipe %s\n", path)
	}
	return os.OpenFile(path, os.O_WRONLY, 0)
}

// followLinks returns the name of the file that a name leads to. The file need
// not exist.
func followLinks(path string) (string, error) {
	for range maxLinks {
		target, err := os.Readlink(path)
		switch {
		case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.EINVAL): // not a link
			return path, nil
		case err != nil:
			return "", err
		case !filepath.IsAbs(target):
			// Avoid filepath.Join: it removes "dir/..", which is wrong if dir is a symbolic link.
			dir, _ := filepath.Split(path)
			target = dir + target
		}
		path = target
	}
	return "", &fs.PathError{Op: "open", Path: path, Err: syscall.ELOOP}
}

// finish closes the file. err is the result of writing: on success the file is renamed into place,
// and otherwise it is removed.
func (s *snapshotFile) finish(err error) error {
	if s.file == nil {
		return err
	}

	if err == nil {
		// Pipes and most devices have nothing to sync.
		if err = s.file.Sync(); s.path == "" && errors.Is(err, syscall.EINVAL) {
			err = nil
		}
	}
	err = errors.Join(err, s.file.Close())
	if s.path == "" {
		return err
	}

	if err == nil {
		err = os.Rename(s.tempPath, s.path)
	}
	if err != nil {
		_ = os.Remove(s.tempPath) // err is returned
		return err
	}
	return durable.SyncDir(filepath.Dir(s.path))
}
