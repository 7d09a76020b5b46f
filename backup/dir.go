package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/conclave-kv/conclave/internal/base/durable"
)

// directory keeps backups as files.
type directory struct {
	path    string
	private bool // private to this member, and created if missing; a missing shared directory may just be unmounted
}

// minFreeBytes is how much space must stay free after a new backup, since the disk may be a member's.
const minFreeBytes = 256 << 20

// partSuffix is the suffix of incomplete files.
const partSuffix = ".part"

// syncChunkBytes is how much is written before each sync. One large sync would delay others that use the disk.
const syncChunkBytes = 4 << 20

func (d directory) List(ctx context.Context) ([]Stored, error) { return snapshots(ctx, d) }

// ListFrom implements ObjectStore.
func (d directory) ListFrom(ctx context.Context, prefix, after string, each func(name string, size int64) bool) error {
	var caller gate
	defer caller.close()
	return d.guard(ctx, func(ctx context.Context) error {
		return d.list(prefix, after, func(name string, size int64) (more bool) {
			reportProgress(ctx)
			caller.do(func() { more = each(name, size) })
			return more
		})
	})
}

func (d directory) list(prefix, after string, each func(name string, size int64) bool) error {
	entries, err := os.ReadDir(d.path)
	switch missing := errors.Is(err, os.ErrNotExist); {
	case missing && d.private:
		return nil
	case missing:
		return fmt.Errorf("%w; mount or create the directory", err)
	}

	for _, e := range entries {
		if !selected(e.Name(), prefix, after) {
			continue
		}
		// Skip a file that was deleted since ReadDir.
		if info, err := e.Info(); err == nil && info.Mode().IsRegular() && !each(e.Name(), info.Size()) {
			break
		}
	}
	return err
}

// create creates the directory if it is the member's own.
func (d directory) create() error {
	if !d.private {
		return nil
	}
	return durable.MkdirAll(d.path, 0o700)
}

func (d directory) Put(ctx context.Context, name Name, from io.Reader, size int64) error {
	return d.guardWrite(ctx, from, func(ctx context.Context, from io.Reader) error {
		if err := d.create(); err != nil {
			return err
		}
		if err := d.removePartials(ctx, name); err != nil {
			return err
		}
		return d.put(ctx, name.String(), name.String()+partSuffix, from, size)
	})
}

// put writes a file as part, verifies it, and renames it.
func (d directory) put(ctx context.Context, name, part string, from io.Reader, size int64) error {
	free, err := durable.Free(d.path)
	if err != nil {
		return err
	}
	// size is an estimate, so allow for an eighth more.
	if need := size + size/8 + minFreeBytes; free < need {
		return fmt.Errorf("%w: the disk of %s has %s free, but a backup needs %s: free some space, or keep fewer backups (--backup-keep)", errNoSpace, d.path, humanize.Bytes(uint64(free)), humanize.Bytes(uint64(need)))
	}

	// Once this attempt is abandoned, a later one may use the same name for its part.
	if err := context.Cause(ctx); err != nil {
		return err
	}
	path, part := filepath.Join(d.path, name), filepath.Join(d.path, part)
	if err := writeVerified(ctx, part, from); err != nil {
		return errors.Join(err, os.Remove(part))
	}
	if err := context.Cause(ctx); err != nil {
		return errors.Join(err, os.Remove(part))
	}
	if err := os.Rename(part, path); err != nil {
		return err
	}
	return durable.SyncDir(d.path)
}

// probe creates and removes a file.
func (d directory) probe(ctx context.Context, _ Name) error {
	return d.guard(ctx, func(context.Context) error {
		if err := d.create(); err != nil {
			return err
		}
		f, err := os.CreateTemp(d.path, ".conclave-test-")
		if err != nil {
			return err
		}
		return errors.Join(f.Close(), os.Remove(f.Name()))
	})
}

// removePartials removes incomplete files that an earlier process of this member has left.
func (d directory) removePartials(ctx context.Context, own Name) error {
	entries, err := os.ReadDir(d.path)
	for _, e := range entries {
		if ctx.Err() != nil { // the file may be that of a later attempt
			return context.Cause(ctx)
		}
		text, isPart := strings.CutSuffix(e.Name(), partSuffix)
		if name, ok := ParseName(text); isPart && ok && name.sameMember(own) {
			err = errors.Join(err, os.Remove(filepath.Join(d.path, e.Name())))
		}
	}
	return err
}

// writeVerified writes everything it reads to a new file, reads that back, and compares.
func writeVerified(ctx context.Context, path string, from io.Reader) error {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()

	sent := sha256.New()
	for from := io.TeeReader(from, sent); ; {
		n, err := io.CopyN(f, from, syncChunkBytes)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if err := errors.Join(f.Sync(), context.Cause(ctx)); err != nil {
			return err
		}
		if n < syncChunkBytes {
			break
		}
	}

	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return err
	}
	return verifyHash(withProgress(ctx, f), sent)
}

// verifyHash reads a stored backup, and compares its hash with that of what was sent.
func verifyHash(stored io.Reader, sent hash.Hash) error {
	storedHash := sha256.New()
	if _, err := io.Copy(storedHash, stored); err != nil {
		return fmt.Errorf("read the backup back: %w", err)
	}
	if want := sent.Sum(nil); string(storedHash.Sum(nil)) != string(want) {
		return fmt.Errorf("the stored backup differs from what was sent: its SHA-256 is %x, expected %x; check the disk or the server", storedHash.Sum(nil), want)
	}
	return nil
}

func (d directory) Open(ctx context.Context, name Name) (io.ReadCloser, error) {
	return d.OpenObject(ctx, name.String())
}

func (d directory) Delete(ctx context.Context, name Name) error {
	return d.DeleteObject(ctx, name.String())
}

func (d directory) DeleteObject(ctx context.Context, name string) error {
	return d.guard(ctx, func(context.Context) error {
		return durable.Remove(filepath.Join(d.path, name)) // a missing file is no error, as in S3
	})
}
