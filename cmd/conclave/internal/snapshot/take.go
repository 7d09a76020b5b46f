package snapshot

import (
	"context"
	"fmt"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func snapshotTakeCommand() *cli.Command {
	return &cli.Command{
		Name:  "take",
		Usage: "Take a backup now, at the destination of the members",
		Description: "Stores a snapshot at the members' --backup-to, and waits until it is verified. If each member has its own directory,\n" +
			"only the member that receives the request takes one. There is no timeout unless --command-timeout is set.",
		Action: session.WithoutArgs(runSnapshotTake),
	}
}

func runSnapshotTake(c *cli.Context) error {
	return session.WithConnection(c, func(s *session.Session, cl *clientv3.Client) error {
		ctx, stop := session.Interruptible(c)
		defer stop()
		if err := s.AwaitConnection(ctx, cl); err != nil {
			return err
		}

		if c.IsSet("command-timeout") {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, c.Duration("command-timeout"))
			defer cancel()
		}

		r, err := conclavepb.NewBackupsClient(cl.ActiveConnection()).Take(ctx, &conclavepb.TakeBackupRequest{})
		if err != nil {
			return err
		}

		name, _ := backup.ParseName(r.Name)
		err = session.PrintResult(c, fmt.Sprintf("Backup of revision %d stored as %s\n", r.Revision, r.Name),
			session.Fields{"name": r.Name, "revision": r.Revision, "size": r.Bytes, "incomplete": name.Incomplete})
		if err == nil && name.Incomplete {
			return exit.Failf(exit.Failed, "the backup is incomplete: it lacks values that the cluster has lost\nRun conclave doctor to list the keys.")
		}
		return err
	})
}
