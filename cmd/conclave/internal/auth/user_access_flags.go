package auth

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	"go.etcd.io/etcd/api/v3/authpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/effect"
	"github.com/conclave-kv/conclave/auth/wanted"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// prefixFlags are the flags that parsePrefixes reads.
func prefixFlags() []cli.Flag {
	return []cli.Flag{
		&cli.GenericFlag{Name: "read", Value: new(values), Usage: "allow reading the keys under this prefix, which ends with / (repeatable)"},
		&cli.GenericFlag{Name: "write", Value: new(values), Usage: "allow writing the keys under this prefix (repeatable)"},
		&cli.GenericFlag{Name: "readwrite", Value: new(values), Usage: "allow both on the keys under this prefix (repeatable)"},
	}
}

// accessFlags are the flags with which user add does more than add a user.
func accessFlags() []cli.Flag {
	return append(prefixFlags(),
		&cli.GenericFlag{Name: "role", Value: new(values), Usage: "grant this existing role (repeatable)"},
		session.OutputPath(&cli.StringFlag{Name: "cert-out", Usage: "issue a certificate, and write it with its key and CA into this directory"}),
		&cli.StringFlag{Name: "join-token", Usage: "write a join token for the user's certificate to this file, or - for standard output"},
	)
}

// anyIsSet reports whether the command line has one of the flags.
func anyIsSet(c *cli.Context, flags []cli.Flag) bool {
	return slices.ContainsFunc(flags, func(f cli.Flag) bool { return c.IsSet(f.Names()[0]) })
}

// values is a repeatable flag. Unlike cli.StringSlice, it keeps commas and spaces, which keys and names may contain.
type values []string

func (v *values) String() string { return strings.Join(*v, " ") }

func (v *values) Set(value string) error {
	*v = append(*v, value)
	return nil
}

func valuesOf(c *cli.Context, flag string) []string {
	list, _ := c.Generic(flag).(*values)
	return *list
}

// ownRole returns the name of the role that user add creates for a user's prefixes.
func ownRole(user string) string { return "user:" + user }

// isURI reports whether a user is named for --client-cert-user uri. The right renew does not work for such a name.
func isURI(user string) bool { return effect.SubjectOf(user) != user }

// A login says how the user of an accessRequest is to authenticate.
type login int

const (
	anyLogin      login = iota // an existing user keeps its own, and a new one gets a password
	passwordLogin              // the command line has a password
	noPassword                 // --no-password
	builtInLogin               // --cert-out or --join-token
)

// An accessRequest is the user that user add is asked for.
type accessRequest struct {
	user     string
	login    login
	password string
	own      *wanted.Role // nil without prefixes
	roles    []string     // includes own
}

func parseAccessRequest(c *cli.Context) (r accessRequest, err error) {
	if r, err = parseLogin(c); err != nil {
		return r, err
	}

	permissions, err := parsePrefixes(c, "create a role with role grant-permission, and pass it with --role")
	if err != nil {
		return r, err
	}
	if len(permissions) > 0 {
		r.own = &wanted.Role{Name: ownRole(r.user), Permissions: permissions}
		r.roles = []string{r.own.Name}
	}
	if r.own != nil && r.login == builtInLogin && !isURI(r.user) {
		r.own.Rights = []string{auth.Renew}
	}

	for _, role := range valuesOf(c, "role") {
		if !slices.Contains(r.roles, role) {
			r.roles = append(r.roles, role)
		}
	}
	return r, nil
}

// parseLogin returns a request with the name and the login. Its errors never quote a password.
func parseLogin(c *cli.Context) (r accessRequest, err error) {
	name, password, given := userInArguments(c)
	r = accessRequest{user: name, password: password}
	switch {
	case name == "":
		return r, errEmptyName
	case c.IsSet("cert-out") || c.IsSet("join-token"):
		r.login = builtInLogin
		return r, checkBuiltInLogin(c, name)
	case given:
		r.login = passwordLogin
		return r, checkFirstPassword(name, password)
	case c.Bool("no-password"):
		r.login = noPassword
	}
	return r, nil
}

func checkBuiltInLogin(c *cli.Context, name string) error {
	flag := "cert-out"
	if !c.IsSet(flag) {
		flag = "join-token"
	}

	switch {
	case c.IsSet("cert-out") && c.IsSet("join-token"):
		return errors.New("--cert-out and --join-token cannot be used together")
	case c.String(flag) == "", strings.HasPrefix(c.String(flag), "--"): // an empty variable leaves the next flag here
		return fmt.Errorf("--%s has no value: specify a path", flag)
	case c.IsSet("new-user-password") || (!c.Bool("interactive") && !c.Bool("no-password")):
		return fmt.Errorf("--%s adds a user who logs in with a certificate, so it cannot be used with a password", flag)
	case name != c.Args().First():
		refusal := problem.New("name-with-colon", "--%s cannot be used with NAME:PASSWORD, because the user logs in with a certificate", flag)
		return refusal.With(problem.Do("omit the password. If the colon is a part of the name, add --no-password"))
	}

	if err := certificate.CheckUser(effect.SubjectOf(name)); err != nil {
		return errors.New("user" + strings.TrimPrefix(err.Error(), "--cn"))
	}
	return nil
}

// parsePrefixes returns one permission for each prefix, because a role cannot have two on the same keys.
// otherKeys says how to grant what is not a prefix.
func parsePrefixes(c *cli.Context, otherKeys string) (permissions []*authpb.Permission, err error) {
	for _, flag := range []string{"readwrite", "read", "write"} {
		kind := authpb.Permission_Type(authpb.Permission_Type_value[strings.ToUpper(flag)])
		for _, prefix := range valuesOf(c, flag) {
			if err := checkPrefix(flag, prefix, otherKeys); err != nil {
				return nil, err
			}

			i := slices.IndexFunc(permissions, func(p *authpb.Permission) bool { return string(p.GetKey()) == prefix })
			if i < 0 {
				end := clientv3.GetPrefixRangeEnd(prefix)
				permissions = append(permissions, &authpb.Permission{PermType: kind, Key: []byte(prefix), RangeEnd: []byte(end)})
			} else if permissions[i].GetPermType() != kind {
				permissions[i].PermType = authpb.READWRITE
			}
		}
	}
	return permissions, checkNesting(permissions)
}

func checkPrefix(flag, prefix, otherKeys string) error {
	switch {
	case prefix == "":
		return fmt.Errorf("--%s is empty: specify a prefix that ends with /", flag)
	case strings.Contains(prefix, "/,"), strings.Contains(prefix, ",/"): // elsewhere, a comma is a part of a name
		return problem.New("prefix-list", "--%s %q would be a single prefix, because commas do not separate prefixes", flag, prefix).With(
			problem.Do("repeat --%s for each prefix", flag),
			problem.Do("if the keys do contain that comma, %s", otherKeys),
		)
	case !strings.HasSuffix(prefix, "/"):
		meant := strings.TrimRight(prefix, "/*") + "/"
		return problem.New("not-a-prefix", "--%s %q does not end with /", flag, prefix).With(
			problem.Do("for the keys under %q, specify exactly that", meant),
			problem.Do("for a single key or another range, %s", otherKeys),
		)
	}
	return nil
}

// checkNesting refuses a prefix that reads as a restriction: the prefixes around it already allow the same, and more.
func checkNesting(permissions []*authpb.Permission) error {
	grants := effect.PermissionGrants("", permissions)
	for i, inner := range permissions {
		if outer := grants[i].OverriddenBy(grants); outer >= 0 {
			allowsMore := permissions[outer]
			refusal := problem.New("prefix-nested", "%s cannot restrict %s, because permissions only add access", flagOf(inner), flagOf(allowsMore))
			return refusal.With(problem.Do("instead of %q, specify the prefixes under it that need that access", allowsMore.GetKey()))
		}
	}
	return nil
}

// flagOf returns the flag that stands for a permission, with its value.
func flagOf(p *authpb.Permission) string {
	return fmt.Sprintf("--%s %q", strings.ToLower(p.GetPermType().String()), p.GetKey())
}
