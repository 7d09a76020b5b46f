package auth

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/urfave/cli/v2"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/effect"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/preview"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// Commands returns the top-level commands of this package.
func Commands() []*cli.Command {
	return []*cli.Command{namingSubjects(userCommand()), namingSubjects(roleCommand()), namingSubjects(authCommand()), applyCommand()}
}

func authCommand() *cli.Command {
	return &cli.Command{
		Name:  "auth",
		Usage: "Manage authentication",
		Subcommands: []*cli.Command{
			{Name: "enable", Usage: "Enable authentication", Action: session.WithArgs(0, "auth enable command does not accept any arguments", runAuthEnable),
				Description: "The user root must exist. The role root is created and granted to it if necessary.",
				Flags:       []cli.Flag{preview.Flag()}},
			{Name: "disable", Usage: "Disable authentication",
				Flags: []cli.Flag{preview.Flag()}, Action: session.WithArgs(0, "auth disable command does not accept any arguments", runAuthDisable)},
			{Name: "status", Usage: "Show the authentication status", Action: session.WithArgs(0, "auth status command does not accept any arguments", runAuthStatus)},
			explainCommand(),
			whoCanCommand(),
			exportCommand(),
		},
	}
}

func runAuthEnable(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
	if s.CLI.Bool("dry-run") {
		return dryRunEnable(ctx, s, cl)
	}
	return enableChange().Run(s, cl, func(ctx context.Context) error {
		_, err := cl.AuthEnable(ctx)
		if errors.Is(err, rpctypes.ErrRootRoleNotExist) {
			if err = grantRoot(ctx, cl); err == nil {
				_, err = cl.AuthEnable(ctx)
			}
		}
		if errors.Is(err, rpctypes.ErrRootUserNotExist) && !cmdline.Strict(s.CLI.App) {
			return problem.WithRemedies("no-root-user", err, problem.Do("add it; without --no-password, it gets a password").Run("user", "add", "root", "--role", "root", "--no-password"))
		}
		if err != nil {
			return err
		}
		return session.PrintTextOrJSON(s.CLI, "Authentication Enabled\n", session.Fields{"enabled": true})
	})
}

// enableChange returns the change that auth enable makes, preceded by other requests.
func enableChange(first ...proto.Message) preview.Change {
	grant := &pb.AuthUserGrantRoleRequest{User: auth.Root, Role: auth.Root}
	return preview.Of(append(first, grant, &pb.AuthEnableRequest{})...)
}

// dryRunEnable prints the effect, even if the user root is still missing, and counts the watches that would be canceled.
func dryRunEnable(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
	status, err := cl.AuthStatus(ctx)
	if err != nil {
		return err
	}
	if status.Enabled {
		return preview.PrintDryRun(s.CLI, "Authentication is already enabled\n")
	}

	obstacle := ""
	findings, err := enableChange().Findings(s, cl)
	if errors.Is(err, rpctypes.ErrUserNotFound) {
		obstacle = "would fail: the user root does not exist (" + session.CommandLine(s.CLI.App, "user", "add", "root") + ")\n"
		findings, err = enableChange(&pb.AuthUserAddRequest{Name: auth.Root}).Findings(s, cl)
		findings = slices.DeleteFunc(findings, func(f *conclavepb.AccessFinding) bool { return f.GetUser() == auth.Root })
	}
	if err != nil {
		return err
	}
	return preview.PrintDryRun(s.CLI, obstacle+preview.Text(s, findings)+canceledWatches(s, cl))
}

// grantRoot grants the role root to the user root, and creates the role if necessary.
func grantRoot(ctx context.Context, cl *clientv3.Client) error {
	if _, err := cl.RoleAdd(ctx, "root"); err != nil && !errors.Is(err, rpctypes.ErrRoleAlreadyExist) {
		return err
	}
	_, err := cl.UserGrantRole(ctx, "root", "root")
	return err
}

func runAuthDisable(_ context.Context, s *session.Session, cl *clientv3.Client) error {
	change := preview.Of(&pb.AuthDisableRequest{})
	change.Reported = []string{effect.KindGain}
	return change.Run(s, cl, func(ctx context.Context) error {
		if _, err := cl.AuthDisable(ctx); err != nil {
			return err
		}
		return session.PrintTextOrJSON(s.CLI, "Authentication Disabled\n", session.Fields{"enabled": false})
	})
}

func runAuthStatus(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
	resp, err := cl.AuthStatus(ctx)
	if err != nil {
		return err
	}
	text := fmt.Sprintf("Authentication Status: %v\nAuthRevision: %d\n", resp.Enabled, resp.AuthRevision)
	return s.Print.Auth((*pb.AuthStatusResponse)(resp), text)
}
