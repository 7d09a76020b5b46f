package logging

import (
	"io"
	"os"
)

// outputFile is a file of --log-outputs. Write opens it if it is not open yet, was deleted, or has stopped working.
// It is for one goroutine at a time.
type outputFile struct {
	name     string
	rotation *Rotation

	out     io.WriteCloser  // nil: not open
	current func() *os.File // the file to which out writes
	mount   mountPoint
}

// open opens the file, unless its file system has been unmounted.
func (f *outputFile) open() error {
	if err := f.mount.checkMounted(f.name); err != nil {
		return err
	}
	if err := f.openWriter(); err != nil {
		return err
	}
	f.mount = mountPointOf(f.name)
	return nil
}

// openWriter sets out and current. A pipe or a device is never rotated.
func (f *outputFile) openWriter() error {
	info, statErr := os.Stat(f.name)
	isSpecial := statErr == nil && !info.Mode().IsRegular()
	if f.rotation == nil || isSpecial {
		if err := checkAppendable(f.name); err != nil {
			return err
		}
		plain, err := openLog(f.name)
		if err != nil {
			return err
		}
		f.out = plain
		f.current = func() *os.File { return plain }
		return nil
	}

	rotated, err := openRotated(f.name, *f.rotation)
	if err != nil {
		return err
	}
	f.out = rotated
	f.current = func() *os.File { return rotated.file }
	return nil
}

func (f *outputFile) Write(lines []byte) (int, error) {
	if f.out != nil && (isDeleted(f.current()) || isStale(f.current())) {
		_ = f.out.Close() // nothing can be saved through it
		f.out = nil
	}

	if f.out == nil {
		if err := f.open(); err != nil {
			return 0, err
		}
	}
	return f.out.Write(lines)
}

func (f *outputFile) Close() error {
	if f.out == nil {
		return nil
	}
	return f.out.Close()
}
