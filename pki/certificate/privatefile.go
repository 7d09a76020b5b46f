package certificate

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
)

const maxPrivateSize = 64 << 10 // bytes

// ReadPrivate reads a small regular file, and refuses one that everybody can read. It checks the
// open file, not the name, which may be replaced meanwhile.
func ReadPrivate(path string) ([]byte, error) {
	// Without O_NONBLOCK a named pipe would hang the start.
	f, err := os.OpenFile(filepath.Clean(path), os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	info, err := f.Stat()
	switch {
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular():
		return nil, errors.New("not a regular file")
	case info.Mode().Perm()&0o007 != 0:
		return nil, fmt.Errorf("accessible by all users (mode %04o): run `chmod 600 %s`, or 640 for a group", info.Mode().Perm(), path)
	}

	b, err := io.ReadAll(io.LimitReader(f, maxPrivateSize+1))
	switch {
	case err != nil:
		return nil, err
	case len(b) > maxPrivateSize:
		return nil, fmt.Errorf("larger than %d bytes, too large for a key or secret", maxPrivateSize)
	}
	return b, nil
}
