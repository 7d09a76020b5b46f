package shipper

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/internal/base/durable"
)

// The files in Options.Dir, besides the copies of stored segments.
const (
	pendingFile = "pending"
	mergedFile  = "merged"
)

const (
	// maxCopies bounds the local copies, in bytes. Segments without one are downloaded for a merge.
	maxCopies = 256 << 20
	// diskMargin is how many bytes copies and large segments leave free for the member.
	diskMargin = 512 << 20
	// spaceCheckBytes is after how many bytes of a file the free space is checked.
	spaceCheckBytes = 8 << 20
	// maxListingLag is how long a listing may take to show a change.
	maxListingLag = 2 * time.Minute
)

// errCopy means that a local file is unusable.
var errCopy = errors.New("cannot read the local copy")

// change is an upload or a deletion by this member, which listings may not show yet.
type change struct {
	at      time.Time
	size    int64
	deleted bool
}

func (s *Shipper) path(file string) string { return filepath.Join(s.o.Dir, file) }

func (s *Shipper) create(file string, write func(io.Writer) error) error {
	if err := os.MkdirAll(s.o.Dir, 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(s.path(file), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	if err := errors.Join(write(&spaceCheckingWriter{file: f}), f.Close()); err != nil {
		return errors.Join(err, durable.Remove(f.Name()))
	}
	return nil
}

// spaceCheckingWriter fails before a large file fills the member's disk.
type spaceCheckingWriter struct {
	file      *os.File
	unchecked int
}

func (w *spaceCheckingWriter) Write(p []byte) (int, error) {
	if w.unchecked += len(p); w.unchecked > spaceCheckBytes {
		w.unchecked = 0
		dir := filepath.Dir(w.file.Name())
		if free, err := durable.Free(dir); err == nil && free < diskMargin {
			return 0, fmt.Errorf("the disk of %s has only %s free; free up disk space", dir, humanize.Bytes(uint64(free)))
		}
	}
	return w.file.Write(p)
}

// put verifies a local file and stores it. It then keeps the file as a copy, or removes it. Error: errCopy.
func (s *Shipper) put(ctx context.Context, file string, stored segment.Stored) error {
	f, err := os.Open(s.path(file))
	if err != nil {
		return fmt.Errorf("%w: %w", errCopy, err)
	}
	defer f.Close()
	if _, err := segment.Verify(io.NewSectionReader(f, 0, stored.Size), stored.Name); err != nil {
		return fmt.Errorf("%w %s: %w", errCopy, f.Name(), err)
	}

	if err := s.o.Store.PutObject(ctx, stored.String(), io.NewSectionReader(f, 0, stored.Size), stored.Size); err != nil {
		return fmt.Errorf("store a segment: %w", err)
	}
	s.withLock(func() { s.recent[stored.Name] = change{at: time.Now(), size: stored.Size} })

	free, _ := durable.Free(s.o.Dir)
	keepCopy := mergeable(stored) && free >= 2*diskMargin && s.copyBytes.Add(stored.Size) <= maxCopies
	if !keepCopy || os.Rename(f.Name(), s.path(stored.String())) != nil {
		os.Remove(f.Name())
	}
	return nil
}

// pruneCopies removes the copies of segments that are not in a list, and counts the others.
func (s *Shipper) pruneCopies(list []segment.Stored) {
	entries, _ := os.ReadDir(s.o.Dir) // it may not exist
	listed := map[segment.Name]bool{}
	total := int64(0)
	for _, stored := range list {
		listed[stored.Name] = true
	}

	for _, e := range entries {
		name, ok := segment.ParseName(e.Name())
		needed := ok && (listed[name] || s.storedRecently(name))
		if info, err := e.Info(); needed && err == nil {
			total += info.Size()
		} else if ok {
			os.Remove(s.path(e.Name()))
		}
	}
	s.copyBytes.Store(total)
}

func (s *Shipper) storedRecently(name segment.Name) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	c, ok := s.recent[name]
	return ok && !c.deleted
}

// read passes a segment in the store to use.
func (s *Shipper) read(ctx context.Context, name segment.Name, use func(io.Reader) error) error {
	body, err := s.o.Store.OpenObject(ctx, name.String())
	if err == nil {
		defer body.Close()
		err = use(bufio.NewReaderSize(body, 64<<10))
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", name, err)
	}
	return nil
}

func (s *Shipper) verify(ctx context.Context, name segment.Name) (sum segment.Summary, err error) {
	err = s.read(ctx, name, func(r io.Reader) error {
		sum, err = segment.Verify(r, name)
		return err
	})
	return sum, err
}

func (s *Shipper) remove(ctx context.Context, name segment.Name) error {
	if err := s.o.Store.DeleteObject(ctx, name.String()); err != nil {
		return fmt.Errorf("delete %s: %w", name, err)
	}
	s.withLock(func() { s.recent[name] = change{at: time.Now(), deleted: true} })
	return nil
}
