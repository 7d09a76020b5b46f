package member

import (
	"context"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

func downgradeCommand() *cli.Command {
	return &cli.Command{
		Name:        "downgrade",
		Usage:       "Manage a cluster downgrade",
		Description: "A downgrade is only recorded and shown by endpoint status; it has no other effect.",
		Subcommands: []*cli.Command{
			{Name: "validate", Usage: "Check whether the cluster can be downgraded", ArgsUsage: "<TARGET_VERSION>", Action: downgradeAction("validate", clientv3.DowngradeValidate, true)},
			{Name: "enable", Usage: "Start a downgrade", ArgsUsage: "<TARGET_VERSION>", Action: downgradeAction("enable", clientv3.DowngradeEnable, true)},
			{Name: "cancel", Usage: "Cancel the current downgrade", Action: downgradeAction("cancel", clientv3.DowngradeCancel, false)},
		},
	}
}

func downgradeAction(name string, action clientv3.DowngradeAction, needsVersion bool) cli.ActionFunc {
	return func(c *cli.Context) error {
		switch n := c.NArg(); {
		case needsVersion && n < 1:
			return exit.Failf(exit.BadArgs, "TARGET_VERSION not provided")
		case needsVersion && n > 1:
			return exit.Failf(exit.BadArgs, "too many arguments")
		case needsVersion && c.Args().First() == "":
			return exit.Failf(exit.BadArgs, "target version not provided")
		case !needsVersion && n > 0:
			return exit.Failf(exit.BadArgs, "downgrade %s command accepts no arguments", name)
		}

		return session.WithClient(c, func(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
			resp, err := cl.Downgrade(ctx, action, c.Args().First())
			if err != nil {
				return err
			}
			return s.Print.Downgrade(name, resp)
		})
	}
}
