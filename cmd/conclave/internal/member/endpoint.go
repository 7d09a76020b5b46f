package member

import (
	"context"
	"fmt"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

func endpointCommand() *cli.Command {
	cluster := &cli.BoolFlag{Name: "cluster", Usage: "use all endpoints from the cluster member list"}
	return &cli.Command{
		Name:  "endpoint",
		Usage: "Check the health and status of endpoints",
		Subcommands: []*cli.Command{
			{
				Name:   "health",
				Usage:  "Check the health of each endpoint",
				Flags:  []cli.Flag{cluster},
				Action: runEndpointHealth,
			},
			{
				Name:  "status",
				Usage: "Show the status of each endpoint",
				Description: "With --write-out simple, each line is: endpoint, ID, version, storage version, db size, in use,\n" +
					"percentage not in use, quota, is leader, is learner, raft term, raft index, raft applied index,\n" +
					"errors, downgrade target version, downgrade enabled.",
				Flags:  []cli.Flag{cluster},
				Action: runEndpointStatus,
			},
			{
				Name:        "hashkv",
				Usage:       "Print the KV history hash of each endpoint",
				Description: "With --write-out simple, each line is: endpoint, hash, hash revision.",
				Flags:       []cli.Flag{cluster, &cli.Int64Flag{Name: "rev", Usage: "maximum revision to hash (default: latest revision)"}, session.AtFlag("time up to which to hash")},
				Action:      runEndpointHashKV,
			},
		},
	}
}

// queryEach queries the endpoints in turn, and returns the results of those that respond. It reports failures on
// standard error, and returns the last one.
func queryEach[T any](s *session.Session, targets []string, subject string, call func(context.Context, *clientv3.Client, string) (T, error)) (list []T, lastErr error) {
	for _, ep := range targets {
		err := s.At(s.CLI.Context, ep, func(ctx context.Context, cl *clientv3.Client) error {
			resp, err := call(ctx, cl, ep)
			if err == nil {
				list = append(list, resp)
			}
			return err
		})
		if err != nil {
			lastErr = err
			fmt.Fprintf(s.CLI.App.ErrWriter, "Failed to get the %s of endpoint %s (%v)\n", subject, ep, cmdline.ErrorText(s.CLI.App, err))
		}
	}
	return list, lastErr
}
