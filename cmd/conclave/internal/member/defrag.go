package member

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/urfave/cli/v2"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/base/term"
)

func defragCommand() *cli.Command {
	return &cli.Command{
		Name:  "defrag",
		Usage: "Defragment the databases of members",
		Description: "Members are defragmented one at a time, and keep serving reads and writes. Each needs free disk space for a\n" +
			"second copy of the data in use. Members also defragment automatically; see --background-defrag.\n" +
			"There is no timeout unless --command-timeout is set.",
		Flags:  []cli.Flag{&cli.BoolFlag{Name: "cluster", Usage: "use all endpoints from the cluster member list"}},
		Action: session.Args(0, "defrag takes no arguments; specify members with --endpoints", runDefrag),
	}
}

// runDefrag defragments the endpoints in turn. It continues after a failure, and then exits with 1.
func runDefrag(c *cli.Context) error {
	s, targets, err := session.NewWithTargets(c)
	if err != nil {
		return err
	}

	failed := false
	for i, ep := range targets {
		start := time.Now()
		done := term.Elapsed(c.App.ErrWriter, fmt.Sprintf("defragmenting %d of %d: %s", i+1, len(targets), ep))
		err := s.At(c.Context, ep, func(_ context.Context, cl *clientv3.Client) error {
			return explainDefrag(s.UntilDone(cl, defragment))
		})
		done()
		took := time.Since(start)

		if err != nil {
			failed = true
			p := session.Explain(c.App, err)
			p.Message = fmt.Sprintf("Failed to defragment etcd member[%s]. took %s. (%s)", ep, took, p.Message)
			session.PrintProblem(c.App.ErrWriter, c.App, "", p)
			continue
		}

		text := fmt.Sprintf("Finished defragmenting etcd member[%s]. took %s\n", ep, took)
		_ = session.PrintTextOrJSON(c, text, session.Fields{"endpoint": ep, "took_seconds": took.Seconds()}) // the output stream records a failure
	}

	if failed {
		return exit.ErrSilent
	}
	return nil
}

func defragment(ctx context.Context, conn grpc.ClientConnInterface) error {
	_, err := pb.NewMaintenanceClient(conn).Defragment(ctx, &pb.DefragmentRequest{})
	return err
}

// explainDefrag explains a timeout. A defragmentation needs no leader, and does not stop when its caller leaves.
func explainDefrag(err error) error {
	u, unreachable := errors.AsType[*client.UnreachableError](err)

	var failure string
	switch {
	case unreachable && u.Unanswered:
		failure = u.Failure()
	case !unreachable && errors.Is(err, rpctypes.ErrTimeout): // the member has noticed the deadline first
		failure = err.Error()
	default:
		return err
	}

	return problem.New("defrag-continues", "%s; a defragmentation that has started continues on the member", failure).Wrap(err).With(
		problem.Do("the member logs the result; to wait for it next time, omit --command-timeout"))
}
