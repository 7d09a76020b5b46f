package restore

import (
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/conclave-kv/conclave/member/offline"
)

// A savedFile is a snapshot that a schedule has saved, and perhaps compressed with gzip.
type savedFile struct {
	file
	members   []string // only of etcd's snapshots, which have no incarnation
	untilNext bool     // a later snapshot of its cluster may replace it
}

// sameCluster reports whether two snapshots have the same incarnation or, without one, a member in common.
func (f *savedFile) sameCluster(other *savedFile) bool {
	if len(f.members) == 0 || len(other.members) == 0 {
		return f.Record.ID == other.Record.ID
	}
	return slices.ContainsFunc(f.members, func(id string) bool { return slices.Contains(other.members, id) })
}

// covers reports whether f has the state of other, or a later one of the same cluster.
func (f *savedFile) covers(other *savedFile) bool {
	return f.sameCluster(other) && f.End.Revision >= other.End.Revision && f.End.Index >= other.End.Index
}

func readableFiles(ctx context.Context, paths []string) (files []*savedFile) {
	for _, path := range paths {
		if f, err := inspectSaved(ctx, path); err == nil {
			files = append(files, f)
		}
	}
	return files
}

// inspectSaved reads a snapshot's cluster and position. A compressed one needs a temporary copy beside it.
func inspectSaved(ctx context.Context, path string) (_ *savedFile, err error) {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() { // opening a pipe would block
		return nil, errors.Join(err, fmt.Errorf("%q is not a regular file", path))
	}
	content, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer content.Close()

	unzipped, err := gzip.NewReader(&transfer{ctx: ctx, from: content})
	if err != nil {
		return inspectPlain(ctx, path)
	}

	plain, err := os.CreateTemp(filepath.Dir(path), ".conclave-gunzip-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, plain.Close(), os.Remove(plain.Name())) }()
	if _, err := io.Copy(plain, unzipped); err != nil { //nolint:gosec // the file is the user's own
		return nil, err
	}

	f, err := inspectPlain(ctx, plain.Name())
	if err != nil {
		return nil, err
	}
	f.Path = path
	return f, nil
}

func inspectPlain(ctx context.Context, path string) (*savedFile, error) {
	f, err := inspectFile(ctx, path, "")
	if err != nil {
		return nil, err
	}
	if f.Record.ID != "" {
		return &savedFile{file: *f}, nil
	}

	snapshot, err := offline.OpenSnapshotFile(path)
	if err != nil {
		return nil, err
	}
	members, err := snapshot.MemberIDs()
	return &savedFile{file: *f, members: members}, errors.Join(err, snapshot.Close())
}
