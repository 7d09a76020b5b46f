package auth

import (
	"context"
	"errors"
	"fmt"

	"github.com/urfave/cli/v2"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

// Commands returns the top-level commands of this package.
func Commands() []*cli.Command {
	return []*cli.Command{userCommand(), roleCommand(), authCommand(), applyCommand()}
}

func authCommand() *cli.Command {
	return &cli.Command{
		Name:  "auth",
		Usage: "Manage authentication",
		Subcommands: []*cli.Command{
			{Name: "enable", Usage: "Enable authentication", Action: session.WithArgs(0, "auth enable command does not accept any arguments", runAuthEnable),
				Description: "The user root must exist. The role root is created and granted to it if necessary.",
				Flags:       []cli.Flag{&cli.BoolFlag{Name: "dry-run", Usage: "show who would lose access, without enabling authentication"}}},
			{Name: "disable", Usage: "Disable authentication", Action: session.WithArgs(0, "auth disable command does not accept any arguments", runAuthDisable)},
			{Name: "status", Usage: "Show the authentication status", Action: session.WithArgs(0, "auth status command does not accept any arguments", runAuthStatus)},
			explainCommand(),
		},
	}
}

func runAuthEnable(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
	if s.CLI.Bool("dry-run") {
		text, err := dryRunEnable(ctx, s, cl)
		if err != nil {
			return err
		}
		if text != alreadyEnabled {
			text += callerLoss(s, cl)
		}
		return printDryRun(s.CLI, text)
	}
	_, err := cl.AuthEnable(ctx)
	if errors.Is(err, rpctypes.ErrRootRoleNotExist) {
		if err = grantRoot(ctx, cl); err == nil {
			_, err = cl.AuthEnable(ctx)
		}
	}
	if err != nil {
		return err
	}
	return session.PrintTextOrJSON(s.CLI, "Authentication Enabled\n", session.Fields{"enabled": true})
}

// grantRoot grants the role root to the user root, and creates the role if necessary.
func grantRoot(ctx context.Context, cl *clientv3.Client) error {
	if _, err := cl.RoleAdd(ctx, "root"); err != nil && !errors.Is(err, rpctypes.ErrRoleAlreadyExist) {
		return err
	}
	_, err := cl.UserGrantRole(ctx, "root", "root")
	return err
}

func runAuthDisable(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
	if _, err := cl.AuthDisable(ctx); err != nil {
		return err
	}
	return session.PrintTextOrJSON(s.CLI, "Authentication Disabled\n", session.Fields{"enabled": false})
}

func runAuthStatus(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
	resp, err := cl.AuthStatus(ctx)
	if err != nil {
		return err
	}
	text := fmt.Sprintf("Authentication Status: %v\nAuthRevision: %d\n", resp.Enabled, resp.AuthRevision)
	return s.Print.Auth((*pb.AuthStatusResponse)(resp), text)
}
