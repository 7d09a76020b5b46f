package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/member/offline"
)

// errCorrupt means that a backup was read completely, but is not usable.
var errCorrupt = errors.New("the backup is corrupt")

// fetch copies a backup to a temporary file: the named one if b is nil, or else the newest intact one of b.
func (s source) fetch(c *cli.Context, b *branch.Branch) (plain string, done func(), err error) {
	ctx, stop := session.Interruptible(c)
	defer stop()

	candidates := []backup.Stored{{Name: s.name}}
	if b != nil {
		candidates = b.Snapshots
	}
	for i, candidate := range slices.Backward(candidates) {
		fmt.Fprintf(c.App.ErrWriter, "Using backup %s\n", candidate.Name)
		if candidate.Incomplete {
			session.Warn(c, "it lacks values that the cluster had lost. An earlier backup may have them; see conclave snapshot list.")
		}

		plain, done, err = readBackup(ctx, c, s.store, candidate.Name)
		laterChanges := b != nil && len(b.Segments) > 0 && b.End.Revision > candidate.Revision
		if err == nil && laterChanges {
			windows := b.Windows()
			fmt.Fprintf(c.App.ErrWriter, "Warning: this snapshot lacks the later changes in %s, up to %s. To read the newest restorable state, use conclave snapshot get with --at %s\n",
				s.path, b.End, segment.Target{Time: windows[len(windows)-1].Last.Time})
		}

		if !errors.Is(err, errCorrupt) || i == 0 {
			break
		}
		fmt.Fprintf(c.App.ErrWriter, "%v; trying the previous backup\n", err)
	}

	if err != nil {
		return "", nil, fmt.Errorf("%s: %w", s.path, err)
	}
	return plain, done, nil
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

// readBackup downloads a backup to a temporary file and verifies it. It retries if the download is interrupted.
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
		return "", nil, fmt.Errorf("read %s: %w", name, err)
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

	if _, err := offline.VerifySnapshot(plain); err != nil {
		done()
		return "", nil, fmt.Errorf("%w: %s: %w", errCorrupt, name, err)
	}
	return plain, done, nil
}
