package durable

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
)

// A checked file is a small file with a checksummed copy beside it. The file itself has no checksum,
// so earlier versions can read and replace it. They do not update the copy. So the copy records which
// file it was made from, and is ignored once that file has been replaced. The same rule covers a crash
// between the two writes.

// ErrDamaged means that both a checked file and its copy are damaged.
var ErrDamaged = errors.New("the file and its copy are both damaged")

// CopyPath returns the path of the copy of a checked file.
func CopyPath(path string) string {
	return filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+".copy")
}

// writers has a mutex for each checked file, so that a repair cannot undo a concurrent write.
var writers sync.Map

func lockChecked(path string) (unlock func()) {
	v, _ := writers.LoadOrStore(filepath.Clean(path), new(sync.Mutex))
	mu, _ := v.(*sync.Mutex)
	mu.Lock()
	return mu.Unlock
}

// WriteChecked is WriteFile for a checked file.
func WriteChecked(path string, data []byte, perm fs.FileMode) error {
	defer lockChecked(path)()
	return writeChecked(path, data, perm)
}

func writeChecked(path string, data []byte, perm fs.FileMode) error {
	if err := WriteFile(path, data, perm); err != nil {
		return err
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := writeCopy(path, data, originOf(f), perm); err != nil {
		// The write has taken effect, so it must not fail. Repair adds the copy later.
		return Remove(CopyPath(path))
	}
	return nil
}

func writeCopy(path string, data []byte, from origin, perm fs.FileMode) error {
	return WriteFile(CopyPath(path), encodeCopy(data, from), perm)
}

// RemoveChecked is Remove for a checked file.
func RemoveChecked(path string) error {
	defer lockChecked(path)()
	return errors.Join(Remove(CopyPath(path)), Remove(path))
}

// ReadChecked returns the content of a checked file, from its copy if the file is damaged. It writes
// nothing. A missing file counts as removed, even if its copy exists. Errors: fs.ErrNotExist,
// ErrDamaged, those of the disk.
func ReadChecked(path string) ([]byte, error) {
	found, err := examine(path)
	return found.data, err
}

// Repair verifies a checked file, and rewrites the file or its copy if one is damaged. It returns the
// path that it repaired, or "". It calls allow before a repair, and returns its error. A missing or
// outdated copy is not damage, and is always written. Errors as for ReadChecked, but a missing file
// is not an error.
func Repair(path string, allow func() error) (repaired string, err error) {
	defer lockChecked(path)()
	found, err := examine(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil || found.current {
		return "", err
	}

	if found.damaged != "" {
		if err := allow(); err != nil {
			return "", fmt.Errorf("%s is damaged: %w", found.damaged, err)
		}
	}

	if found.damaged == path {
		err = writeChecked(path, found.data, found.perm)
	} else {
		err = writeCopy(path, found.data, found.origin, found.perm)
	}
	if err != nil {
		return "", err
	}
	return found.damaged, nil
}

// checkResult is the result of comparing a checked file with its copy.
type checkResult struct {
	data    []byte // the correct content
	origin  origin
	perm    fs.FileMode
	damaged string // the path of the file or of its copy; empty: neither
	current bool   // both are intact, and the copy was made from this file
}

func examine(path string) (e checkResult, err error) {
	f, err := os.Open(path)
	if err != nil {
		return e, err
	}
	defer f.Close()

	info, err := f.Stat()
	if err != nil {
		return e, err
	}
	e.origin = originOf(f)
	e.perm = info.Mode().Perm()

	data, readErr := io.ReadAll(f)
	raw, err := os.ReadFile(CopyPath(path))
	c, ok := decodeCopy(raw)
	switch same, replaced := c.origin.compare(e.origin); {
	case errors.Is(err, fs.ErrNotExist), ok && replaced: // no copy, or that of an earlier file: trust the file
	case !ok:
		e.damaged = CopyPath(path)
	case readErr == nil && c.describes(data):
		e.current = c.intact() && c.origin == e.origin
		if !c.intact() {
			e.damaged = CopyPath(path)
		}
	case !same && !looksDamaged(data, c.data): // probably a later version of the file: trust it
	case !c.intact():
		return e, &fs.PathError{Op: "read", Path: path, Err: ErrDamaged}
	default: // the file is damaged, and its copy is intact
		e.data = c.data
		e.damaged = path
		return e, nil
	}

	if readErr != nil {
		return e, readErr
	}
	e.data = data
	return e, nil
}

// looksDamaged reports whether data is a damaged form of good, and not a later version of the file.
// It only decides where the origin cannot: on the first start after a directory was copied, and on
// file systems that do not store creation times.
func looksDamaged(data, good []byte) bool {
	const formatted = 16 // longer files begin with a byte that their format fixes
	if bytes.HasPrefix(good, data) {
		return !bytes.HasSuffix(data, []byte("-----\n")) // a later bundle may lack its last certificates
	}
	if len(good) >= formatted && data[0] != good[0] {
		return true
	}
	if len(data) != len(good) {
		return false
	}

	// With equal lengths, only zeroed bytes or a single flipped bit count as damage.
	changed := 0
	zeroed := 0
	oneBit := false
	for i, b := range data {
		if diff := b ^ good[i]; diff != 0 {
			changed++
			oneBit = diff&(diff-1) == 0
			if b == 0 {
				zeroed++
			}
		}
	}

	singleBitFlip := changed == 1 && oneBit
	return changed == zeroed || singleBitFlip
}
