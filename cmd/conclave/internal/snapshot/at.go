package snapshot

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/internal/backup/branch"
	"github.com/conclave-kv/conclave/internal/client"
	"github.com/conclave-kv/conclave/internal/conclavepb"
	"github.com/conclave-kv/conclave/internal/restore"
	"github.com/conclave-kv/conclave/internal/segment"
	"github.com/conclave-kv/conclave/internal/term"
	"github.com/conclave-kv/conclave/member/offline"
)

// snapshotAt is localSnapshot for reading at a time, which may be zero. From a location with
// continuous backup, it returns the state at that time.
func snapshotAt(c *cli.Context, location string, at time.Time) (plain string, done func(), err error) {
	if at.IsZero() {
		return localSnapshot(c, location)
	}
	store, snapshots, err := backupsAt(c, location)
	if err != nil {
		return "", nil, err
	} else if !slices.ContainsFunc(snapshots, continued) {
		return localSnapshot(c, location)
	}
	plan, err := restore.Choose(c.Context, restore.Request{Request: branch.Request{Time: at, Manual: true}, Stores: []branch.Store{{Store: store, Name: location}}, KeyFile: c.String("decrypt-key-file")})
	if err != nil {
		return "", nil, fmt.Errorf("%w\nTo read a single backup, append its name to the location", err)
	}
	dir, done, err := term.TempDir()
	if err != nil {
		return "", nil, err
	}
	plain, target := filepath.Join(dir, "db"), segment.Target{Time: at}
	cursor, err := restore.Open(c.Context, plan.From, plan.Window, target, plain)
	if err == nil {
		fmt.Fprintf(c.App.ErrWriter, "Using backup %s\n", cursor.Base)
		err = errors.Join(cursor.Finish(c.Context, target, plan.Windows), cursor.Close())
	}
	if err != nil {
		done()
		return "", nil, err
	}
	return plain, done, nil
}

// fileTimeline returns the Lookup of a snapshot. Any time after its last write maps to its newest revision.
func fileTimeline(file *offline.SnapshotFile) client.Lookup {
	return func(_ context.Context, r *conclavepb.LookupRequest) (*conclavepb.LookupResponse, error) {
		return file.LookupTimes(r, time.Now().Unix())
	}
}
