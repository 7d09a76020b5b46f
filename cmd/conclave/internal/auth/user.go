package auth

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/preview"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/base/term"
)

func userCommand() *cli.Command {
	interactive := &cli.BoolFlag{Name: "interactive", Value: true, Usage: "prompt for the password twice instead of reading it once from standard input"}
	return &cli.Command{
		Name:  "user",
		Usage: "Manage users",
		Subcommands: []*cli.Command{
			{Name: "add", Usage: "Add a user", ArgsUsage: "<user name or user:password>", Action: session.Args(1, "user add command requires user name as its argument", runUserAdd),
				Description: "Can also grant access, and write a certificate or a join token. The prefixes go into the role user:NAME, which\n" +
					"also lets the user renew that certificate. In this form, the command is safe to repeat, and never adds to the\n" +
					"access of a user who already has some.\n" +
					"For a user with a password, prompts for it unless it is specified. Arguments are visible to other users of this machine.",
				Flags: append(accessFlags(),
					interactive,
					&cli.StringFlag{Name: "new-user-password", Usage: "password of the new user"},
					&cli.BoolFlag{Name: "no-password", Usage: "create a user without a password, who authenticates with a certificate"},
					preview.Flag(),
				)},
			{Name: "delete", Usage: "Delete a user", ArgsUsage: "<user name>",
				Description: "With the built-in CA, also revokes the user's certificates, and the unused join tokens that it created,\n" +
					"unless the user is root or your own.",
				Flags: []cli.Flag{
					&cli.BoolFlag{Name: "purge", Usage: "also delete the role user:NAME, unless others have it"},
					preview.Flag(),
				},
				Action: session.WithArgs(1, "user delete command requires user name as its argument", runUserDelete)},
			{Name: "get", Usage: "Show the roles of a user", ArgsUsage: "<user name>", Action: session.WithArgs(1, "user get command requires user name as its argument", runUserGet),
				Description: "On a terminal, also shows what the roles allow, and the user's valid certificates.",
				Flags:       []cli.Flag{&cli.BoolFlag{Name: "detail", Usage: "show the permissions of the user's roles"}}},
			{Name: "list", Usage: "List all users", Action: session.WithArgs(0, "user list command requires no arguments", runUserList)},
			{Name: "passwd", Usage: "Change a user's password", ArgsUsage: "<user name>", Action: session.Args(1, "user passwd command requires user name as its argument", runUserPasswd),
				Flags: []cli.Flag{interactive, preview.Flag()}},
			{Name: "grant-role", Usage: "Grant a role to a user", ArgsUsage: "<user name> <role name>",
				Flags: []cli.Flag{preview.Flag()}, Action: session.WithArgs(2, "user grant command requires user name and role name as its argument", runUserGrantRole)},
			{Name: "revoke-role", Usage: "Revoke a role from a user", ArgsUsage: "<user name> <role name>",
				Flags: []cli.Flag{preview.Flag()}, Action: session.WithArgs(2, "user revoke-role requires user name and role name as its argument", runUserRevokeRole)},
		},
	}
}

func runUserAdd(c *cli.Context) error {
	if anyIsSet(c, accessFlags()) {
		return runUserAddWithAccess(c)
	}

	name, password, err := newUser(c)
	// Scripts for etcdctl add users of certificates this way. etcd's Go client never logs in with an empty password.
	// With --no-password, the user could never get one later.
	if problem.Is(err, emptyPassword) && cmdline.Strict(c.App) {
		password = rand.Text()
		session.Warn(c, fmt.Sprintf("the password is empty, so user %q gets a random one: it can log in only with a certificate until you run user passwd", name))
	} else if err != nil {
		return exit.With(exit.BadArgs, err)
	}

	return session.WithClient(c, func(_ context.Context, s *session.Session, cl *clientv3.Client) error {
		options := &authpb.UserAddOptions{NoPassword: c.Bool("no-password")}
		return preview.Of(&pb.AuthUserAddRequest{Name: name, Options: options}).Run(s, cl, func(ctx context.Context) error {
			resp, err := cl.UserAddWithOptions(ctx, name, password, (*clientv3.UserAddOptions)(options))
			if err != nil {
				return err
			}
			return s.Print.Auth((*pb.AuthUserAddResponse)(resp), term.Sprintf(c.App.Writer, "User %s created\n", name))
		})
	})
}

// newUser finds the name and the password of a user to add.
func newUser(c *cli.Context) (name, password string, err error) {
	name, password, given := userInArguments(c)
	switch {
	case name == "" && name != c.Args().First():
		return "", "", errEmptyName
	case c.Bool("no-password"):
		return name, "", nil
	case given:
		return name, password, checkFirstPassword(name, password)
	}
	password, err = firstPassword(c, name)
	return name, password, err
}

var errEmptyName = errors.New("empty user name is not allowed")

// userInArguments returns the name of a user to add, and its password if the command line has one.
func userInArguments(c *cli.Context) (name, password string, given bool) {
	arg := c.Args().First()
	if c.Bool("no-password") {
		return arg, "", false
	}
	if password = c.String("new-user-password"); password != "" {
		return arg, password, true
	}

	name, password, given = strings.Cut(arg, ":")
	emptyFlag := c.IsSet("new-user-password") && !cmdline.Strict(c.App) // etcdctl ignores it
	return name, password, given || emptyFlag
}

func runUserList(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
	resp, err := cl.UserList(ctx)
	if err != nil {
		return err
	}
	if s.Tabular() {
		return s.Print.Report(userTable(s.CLI.App, resp.Users, accessDetails(ctx, cl)))
	}
	return s.Print.Auth((*pb.AuthUserListResponse)(resp), joinLines(resp.Users))
}

func runUserPasswd(c *cli.Context) error {
	name := c.Args().First()
	password, err := newPassword(c, name)
	if err != nil {
		return exit.With(exit.BadArgs, err)
	}
	if isEmptyPassword(password) && !c.Bool("dry-run") { // etcd would accept it
		return exit.With(exit.BadArgs, errors.New("the new password is empty; the old one stays valid"))
	}

	session.AllowEmptyPassword(c)
	return session.WithClient(c, func(_ context.Context, s *session.Session, cl *clientv3.Client) error {
		return preview.Of(&pb.AuthUserChangePasswordRequest{Name: name}).Run(s, cl, func(ctx context.Context) error {
			resp, err := cl.UserChangePassword(ctx, name, password)
			if err != nil {
				return err
			}
			return s.Print.Auth((*pb.AuthUserChangePasswordResponse)(resp), "Password updated\n")
		})
	})
}

func runUserGrantRole(_ context.Context, s *session.Session, cl *clientv3.Client) error {
	name := s.CLI.Args().Get(0)
	role := s.CLI.Args().Get(1)
	return preview.Of(&pb.AuthUserGrantRoleRequest{User: name, Role: role}).Run(s, cl, func(ctx context.Context) error {
		resp, err := cl.UserGrantRole(ctx, name, role)
		if err != nil {
			return err
		}
		return s.Print.Auth((*pb.AuthUserGrantRoleResponse)(resp), term.Sprintf(s.CLI.App.Writer, "Role %s is granted to user %s\n", role, name))
	})
}

func runUserRevokeRole(_ context.Context, s *session.Session, cl *clientv3.Client) error {
	name := s.CLI.Args().Get(0)
	role := s.CLI.Args().Get(1)
	return preview.Of(&pb.AuthUserRevokeRoleRequest{Name: name, Role: role}).Run(s, cl, func(ctx context.Context) error {
		resp, err := cl.UserRevokeRole(ctx, name, role)
		if err != nil {
			return err
		}
		return s.Print.Auth((*pb.AuthUserRevokeRoleResponse)(resp), term.Sprintf(s.CLI.App.Writer, "Role %s is revoked from user %s\n", role, name))
	})
}

// joinLines joins texts, with a newline after each.
func joinLines(texts []string) string {
	var b strings.Builder
	for _, text := range texts {
		fmt.Fprintln(&b, text)
	}
	return b.String()
}
