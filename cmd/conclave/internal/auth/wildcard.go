package auth

import (
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/auth/wanted"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

// warnWildcard warns about a * in the key of a permission. usePrefix says how to grant a prefix.
func warnWildcard(c *cli.Context, role, key, usePrefix string) {
	before, after, found := strings.Cut(key, "*")
	if !found || cmdline.Strict(c.App) {
		return
	}
	advice := ""
	if after == "" { // otherwise the prefix would cover more keys than the pattern
		advice = fmt.Sprintf(" For all keys that begin with %q, omit the * and %s.", before, usePrefix)
	}
	fmt.Fprintf(c.App.ErrWriter, "Warning: * is not a wildcard: the permission of role %q on %q matches only a literal *.%s\n", role, key, advice)
}

// warnRoleWildcards is warnWildcard for all permissions of a role.
func warnRoleWildcards(c *cli.Context, role wanted.Role, usePrefix string) {
	for _, p := range role.Permissions {
		warnWildcard(c, role.Name, string(p.GetKey()), usePrefix)
	}
}

// warnWildcards is warnWildcard for all permissions of a file. It also warns about its login rules.
func warnWildcards(c *cli.Context, state *wanted.State) {
	for _, role := range state.Roles {
		warnRoleWildcards(c, role, "use prefix instead of key")
	}
	for _, rule := range state.LoginRules {
		for _, warning := range rule.Warnings() {
			session.Warn(c, warning)
		}
	}
}
