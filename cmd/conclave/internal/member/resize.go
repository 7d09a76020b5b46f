package member

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member/autopilot"
)

func memberResizeCommand() *cli.Command {
	return &cli.Command{
		Name:      "resize",
		Usage:     "Set the number of voters that autopilot keeps",
		ArgsUsage: "<size>",
		Description: "Autopilot then promotes standbys or removes voters, one at a time. A removed host becomes a standby, unless it\n" +
			"joined with a token or its cluster secret is no longer valid.\n" +
			"Before you stop surplus hosts, check with conclave member list which ones are still voters.",
		Flags: []cli.Flag{
			&cli.DurationFlag{Name: "wait", Usage: "how long to wait until the cluster has that many voters; 0 returns immediately"},
			&cli.BoolFlag{Name: "yes", Usage: "skip the confirmation for a size of 1"},
		},
		Action: runMemberResize,
	}
}

func runMemberResize(c *cli.Context) error {
	size, err := strconv.ParseUint(c.Args().First(), 10, 8)
	if c.NArg() != 1 || err != nil || size == 0 {
		return exit.Failf(exit.BadArgs, "member resize takes one number of voters, from 1 to %d, as in conclave member resize 5", autopilot.MaxSize)
	}
	if size == 1 {
		if err := session.Confirm(c, "keep only one voter, whose disk is then the only certain copy of the data"); err != nil {
			return err
		}
	}

	return session.WithConnection(c, func(s *session.Session, cl *clientv3.Client) error {
		ctx, cancel := s.Timeout()
		defer cancel()
		r, err := resize(ctx, cl, int(size))
		if err != nil {
			return err
		}

		if tolerated := (size - 1) / 2; tolerated == 0 {
			session.Warn(c, "a cluster with fewer than 3 voters tolerates no failure.")
		} else if size%2 == 0 {
			fmt.Fprintf(c.App.ErrWriter, "Warning: %d voters tolerate no more failures than %d.\n", size, size-1)
		}
		if timeout := c.Duration("wait"); timeout > 0 {
			if err := awaitSize(s, cl, int(size), timeout); err != nil {
				return err
			}
		}

		return s.Print.Report(printing.Report{
			Text:  printing.Plain(fmt.Sprintf("Set the target size to %d (was %d).\n", r.GetSize(), r.GetPrevious())),
			Table: [][]string{{"Size", "Previous"}, {fmt.Sprint(r.GetSize()), fmt.Sprint(r.GetPrevious())}},
			Value: printing.Regular(r),
		})
	})
}

func resize(ctx context.Context, cl *clientv3.Client, size int) (*conclavepb.ResizeResponse, error) {
	r, err := conclavepb.NewMembershipClient(cl.ActiveConnection()).Resize(ctx, &conclavepb.ResizeRequest{Size: uint32(size)}, client.WaitForReady)
	switch code := status.Code(err); {
	case err == nil:
		return r, nil
	case code == codes.Unimplemented:
		return nil, errors.New("the endpoint has no autopilot, because it is not conclave: use conclave member add and conclave member remove")
	case code == codes.FailedPrecondition:
		return nil, fmt.Errorf("%w: restart all members with it, or use conclave member add and conclave member remove", client.StripStatus(err))
	}
	return nil, client.StripStatus(err)
}

// awaitSize waits until the cluster has a number of voters.
func awaitSize(s *session.Session, cl *clientv3.Client, size int, timeout time.Duration) error {
	for deadline := time.Now().Add(timeout); ; {
		ctx, cancel := s.Timeout()
		list, err := cl.MemberList(ctx)
		cancel()
		switch {
		case err == nil && countVoters(list) == size:
			return nil
		case err == nil:
			err = fmt.Errorf("the cluster has %s", printing.Count(countVoters(list), "voter"))
		case !isTransient(err):
			return err
		}

		if time.Now().After(deadline) {
			return fmt.Errorf("the target size is %d, but after --wait %s: %w; conclave status shows what autopilot is waiting for", size, timeout, err)
		}
		if !wait.For(s.CLI.Context, applyPollInterval) {
			return s.CLI.Context.Err()
		}
	}
}

func countVoters(list *clientv3.MemberListResponse) (n int) {
	for _, e := range list.Members {
		if !e.GetIsLearner() {
			n++
		}
	}
	return n
}
