package auth

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v2"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/auth/effect"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/preview"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/base/term"
)

var errEmptyPrefix = problem.New("all-keys", "nothing was granted: the prefix is empty, which selects all keys").With(
	problem.Do("specify a prefix, and check for an unset variable"),
	problem.Do(`only if you mean to grant all keys, pass --from-key "" instead`),
)

func roleCommand() *cli.Command {
	permissionFlags := []cli.Flag{
		&cli.BoolFlag{Name: "prefix", Usage: "apply to all keys with the given prefix"},
		&cli.BoolFlag{Name: "from-key", Usage: "apply to all keys greater than or equal to the given key, in byte order"},
		preview.Flag(),
	}
	return &cli.Command{
		Name:  "role",
		Usage: "Manage roles",
		Subcommands: []*cli.Command{
			{Name: "add", Usage: "Add a role", ArgsUsage: "<role name>",
				Description: "Can also grant prefixes and rights. In this form, the command is safe to repeat, and never changes a role\n" +
					"that a user has.",
				Flags: append(roleAccessFlags(), preview.Flag()), Action: session.Args(1, "role add command requires role name as its argument", runRoleAdd)},
			{Name: "delete", Usage: "Delete a role", ArgsUsage: "<role name>",
				Flags: []cli.Flag{preview.Flag()}, Action: session.WithArgs(1, "role delete command requires role name as its argument", runRoleDelete)},
			{Name: "get", Usage: "Show the permissions of a role", ArgsUsage: "<role name>", Action: session.WithArgs(1, "role get command requires role name as its argument", runRoleGet)},
			{Name: "list", Usage: "List all roles", Action: session.WithArgs(0, "role list command requires no arguments", runRoleList)},
			{Name: "grant-permission", Usage: "Grant a role a permission on a key or range", ArgsUsage: "<role name> <permission type> <key> [endkey]",
				Action: runRoleGrant, Description: "The permission type is read, write or readwrite.", Flags: permissionFlags},
			{Name: "revoke-permission", Usage: "Revoke a role's permission on a key or range", ArgsUsage: "<role name> <key> [endkey]",
				Action: runRoleRevoke, Flags: permissionFlags},
			{Name: "grant-right", Usage: "Grant a role a right, such as operate, audit or backup", ArgsUsage: "<role name> <right>",
				Flags: []cli.Flag{preview.Flag()}, Action: runRoleGrantRight,
				Description: "  operate                            run doctor, top, debug, defrag, move-leader and snapshot take, and disarm NOSPACE\n" +
					"  audit                              read users, roles, limits, certificates, join tokens, login rules and the audit log\n" +
					"  backup                             save snapshots, which contain all keys and all password hashes\n" +
					"  renew                              renew the user's own certificate\n" +
					"  issue client 'app-*' max 20        issue certificates for matching users who have no more access than the requester\n" +
					"  issue server '*.example.com' max 5 issue certificates for matching hosts, except those of members\n" +
					"max limits the number of valid certificates that each user can have issued.\n" +
					"operate and audit show the names of keys and users, but no values, password hashes or credentials."},
			{Name: "revoke-right", Usage: "Revoke a right from a role", ArgsUsage: "<role name> <right>",
				Flags: []cli.Flag{preview.Flag()}, Action: runRoleRevokeRight},
		},
	}
}

func runRoleAdd(c *cli.Context) error {
	if anyIsSet(c, roleAccessFlags()) {
		return runRoleAddWithAccess(c)
	}
	return session.WithClient(c, addEmptyRole)
}

func addEmptyRole(_ context.Context, s *session.Session, cl *clientv3.Client) error {
	role := s.CLI.Args().First()
	return preview.Of(&pb.AuthRoleAddRequest{Name: role}).Run(s, cl, func(ctx context.Context) error {
		resp, err := cl.RoleAdd(ctx, role)
		if err != nil {
			return err
		}
		return s.Print.Auth((*pb.AuthRoleAddResponse)(resp), term.Sprintf(s.CLI.App.Writer, "Role %s created\n", role))
	})
}

func runRoleDelete(_ context.Context, s *session.Session, cl *clientv3.Client) error {
	role := s.CLI.Args().First()
	change := preview.Of(&pb.AuthRoleDeleteRequest{Role: role})
	change.AlwaysWarn = []string{effect.KindLoss} // afterwards, nothing shows who had the role
	return change.Run(s, cl, func(ctx context.Context) error {
		resp, err := cl.RoleDelete(ctx, role)
		if err != nil {
			return err
		}
		return s.Print.Auth((*pb.AuthRoleDeleteResponse)(resp), term.Sprintf(s.CLI.App.Writer, "Role %s deleted\n", role))
	})
}

func runRoleGet(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
	role := s.CLI.Args().First()
	resp, err := cl.RoleGet(ctx, role)
	if err != nil {
		return err
	}
	return printRole(s, role, resp)
}

func printRole(s *session.Session, role string, resp *clientv3.AuthRoleGetResponse) error {
	return s.Print.Auth((*pb.AuthRoleGetResponse)(resp), roleText(s.CLI.App.Writer, role, resp.Perm)+rightsText(rightsOf(resp)))
}

func runRoleList(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
	resp, err := cl.RoleList(ctx)
	if err != nil {
		return err
	}
	if s.Tabular() {
		return s.Print.Report(roleTable(s.CLI.App, resp.Roles, accessDetails(ctx, cl)))
	}
	return s.Print.Auth((*pb.AuthRoleListResponse)(resp), joinLines(resp.Roles))
}

func runRoleGrant(c *cli.Context) error {
	if c.NArg() < 3 {
		return exit.Failf(exit.BadArgs, "role grant command requires role name, permission type, and key [endkey] as its argument")
	}
	perm, err := clientv3.StrToPermissionType(c.Args().Get(1))
	if err != nil {
		return exit.Failf(exit.BadArgs, "%w; %s", err, permissionTypeAdvice(c))
	}
	key, end, err := permissionRange(c, c.Args().Slice()[2:])
	if err != nil {
		return exit.With(exit.BadArgs, err)
	}

	if c.Bool("prefix") && c.Args().Get(2) == "" && !cmdline.Strict(c.App) {
		return exit.With(exit.BadArgs, errEmptyPrefix)
	}

	role := c.Args().First()
	warnWildcard(c, role, key, "use --prefix")
	return session.WithClient(c, func(_ context.Context, s *session.Session, cl *clientv3.Client) error {
		granted := &authpb.Permission{PermType: authpb.Permission_Type(perm), Key: []byte(key), RangeEnd: []byte(end)}
		change := preview.Of(&pb.AuthRoleGrantPermissionRequest{Name: role, Perm: granted})
		return change.Run(s, cl, func(ctx context.Context) error {
			resp, err := cl.RoleGrantPermission(ctx, role, key, end, perm)
			if errors.Is(err, rpctypes.ErrInvalidAuthMgmt) && end != "" && end <= key {
				return fmt.Errorf("%w: the range end %q must be greater than the start key %q", err, end, key)
			}
			if err != nil {
				return err
			}

			defer describeGrant(c, role, granted)
			return s.Print.Auth((*pb.AuthRoleGrantPermissionResponse)(resp), term.Sprintf(c.App.Writer, "Role %s updated\n", role))
		})
	})
}

func permissionTypeAdvice(c *cli.Context) string {
	if _, err := clientv3.StrToPermissionType(c.Args().First()); err == nil {
		return fmt.Sprintf("the role comes before the type, as in: role grant-permission ROLE %s KEY", c.Args().First())
	}
	return "use read, write or readwrite"
}

// describeGrant says in words, on a terminal, what a role was granted. Two prefixes are easily taken for a range,
// and a prefix for a key.
func describeGrant(c *cli.Context, role string, p *authpb.Permission) {
	if cmdline.Strict(c.App) {
		return
	}

	key, end := string(p.GetKey()), string(p.GetRangeEnd())
	isRange := end != "" && end != clientv3.GetPrefixRangeEnd(key)
	text := permissionInWords(p)
	switch {
	case end == "" && strings.HasSuffix(key, "/"):
		text += ". For the keys under it, add --prefix"
	case isRange && strings.HasSuffix(key, "/") && strings.HasSuffix(end, "/"):
		text += ". That is one range: for two prefixes, revoke it, and grant each with --prefix"
	}
	session.PrintHint(c, fmt.Sprintf("Role %q can %s.", role, text))
}

// permissionInWords returns a text such as `read all keys that begin with "/app/"`.
func permissionInWords(p *authpb.Permission) string {
	key, end := string(p.GetKey()), string(p.GetRangeEnd())
	var keys string
	switch {
	case end == "" && strings.HasSuffix(key, "/"):
		keys = fmt.Sprintf("only the single key %q", key)
	case end == "":
		keys = fmt.Sprintf("the single key %q", key)
	case key == openEnd && end == openEnd:
		keys = "all keys"
	case end == openEnd:
		keys = fmt.Sprintf("all keys from %q on", key)
	case end == clientv3.GetPrefixRangeEnd(key):
		keys = fmt.Sprintf("all keys that begin with %q", key)
	default:
		keys = fmt.Sprintf("all keys from %q up to, but excluding, %q", key, end)
	}

	verbs := map[authpb.Permission_Type]string{authpb.READ: "read", authpb.WRITE: "write", authpb.READWRITE: "read and write"}
	return verbs[p.GetPermType()] + " " + keys
}

func runRoleRevoke(c *cli.Context) error {
	if c.NArg() < 2 {
		return exit.Failf(exit.BadArgs, "role revoke-permission command requires role name and key [endkey] as its argument")
	}
	key, end, err := permissionRange(c, c.Args().Slice()[1:])
	if err != nil {
		return exit.With(exit.BadArgs, err)
	}

	role := c.Args().Get(0)
	keyArg := c.Args().Get(1)
	return session.WithClient(c, func(_ context.Context, s *session.Session, cl *clientv3.Client) error {
		change := preview.Of(&pb.AuthRoleRevokePermissionRequest{Role: role, Key: []byte(key), RangeEnd: []byte(end)})
		return change.Run(s, cl, func(ctx context.Context) error {
			resp, err := cl.RoleRevokePermission(ctx, role, key, end)
			if err != nil {
				return err
			}

			target := "key " + keyArg
			if end != "" {
				target = "range " + rangeText(keyArg, end)
			}
			return s.Print.Auth((*pb.AuthRoleRevokePermissionResponse)(resp), term.Sprintf(c.App.Writer, "Permission of %s is revoked from role %s\n", target, role))
		})
	})
}

// openEnd is etcd's range_end for all keys from a key on.
const openEnd = "\x00"

// permissionRange parses KEY [ENDKEY] with --prefix and --from-key. An empty key
// becomes the smallest valid key, because the server rejects a permission on the empty key.
func permissionRange(c *cli.Context, args []string) (key, end string, err error) {
	prefix := c.Bool("prefix")
	fromKey := c.Bool("from-key")
	switch {
	case prefix && fromKey && len(args) == 1:
		return "", "", errors.New("--from-key and --prefix flags are mutually exclusive")
	case args[0] == "" && (prefix || fromKey):
		return "\x00", openEnd, nil
	case args[0] == "":
		return "\x00", "", nil
	case len(args) > 1 && prefix:
		return "", "", errors.New("unexpected endkey argument with --prefix flag")
	case len(args) > 1 && fromKey:
		return "", "", errors.New("unexpected endkey argument with --from-key flag")
	case len(args) > 1:
		return args[0], args[1], nil
	case prefix:
		return args[0], clientv3.GetPrefixRangeEnd(args[0]), nil
	case fromKey:
		return args[0], openEnd, nil
	}
	return args[0], "", nil
}

// rangeText writes a range as etcdctl does.
func rangeText(key, end string) string {
	if end == openEnd {
		return "[" + key + ", <open ended>"
	}
	return "[" + key + ", " + end + ")"
}

// permissionText writes the key or range of a permission as etcdctl does.
func permissionText(key, end string) string {
	if end == "" {
		return key
	}
	text := rangeText(key, end)
	if key != "" && clientv3.GetPrefixRangeEnd(key) == end {
		text += " (prefix " + key + ")"
	}
	return text
}

// roleText writes a role in the default format. The role root needs no permissions
// and may do everything.
func roleText(w io.Writer, role string, perms []*authpb.Permission) string {
	if role == "root" && perms == nil {
		perms = []*authpb.Permission{{PermType: authpb.READWRITE, RangeEnd: []byte(openEnd)}}
	}

	var b strings.Builder
	b.WriteString(term.Sprintf(w, "Role %s\n", role))
	for _, part := range []struct {
		title string
		typ   authpb.Permission_Type
	}{{"KV Read:", authpb.READ}, {"KV Write:", authpb.WRITE}} {
		fmt.Fprintln(&b, part.title)
		for _, p := range perms {
			if t := p.GetPermType(); t == part.typ || t == authpb.READWRITE {
				b.WriteString(term.Sprintf(w, "\t%s\n", permissionText(string(p.GetKey()), string(p.GetRangeEnd()))))
			}
		}
	}
	return b.String()
}

// rightsText lists the rights of a role. To match etcdctl's output, the text is empty for a
// role without rights.
func rightsText(rights []string) string {
	if len(rights) == 0 {
		return ""
	}
	return "Rights:\n\t" + strings.Join(rights, "\n\t") + "\n"
}
