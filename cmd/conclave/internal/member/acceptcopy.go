package member

import (
	"context"
	"errors"
	"fmt"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func memberAcceptCopyCommand() *cli.Command {
	return &cli.Command{
		Name:      "accept-copy",
		Usage:     "Let a rejected copy of a member's data directory run as that member",
		ArgsUsage: "<memberID or name>",
		Description: "The cluster rejects a copy of a data directory that it has seen running beside the original. This command lifts\n" +
			"all rejections of the member, and requires a quorum.\n" +
			"Then stop the process that currently runs as that member, before you start the copy. Otherwise the copy is rejected again.",
		Action: session.Args(1, "member accept-copy takes one member name or ID, as shown by conclave member list", runMemberAcceptCopy),
	}
}

func runMemberAcceptCopy(c *cli.Context) error {
	return withMember(c, func(ctx context.Context, s *session.Session, cl *clientv3.Client, id uint64) error {
		r, err := conclavepb.NewMembershipClient(cl.ActiveConnection()).AcceptCopy(ctx, &conclavepb.AcceptCopyRequest{Member: id}, client.WaitForReady)
		if status.Code(err) == codes.Unimplemented {
			return errors.New("the endpoint is not conclave and records no copies, so there is no rejection to lift")
		} else if err != nil {
			return fmt.Errorf("cannot accept a copy of member %s: %w", c.Args().First(), client.StripStatus(err))
		}
		return s.Print.Report(printing.Report{
			Text:  printing.Plain(fmt.Sprintf("The cluster no longer rejects copies of member %x. Start only one of them.\n", id)),
			Table: [][]string{{"Member", "Lifted"}, {fmt.Sprintf("%x", id), fmt.Sprint(r.GetLifted())}},
			Value: printing.Regular(r),
		})
	})
}
