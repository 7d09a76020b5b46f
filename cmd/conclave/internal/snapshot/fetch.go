package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/cmd/conclave/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/segment"
	"github.com/conclave-kv/conclave/member/offline"
)

// errCorrupt means that a backup was read completely, but is not usable.
var errCorrupt = errors.New("the backup is corrupt")

// fetchBackup copies a backup to a temporary file: the named one, or else the newest intact one.
func fetchBackup(c *cli.Context, location string) (plain string, done func(), err error) {
	store, name, err := session.StoreAccess(c).Find(location)
	if err != nil {
		return "", nil, err
	}
	ctx, stop := signal.NotifyContext(c.Context, os.Interrupt, syscall.SIGTERM)
	defer stop()
	names := []backup.Name{name}
	if name == (backup.Name{}) {
		if names, err = newestFirst(ctx, store); err != nil {
			return "", nil, err
		}
	}
	for i, name := range names {
		fmt.Fprintf(c.App.ErrWriter, "Using backup %s\n", name)
		if name.Incomplete {
			fmt.Fprintln(c.App.ErrWriter, "Warning: it lacks values that the cluster had lost. An earlier backup may have them; see conclave snapshot list.")
		}
		plain, done, err = readBackup(ctx, c, store, name)
		if !errors.Is(err, errCorrupt) || i == len(names)-1 {
			break
		}
		fmt.Fprintf(c.App.ErrWriter, "%v; trying the previous backup\n", err)
	}
	return plain, done, err
}

// newestFirst lists the backups in a store, provided that they form a single history. It never
// chooses among several: the latest backup may be that of a cluster that has lost its data.
func newestFirst(ctx context.Context, store backup.Store) (names []backup.Name, err error) {
	list, err := backup.List(ctx, store)
	if err != nil {
		return nil, err
	}
	histories := backup.Histories(list)
	if len(histories) == 0 {
		return nil, errors.New("no backups found")
	}
	if len(histories) > 1 {
		return nil, exit.Failf(exit.BadArgs, "cannot choose the newest backup: %s\nAppend the name of the backup that you want to the directory, or to the path of the URL.", describeHistories(histories))
	}
	for _, b := range slices.Backward(histories[0]) {
		names = append(names, b.Name)
	}
	return names, nil
}

// describeHistories names the newest backup of each history, on lines of their own.
func describeHistories(all []backup.History) string {
	text := "there are backups of several clusters, or of a cluster that was re-created, restored or rolled back. The newest of each:"
	for _, h := range all {
		text += fmt.Sprintf("\n  %s\n    %s", h.Newest().Name, h)
	}
	return text
}

// trackedReader records a read error, to distinguish it from corrupt content.
type trackedReader struct {
	io.Reader
	err error
}

func (s *trackedReader) Read(p []byte) (int, error) {
	n, err := s.Reader.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		s.err = err
	}
	return n, err
}

// readBackup starts again if the download is interrupted.
func readBackup(ctx context.Context, c *cli.Context, store backup.Store, name backup.Name) (plain string, done func(), err error) {
	from := &trackedReader{} // keeps its error while the store cannot be reached
	for failures := 1; ; failures++ {
		if plain, done, err = readOnce(ctx, c, store, name, from); err == nil || from.err == nil || !segment.Retry(ctx, failures) {
			return plain, done, err
		}
	}
}

func readOnce(ctx context.Context, c *cli.Context, store backup.Store, name backup.Name, from *trackedReader) (plain string, done func(), err error) {
	stored, err := store.Open(ctx, name)
	if err != nil {
		return "", nil, err
	}
	defer stored.Close()
	*from = trackedReader{Reader: stored}
	content, _, err := decrypted(c, name.String(), from)
	if err != nil {
		return "", nil, err
	}
	plain, done, err = temporarySnapshot(name.String(), content)
	switch {
	case err != nil && (from.err != nil || errors.Is(err, syscall.ENOSPC)):
		return "", nil, err
	case err != nil:
		return "", nil, fmt.Errorf("%w: %w", errCorrupt, err)
	}
	if _, err := offline.InspectSnapshot(plain); err != nil {
		done()
		return "", nil, fmt.Errorf("%w: %w", errCorrupt, err)
	}
	return plain, done, nil
}
