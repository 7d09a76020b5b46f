package logging

import (
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

// backupLayout formats the time of rotation in the name of an old file, as etcd does.
const backupLayout = "2006-01-02T15-04-05.000"

// rotatingFile is a log file that is rotated by size. Write is not safe for concurrent use.
type rotatingFile struct {
	Rotation
	name     string
	maxBytes int64 // size limit in bytes
	now      func() time.Time
	file     *os.File
	size     int64
	// open opens a file for appending. retire receives the previous file after a rotation.
	open   func(name string) (*os.File, error)
	retire func(*os.File) error

	cleanupSignal chan struct{} // wakes the goroutine that removes and compresses old files
	cleanupDone   sync.WaitGroup
	cleanupErr    atomic.Pointer[error] // that goroutine's last error, until Write or Close returns it
}

func openRotated(name string, r Rotation) (*rotatingFile, error) {
	return openRotatedWith(name, r, openLog, (*os.File).Close)
}

func openRotatedWith(name string, r Rotation, open func(string) (*os.File, error), retire func(*os.File) error) (*rotatingFile, error) {
	if err := checkAppendable(name); err != nil {
		return nil, err
	}
	file, err := open(name)
	if err != nil {
		return nil, err
	}
	info, err := file.Stat()
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}

	f := &rotatingFile{
		Rotation: r, name: name, maxBytes: int64(r.MaxSize) << 20, now: time.Now,
		file: file, size: info.Size(), open: open, retire: retire, cleanupSignal: make(chan struct{}, 1),
	}

	f.cleanupSignal <- struct{}{} // for the old files of earlier runs
	f.cleanupDone.Go(func() {
		for range f.cleanupSignal {
			err := f.cleanUp()
			f.cleanupErr.Store(&err)
		}
	})
	return f, nil
}

// Write writes a line, to a new file if the old one has no room for it. If it cannot create a
// new file, it writes to the old one: the line matters more than the limit.
func (f *rotatingFile) Write(line []byte) (int, error) {
	var rotateErr error
	if f.size > 0 && f.size+int64(len(line)) > f.maxBytes {
		rotateErr = f.rotate()
	}
	n, err := f.file.Write(line)
	f.size += int64(n)
	return n, errors.Join(err, rotateErr, f.takeCleanupErr())
}

func (f *rotatingFile) takeCleanupErr() error {
	if err := f.cleanupErr.Swap(nil); err != nil && *err != nil {
		return fmt.Errorf("remove or compress rotated files: %w", *err)
	}
	return nil
}

func (f *rotatingFile) rotate() error {
	f.size = 0 // after a failure, retry only when the limit is reached again
	backup := f.backupName()
	if err := os.Rename(f.name, backup); err != nil {
		return fmt.Errorf("rotate the log file: %w", err)
	}
	next, err := f.open(f.name)
	if err != nil {
		return errors.Join(err, os.Rename(backup, f.name))
	}

	old := f.file
	f.file = next
	wait.Signal(f.cleanupSignal)
	return f.retire(old)
}

// parts returns what is before and after the time in the name of an old file.
func (f *rotatingFile) parts() (prefix, ext string) {
	ext = filepath.Ext(f.name)
	return strings.TrimSuffix(f.name, ext) + "-", ext
}

// backupName returns an unused name for the file that is being rotated.
func (f *rotatingFile) backupName() string {
	prefix, ext := f.parts()
	at := f.now().UTC()
	if f.LocalTime {
		at = at.Local()
	}

	for ; ; at = at.Add(time.Millisecond) {
		name := prefix + at.Format(backupLayout) + ext
		if _, err := os.Lstat(name); err == nil {
			continue
		}
		if _, err := os.Lstat(name + ".gz"); err != nil {
			return name
		}
	}
}

// oldFile is a file that was rotated away.
type oldFile struct {
	name string
	at   time.Time
}

// cleanUp removes the old files beyond MaxBackups or MaxAge, and compresses the others if Compress is set.
func (f *rotatingFile) cleanUp() error {
	old, err := f.oldFiles()
	errs := []error{err}
	for i, o := range old {
		switch {
		case f.MaxBackups > 0 && i >= f.MaxBackups,
			f.MaxAge > 0 && f.now().Sub(o.at) > time.Duration(f.MaxAge)*24*time.Hour:
			errs = append(errs, os.Remove(o.name))
		case f.Compress && !strings.HasSuffix(o.name, ".gz"):
			errs = append(errs, compressFile(o.name))
		}
	}
	return errors.Join(errs...)
}

// oldFiles lists the old files, the newest first.
func (f *rotatingFile) oldFiles() ([]oldFile, error) {
	prefix, ext := f.parts()
	entries, err := os.ReadDir(filepath.Dir(f.name))
	if err != nil {
		return nil, err
	}

	zone := time.UTC
	if f.LocalTime {
		zone = time.Local
	}

	var out []oldFile
	for _, e := range entries {
		text, ok := strings.CutPrefix(e.Name(), filepath.Base(prefix))
		if !ok || !e.Type().IsRegular() {
			continue
		}
		text = strings.TrimSuffix(strings.TrimSuffix(text, ".gz"), ext)
		if at, err := time.ParseInLocation(backupLayout, text, zone); err == nil {
			out = append(out, oldFile{filepath.Join(filepath.Dir(f.name), e.Name()), at})
		}
	}

	slices.SortFunc(out, func(a, b oldFile) int { return b.at.Compare(a.at) })
	return out, nil
}

// compressFile replaces a file with a gzip-compressed copy. A crash leaves at least one of them intact.
func compressFile(name string) (err error) {
	in, err := os.Open(name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, in.Close()) }()

	part := name + ".part"
	out, err := os.OpenFile(part, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}

	zip := gzip.NewWriter(out)
	_, err = io.Copy(zip, in)
	if err = errors.Join(err, zip.Close(), out.Sync(), out.Close()); err != nil {
		return errors.Join(err, os.Remove(part))
	}
	if err := os.Rename(part, name+".gz"); err != nil {
		return errors.Join(err, os.Remove(part))
	}
	if err := durable.SyncDir(filepath.Dir(name)); err != nil {
		return err
	}
	return os.Remove(name)
}

// Close waits until old files are compressed or removed.
func (f *rotatingFile) Close() error {
	close(f.cleanupSignal)
	f.cleanupDone.Wait()
	return errors.Join(f.takeCleanupErr(), f.file.Close())
}
