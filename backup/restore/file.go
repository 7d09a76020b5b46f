package restore

import (
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/member/offline"
)

const (
	// timerLayout is the name of the files of deploy/systemd/backup.
	timerLayout = "conclave-2006-01-02T150405Z.db"
	// pageAlign divides the size of a snapshot without its trailing checksum.
	pageAlign = 512
)

// A file is a local snapshot of conclave or etcd, with any name.
type file struct {
	branch.File
	datedByName bool
	sum         string // as sha256sum prints it; set by identify
}

// A FileID identifies a snapshot file and its content. It is stored in restore requests.
type FileID struct {
	Path   string `json:"path"`
	SHA256 string `json:"sha256"`
}

// FileID returns the snapshot file that the plan restores, or the zero value for other backups.
func (p Plan) FileID() FileID {
	if p.file == nil {
		return FileID{}
	}
	return FileID{Path: p.file.Path, SHA256: p.file.sum}
}

// inspectFile reads a snapshot's position. An encrypted one needs a temporary copy.
func inspectFile(ctx context.Context, path, keyFile string) (_ *file, err error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%q is not a regular file", path)
	}

	f := &file{File: branch.File{Path: path, Date: info.ModTime()}}
	if date, err := time.Parse(timerLayout, filepath.Base(path)); err == nil {
		f.Date = date
		f.datedByName = true
	}

	content, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer content.Close()
	if !backup.Encrypted(bufio.NewReader(content)) {
		return f, f.readPosition(path)
	}

	dir, err := os.MkdirTemp("", "conclave-restore-")
	if err != nil {
		return nil, fmt.Errorf("decrypt %q: %w; set TMPDIR to a writable directory", path, err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	plain := filepath.Join(dir, filepath.Base(path))
	if _, err := f.copyTo(ctx, plain, keyFile); err != nil {
		return nil, err
	}
	return f, f.readPosition(plain)
}

func (f *file) readPosition(plain string) error {
	from, at, err := offline.BranchPosition(plain)
	if err != nil {
		return err
	}

	f.Record = branch.ParseRecord(from.Record)
	f.Record.ID = from.ID
	f.End = branch.Mark{Index: at.Index, Revision: at.Revision}
	return nil
}

// identify computes the hash. That also serves as the branch ID of a snapshot without one, such as etcd's.
func (f *file) identify(ctx context.Context) (err error) {
	if f.sum, err = hashFile(ctx, f.Path); err != nil {
		return err
	}
	f.Record.ID = cmp.Or(f.Record.ID, f.sum[:32])
	return nil
}

func hashFile(ctx context.Context, path string) (string, error) {
	content, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer content.Close()
	hash := sha256.New()
	if _, err := io.Copy(hash, &transfer{ctx: ctx, from: content}); err != nil {
		return "", err
	}
	return hex.EncodeToString(hash.Sum(nil)), nil
}

// copyTo writes the decrypted content to path, and returns the hash of what it has read.
func (f *file) copyTo(ctx context.Context, path, keyFile string) (sum string, err error) {
	content, err := os.Open(f.Path)
	if err != nil {
		return "", err
	}
	defer content.Close()
	hash := sha256.New()
	if err := writePlain(ctx, io.TeeReader(content, hash), keyFile, path); err != nil {
		return "", fmt.Errorf("copy %q: %w", f.Path, err)
	}
	return hex.EncodeToString(hash.Sum(nil)), nil
}

// copyFile writes the verified state of the plan's file to path.
func (p Plan) copyFile(ctx context.Context, path string) (r Result, err error) {
	f := p.file
	sum, err := f.copyTo(ctx, path, p.KeyFile)
	if err != nil {
		return r, err
	}

	status, err := offline.VerifySnapshot(path)
	if err != nil {
		return r, fmt.Errorf("verify the copy of %q: %w; set --restore-from to another file", f.Path, err)
	}
	if sum != f.sum || status.StoreRevision != f.End.Revision {
		return r, fmt.Errorf("%q has changed during the restore; start again", f.Path)
	}

	info, err := os.Stat(path)
	if err != nil {
		return r, err
	}
	if info.Size()%pageAlign != sha256.Size {
		return r, fmt.Errorf("%q has no trailing checksum, so it may be truncated; "+
			`if it was copied from a data directory, use "conclave snapshot restore --skip-hash-check"`, f.Path)
	}

	at := segment.Point{Index: f.End.Index, Revision: f.End.Revision, Time: f.Date.UTC().Truncate(time.Second)}
	r = Result{Plan: p, At: at, End: at, LostValues: status.Lost, Unknown: "a snapshot file has no later changes"}
	return r, os.Truncate(path, info.Size()-sha256.Size)
}

// describeFile returns the facts about the source of a restore from a file.
func (r Result) describeFile() []string {
	lost := "Lost: any writes after that snapshot"
	if r.Choice.Newest > r.At.Revision {
		lost += fmt.Sprintf("; the cluster had reached revision %d", r.Choice.Newest)
	}
	return []string{
		"Source: incarnation " + r.Choice.Selector,
		fmt.Sprintf("Target: the snapshot %s, with SHA-256 %s", r.file, r.file.sum),
		lost,
	}
}
