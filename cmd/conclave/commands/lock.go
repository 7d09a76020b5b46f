package commands

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/urfave/cli/v2"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/conclave-kv/conclave/client/keepalive"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
)

const lockDescription = `Waits for the lock and holds it while the command runs or, without a command,
until SIGINT or SIGTERM. Put the command's flags after --: lock NAME -- ls -l.

The command receives these environment variables:
  ETCD_LOCK_KEY           the key that holds the lock
  ETCD_LOCK_REV           the revision at which the lock was acquired
  CONCLAVE_FENCING_TOKEN  a number that increases with each holder of the lock

The command controls the terminal, if there is one. Ctrl-Z suspends both processes;
if that lasts longer than --ttl, the lock is lost. Signals are forwarded to the
command, and conclave exits with its exit code, or with 128 plus the number of the
signal that killed it. If the lease is revoked or cannot be renewed within --ttl,
the lock is lost: the command receives SIGTERM, then SIGKILL five seconds later,
and conclave exits with 75.

Another client may acquire a lost lock before the command exits, so the protected
resource should reject tokens lower than the highest it has seen. See docs/locks.md.`

func lockCommand() *cli.Command {
	return &cli.Command{
		Name:        "lock",
		Usage:       "Acquire a named lock",
		ArgsUsage:   "<lockname> [exec-command arg1 arg2 ...]",
		Description: lockDescription,
		Flags:       []cli.Flag{ttlFlag("time after which the lock of a failed client is released")},
		Action:      runLock,
	}
}

func runLock(c *cli.Context) error {
	if c.NArg() == 0 {
		return exit.Failf(exit.BadArgs, "lock takes a lock name argument and an optional command to execute")
	}
	ttl, err := ttlSeconds(c)
	if err != nil {
		return err
	}
	return withLeaseOptions(c, ttl, func(s *session.Session, o keepalive.Options) error {
		lease, err := keepalive.Grant(c.Context, o)
		if err != nil {
			return err
		}
		lost := exit.Failf(exit.Lost, "the lock was lost while it was held: its lease %016x had expired", lease.ID)
		return releaseLease(c, lease, underLock(s, lease, catchSignals()), c.NArg() > 1, lost)
	})
}

// underLock acquires the lock, and holds it while the command runs or until a signal.
func underLock(s *session.Session, lease *keepalive.Lease, signals <-chan os.Signal) error {
	c := s.CLI
	var turn keepalive.Turn
	err := lease.Await(signals, concurrency.ErrSessionExpired, func(ctx context.Context) (err error) {
		turn, err = lease.Acquire(ctx, c.Args().First(), "")
		return err
	})
	if err != nil {
		return err
	}

	ctx, cancel := s.Timeout()
	defer cancel()
	resp, err := lease.Session.Client().Get(ctx, turn.Key)
	if err != nil {
		return err
	}
	if len(resp.Kvs) == 0 {
		return errors.New("lock lost on init")
	}

	// Without a command, hold the lock until a signal arrives.
	if c.NArg() == 1 {
		if err := s.Print.Get(resp); err != nil {
			return err
		}
		select {
		case <-signals:
			return nil
		case <-lease.Lost():
			return errors.New("session expired")
		}
	}

	err = session.RunChild(c, c.Args().Tail(), signals, lease.Lost(),
		"ETCD_LOCK_KEY="+turn.Key,
		fmt.Sprintf("ETCD_LOCK_REV=%d", turn.Revision),
		fmt.Sprintf("CONCLAVE_FENCING_TOKEN=%d", resp.Kvs[0].CreateRevision))
	if errors.Is(err, term.ErrKilled) {
		return exit.Failf(exit.Lost, "the lock was lost: its lease %016x was revoked, or not renewed for %ds; the command was terminated", lease.ID, lease.TTL)
	}
	return err
}
