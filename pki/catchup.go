package pki

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// A command that issues offline communicates with the member through files in <data-dir>/pki, because it has
// no certificate to connect with. The member removes each file when it has handled it, and holds a shared
// lock on the directory while it runs.

const (
	// notePollInterval is how often an idle member looks for such files.
	notePollInterval = 250 * time.Millisecond
	// memberPollInterval is how often a command checks whether the member has removed one.
	memberPollInterval = 10 * time.Millisecond
)

// ErrMemberStopped means that no member runs in a data directory.
var ErrMemberStopped = errors.New("the member is not running")

// CatchUp waits until a data directory knows every revocation and CA that the cluster had committed before
// the call. Call it before opening the directory's CA, so that a new certificate is not mistaken for one from
// before those changes. Errors: ErrMemberStopped, and that of ctx if the member has no quorum.
func CatchUp(ctx context.Context, dataDir string) error {
	if !MemberRuns(dataDir) {
		return ErrMemberStopped
	}
	f, err := os.CreateTemp(filepath.Join(dataDir, mirrorDir), mirrorCatchUp)
	if err != nil {
		return err
	}
	defer os.Remove(f.Name()) //nolint:errcheck // usually the member has removed it
	if err := f.Close(); err != nil {
		return err
	}
	return awaitRemoval(ctx, dataDir, []string{f.Name()})
}

// AwaitNotes waits until the member has reported the certificates that were noted in its data
// directory. Errors: those of CatchUp.
func AwaitNotes(ctx context.Context, dataDir string) error {
	return awaitRemoval(ctx, dataDir, mirrorFiles(dataDir, mirrorNote))
}

func awaitRemoval(ctx context.Context, dataDir string, paths []string) error {
	for len(paths) > 0 {
		switch _, err := os.Lstat(paths[0]); {
		case errors.Is(err, fs.ErrNotExist):
			paths = paths[1:]
		case !MemberRuns(dataDir):
			return ErrMemberStopped
		case ctx.Err() != nil:
			return fmt.Errorf("the member did not reach a quorum: %w", ctx.Err())
		default:
			wait.For(ctx, memberPollInterval)
		}
	}
	return nil
}

// MemberRuns reports whether a member that uses the built-in CA runs in a data directory that the
// caller can read.
func MemberRuns(dataDir string) bool {
	dir, err := os.Open(filepath.Join(dataDir, mirrorDir))
	if err != nil {
		return false
	}
	defer durable.CloseLocked(dir) //nolint:errcheck // only opened for the lock
	return errors.Is(syscall.Flock(int(dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK)
}

// mirrorLock shows commands that the member runs.
type mirrorLock struct{ dir *os.File }

// hold takes the lock unless it is held. If that fails, commands assume that the member is stopped until a
// later call succeeds.
func (l *mirrorLock) hold(dataDir string) {
	if l.dir != nil || durable.MkdirAll(filepath.Join(dataDir, mirrorDir), 0o700) != nil {
		return
	}
	dir, err := os.Open(filepath.Join(dataDir, mirrorDir))
	if err != nil {
		return
	}
	l.dir = dir
	for range 10 { // MemberRuns holds the lock for an instant
		if err := syscall.Flock(int(dir.Fd()), syscall.LOCK_SH|syscall.LOCK_NB); err == nil {
			return
		} else if !errors.Is(err, syscall.EWOULDBLOCK) {
			break
		}
		time.Sleep(memberPollInterval)
	}
	l.release()
}

func (l *mirrorLock) release() {
	if l.dir != nil {
		_ = durable.CloseLocked(l.dir)
		l.dir = nil
	}
}

// barrier returns when this member has applied everything that was committed before the call.
func barrier(ctx context.Context, c Cluster) error {
	cmd, err := ledger.Record(nil, 0)
	if err != nil {
		return err
	}
	return propose(ctx, c, cmd)
}

// serveCommands writes the revocations to the data directory, responds to CatchUp and RotateOnHost, and records
// the notes.
func (r *Renewer) serveCommands(ctx context.Context, c Cluster) error {
	if r.o.ReadOnly {
		return nil
	}

	waiting := mirrorFiles(r.o.DataDir, mirrorCatchUp)
	if len(waiting) > 0 {
		if err := barrier(ctx, c); err != nil {
			return err
		}
		if err := r.adopt(c.Ledger().Trust()); err != nil {
			return err
		}
	}

	if err := saveRevocations(r.o.DataDir, c.Ledger(), &r.renewals); err != nil {
		return fmt.Errorf("save the revocations: %w", err)
	}
	if err := r.refreshBundle(); err != nil {
		return fmt.Errorf("save the CAs for clients: %w", err)
	}

	if err := removeAll(waiting); err != nil {
		return err
	}
	if err := r.serveRotations(ctx); err != nil {
		return err
	}
	return r.recordNotes(ctx, c)
}

// awaitWork is awaitLedger that also returns when a command has left a file for this member. It looks more often at
// first: a command leaves its note right after its catch-up, and a new cluster's first certificate is issued at once.
func (r *Renewer) awaitWork(ctx context.Context, c Cluster, seen *ledger.View, timeout time.Duration) {
	if r.o.ReadOnly {
		awaitLedger(ctx, c, seen, timeout)
		return
	}

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	poll := r.notePoll
	for {
		awaitLedger(ctx, c, seen, poll.Next())
		changed := c.Ledger() != seen
		if ctx.Err() != nil || changed || len(mirrorFiles(r.o.DataDir, mirrorCatchUp, mirrorNote, mirrorRotate)) > 0 {
			return
		}
	}
}
