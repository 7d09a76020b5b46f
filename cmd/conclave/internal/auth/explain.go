package auth

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/urfave/cli/v2"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

// userRoles maps the names of a user's roles to their definitions; nil for a role that does not exist.
type userRoles map[string]*clientv3.AuthRoleGetResponse

// permissions are those of each role.
func (r userRoles) permissions() map[string][]*authpb.Permission {
	all := make(map[string][]*authpb.Permission, len(r))
	for name, role := range r {
		all[name] = (*pb.AuthRoleGetResponse)(role).GetPerm()
	}
	return all
}

// roleCache fetches the roles of users, and each role only once. Each request has its own --command-timeout.
type roleCache struct {
	s      *session.Session
	client *clientv3.Client
	roles  userRoles // known so far
}

func newRoleCache(s *session.Session, cl *clientv3.Client) *roleCache {
	// The role root need not exist, and may do everything.
	return &roleCache{s: s, client: cl, roles: userRoles{auth.Root: nil}}
}

// rolesOf returns the roles of a user.
func (b *roleCache) rolesOf(user string) (userRoles, error) {
	ctx, cancel := b.s.Timeout()
	defer cancel()
	resp, err := b.client.UserGet(ctx, user)
	if err != nil {
		return nil, err
	}
	r := userRoles{}
	for _, name := range resp.Roles {
		if r[name], err = b.role(name); err != nil {
			return nil, err
		}
	}
	return r, nil
}

func (b *roleCache) role(name string) (*clientv3.AuthRoleGetResponse, error) {
	if role, known := b.roles[name]; known {
		return role, nil
	}
	ctx, cancel := b.s.Timeout()
	defer cancel()
	resp, err := b.client.RoleGet(ctx, name)
	if err != nil && !errors.Is(err, rpctypes.ErrRoleNotFound) { // a role that was deleted meanwhile is nil, and gives nothing
		return nil, err
	}
	b.roles[name] = resp
	return resp, nil
}

func (r userRoles) names() []string { return slices.Sorted(maps.Keys(r)) }

func explainCommand() *cli.Command {
	return &cli.Command{
		Name: "explain", Usage: "Explain whether a user is allowed an operation, and by which role", ArgsUsage: "<command> [argument...]",
		Description: "Explains a command with its arguments, such as put KEY VALUE, get KEY [ENDKEY], lock NAME or member add. It also explains\n" +
			"the rights audit, backup, operate and renew, and issuing certificates (issue client NAME or issue server HOST).\n" +
			"To ask about a put of any key with a prefix, use put --prefix PREFIX. A denial shows the user's nearest permission.\n" +
			"Of the explained command's flags, only those below are accepted.\n" +
			"Without --user, shows who the caller is and how it is identified, and explains the caller's access.\n" +
			"Exits with 1 if access is denied. Uses the current permissions of the roles, whether or not authentication is enabled.\n" +
			"While it is enabled, users can query only themselves. Root (by certificate or CONCLAVE_USER=root:password)\n" +
			"and users with the right audit can query anyone.",
		Action: runAuthExplain,
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "user", Usage: "user to explain (default: the caller)"},
			&cli.BoolFlag{Name: "prefix", Usage: "all keys with the given prefix"},
			&cli.BoolFlag{Name: "from-key", Usage: "all keys greater than or equal to the given key, in byte order"},
			&cli.BoolFlag{Name: "prev-kv", Usage: "the operation also returns the previous values"},
			&cli.BoolFlag{Name: "in-parts", Usage: "with del: delete in many requests, which also reads the keys"},
			&cli.BoolFlag{Name: "listen", Aliases: []string{"l"}, Usage: "with elect: only observe the election"},
		},
	}
}

func runAuthExplain(c *cli.Context) error {
	var e explanation
	return e.print(c, e.find(c))
}

// find explains the operation on the command line. It returns errNotAllowed if access is denied.
func (e *explanation) find(c *cli.Context) error {
	q, err := parseQuestion(c)
	if err != nil {
		return exit.With(exit.BadArgs, err)
	}

	explain := func(s *session.Session, cl *clientv3.Client, user string) error {
		cache := newRoleCache(s, cl)
		roles, err := cache.rolesOf(user)
		if err != nil {
			return err
		}

		var text string
		var ok bool
		if q.certificate != nil {
			text, ok, err = cache.explainIssue(user, roles, q.certificate(user))
		} else {
			text, ok = q.byRoles(roles, user)
		}
		if err != nil {
			return err
		}

		e.user = user
		e.text.WriteString(text)
		if !ok {
			return errNotAllowed
		}
		return nil
	}

	loginUser := ""
	err = session.WithClient(c, func(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
		if status, err := cl.AuthStatus(ctx); err == nil && !status.Enabled {
			e.disabled = true
			session.Warn(c, "authentication is disabled, so permissions are not enforced; this result applies once it is enabled")
		}

		user, err := subject(ctx, s, cl, &e.text)
		if errors.Is(err, errLoginRequired) {
			loginUser = user
			return nil
		}
		if err != nil {
			return err
		}
		return explain(s, cl, user)
	})
	if err != nil || loginUser == "" {
		return err
	}

	// The request needs a login: connect again, as the user in --user.
	if err := cmdline.Globals(c).Set("user", c.String("user")); err != nil {
		return exit.With(exit.BadArgs, err)
	}
	return session.WithClient(c, func(_ context.Context, s *session.Session, cl *clientv3.Client) error {
		return explain(s, cl, loginUser)
	})
}

// missing returns the parts of access to a range, "read" and "write", that these roles do not allow.
func (r userRoles) missing(key, end []byte, access authpb.Permission_Type) (verbs []string) {
	if access != authpb.WRITE && auth.Explain(r.permissions(), false, key, end) == nil {
		verbs = append(verbs, "read")
	}
	if access != authpb.READ && auth.Explain(r.permissions(), true, key, end) == nil {
		verbs = append(verbs, "write")
	}
	return verbs
}
