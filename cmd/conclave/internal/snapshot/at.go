package snapshot

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/backup/restore"
	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member/offline"
)

// snapshotAt is localSnapshot for reading at a time, which may be zero. From a location with
// continuous backup, it returns the state at that time.
func snapshotAt(c *cli.Context, arg string, at time.Time) (plain string, done func(), err error) {
	s, err := findSource(c, arg)
	if err != nil {
		return "", nil, err
	} else if s.tree == nil {
		return s.open(c, nil)
	}

	choice, err := s.choose()
	if err != nil {
		if at.IsZero() || !continuous(s.snapshots()) {
			err = exit.With(exit.BadArgs, err)
		}
		return "", nil, err
	}

	target := segment.Target{Time: at}
	b := s.tree.Locate(choice.Head, target)
	if b != choice.Head {
		fmt.Fprintf(c.App.ErrWriter, "Reading incarnation %s, because that time is before the newest one began.\n", b.ID)
	}
	if at.IsZero() || !continuous(b.Snapshots) {
		return s.open(c, b)
	}

	if plain, done, err = s.replay(c, b, target); err != nil {
		err = fmt.Errorf("incarnation %s in %s: %w\nTo read a single backup, append its name to the location (see conclave snapshot list)", b.ID, s.path, err)
	}
	return plain, done, err
}

// replay writes the state of a branch at a target to a temporary file.
func (s source) replay(c *cli.Context, b *branch.Branch, target segment.Target) (plain string, done func(), err error) {
	windows := b.Windows()
	w, err := segment.Find(windows, target)
	if err != nil {
		return "", nil, err
	}

	dir, done, err := term.TempDir()
	if err != nil {
		return "", nil, err
	}

	plain = filepath.Join(dir, "db")
	cursor, err := restore.Open(c.Context, segment.Reader{Store: s.tree.Objects(), KeyFile: c.String("decrypt-key-file")}, w, target, plain)
	if err == nil {
		fmt.Fprintf(c.App.ErrWriter, "Using backup %s\n", cursor.Base)
		err = errors.Join(cursor.Finish(c.Context, target, windows), cursor.Close())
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
