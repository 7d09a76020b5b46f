package auth

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/typed"
	"github.com/conclave-kv/conclave/internal/base/problem"
)

// namingSubjects makes the subcommands of user, role or auth say which user or role they have not found.
func namingSubjects(group *cli.Command) *cli.Command {
	for _, command := range group.Subcommands {
		action := command.Action
		command.Action = func(c *cli.Context) error {
			err := action(c)
			if err == nil || cmdline.Strict(c.App) {
				return err
			}
			return subjectsOf(c, group.Name).explain(c, err)
		}
	}
	return group
}

// subjects are the user and the role that a command line names. Either may be empty.
type subjects struct{ user, role string }

func subjectsOf(c *cli.Context, group string) subjects {
	switch group {
	case "user":
		return subjects{user: c.Args().Get(0), role: c.Args().Get(1)}
	case "role":
		return subjects{role: c.Args().Get(0)}
	case "auth":
		if c.Command.Name == "explain" {
			return subjects{user: c.String("user")}
		}
	}
	return subjects{}
}

// explain adds a hint. The error's own line stays etcdctl's, because scripts compare it.
func (n subjects) explain(c *cli.Context, err error) error {
	is := func(etcdErr error) bool { return strings.HasSuffix(err.Error(), etcdErr.Error()) }
	noUser := is(rpctypes.ErrUserNotFound) && n.user != ""
	noRole := is(rpctypes.ErrRoleNotFound) && n.role != ""
	notGranted := is(rpctypes.ErrRoleNotGranted)
	if !noUser && !noRole && !notGranted {
		return err
	}

	var hint problem.Remedy
	switch names := listNames(session.Last(c.App)); {
	case slices.Contains(names.roles, n.user) && slices.Contains(names.users, n.role):
		command := []string{"user", c.Command.Name}
		if c.Bool("dry-run") {
			command = append(command, "--dry-run")
		}
		hint = problem.Do("%q is a role and %q a user, but the user comes first", n.user, n.role).Run(withOperands(command, n.role, n.user)...)
	case noUser && names.callerUnknown:
		hint = problem.Do("your own certificate names no user; use the certificate of a user with the role root")
	case noUser:
		hint = problem.Do("there is no user %s%s", quoteUser(n.user), typed.DidYouMean(n.user, "", names.users))
	case noRole:
		hint = problem.Do("there is no role %q%s", n.role, typed.DidYouMean(n.role, "", names.roles))
	default:
		hint = problem.Do("user %q does not have the role %q; to see its roles", n.user, n.role).Run(withOperands([]string{"user", "get"}, n.user)...)
	}
	return problem.WithRemedies("name-not-found", err, hint)
}

// quoteUser omits what follows a colon, which may be a password.
func quoteUser(name string) string {
	if before, _, found := strings.Cut(name, ":"); found {
		name = before + ":..."
	}
	return strconv.Quote(name)
}

type nameLists struct {
	users, roles  []string
	callerUnknown bool // the caller is not a user, which the server also reports as a missing user
}

// listNames returns the users and roles, or none if the caller may not list them. s may be nil.
func listNames(s *session.Session) (names nameLists) {
	if s == nil {
		return names
	}

	_ = s.WithClient(func(ctx context.Context, _ *session.Session, cl *clientv3.Client) error { // they only improve a message
		users, err := cl.UserList(ctx)
		names.callerUnknown = errors.Is(err, rpctypes.ErrUserNotFound)
		if err != nil {
			return err
		}
		roles, err := cl.RoleList(ctx)
		if err == nil {
			names = nameLists{users: users.Users, roles: roles.Roles}
		}
		return err
	})
	return names
}
