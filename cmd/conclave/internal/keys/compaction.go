package keys

import (
	"context"
	"fmt"
	"strconv"

	"github.com/urfave/cli/v2"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

func compactionCommand() *cli.Command {
	return &cli.Command{
		Name:      "compaction",
		Aliases:   []string{"compact"},
		Usage:     "Compact the event history",
		ArgsUsage: "<revision>",
		Flags: []cli.Flag{
			session.AtFlag("in place of <revision>, keep the history from this time on"),
			&cli.BoolFlag{Name: "physical", Usage: "wait until all old revisions are physically removed"},
		},
		Action: runCompaction,
	}
}

func runCompaction(c *cli.Context) error {
	at, err := session.At(c)
	var rev int64
	switch {
	case err != nil:
		return err
	case !at.IsZero() && c.NArg() > 0:
		return exit.Failf(exit.BadArgs, "specify either a revision or --at")
	case !at.IsZero():
	case c.NArg() != 1:
		return exit.Failf(exit.BadArgs, "compaction command needs 1 argument")
	default:
		if rev, err = strconv.ParseInt(c.Args().First(), 10, 64); err != nil {
			return fmt.Errorf("invalid revision %q: specify an integer, such as 42, or a time with --at", c.Args().First())
		}
	}

	return session.WithClient(c, func(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
		if !at.IsZero() {
			if rev, err = s.RevisionAt(ctx, client.Timeline(cl), at); err != nil {
				return err
			}
		}
		if err := compact(ctx, s, cl, rev); err != nil {
			return err
		}
		return session.PrintTextOrJSON(c, fmt.Sprintln("compacted revision", rev), session.Fields{"compacted_revision": rev})
	})
}

func compact(ctx context.Context, s *session.Session, cl *clientv3.Client, rev int64) error {
	if !s.CLI.Bool("physical") {
		_, err := cl.Compact(ctx, rev)
		return err
	}

	return s.UntilDone(cl, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		_, err := pb.NewKVClient(conn).Compact(ctx, &pb.CompactionRequest{Revision: rev, Physical: true})
		return err
	})
}
