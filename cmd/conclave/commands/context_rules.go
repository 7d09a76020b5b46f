package commands

import (
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

// destructiveCommands commands delete data, take away access, or change members. They first name the cluster
// if a context selects it.
var destructiveCommands = []string{
	"del", "edit", "txn", "revert", "import", "compaction", "lease revoke", "defrag", "alarm disarm", "follow", "check perf", "check datascale",
	"member add", "member remove", "member update", "member promote", "member apply", "member evict", "member readmit", "member resize", "member accept-copy", "move-leader",
	"upgrade finish", "downgrade enable", "apply", "limits set", "limits remove", "auth enable", "auth disable",
	"user delete", "user passwd", "user revoke-role", "role delete", "role revoke-permission", "role revoke-right",
	"cert revoke", "cert ca adopt", "cert ca rotate", "cert ca retire", "join-token revoke", "login-rule set", "login-rule remove", "cluster-secret rotate", "cluster-secret forget", "recovery-key new",
}

// proxyCommands commands give their own clients access to a cluster, so they never use the current
// context implicitly.
var proxyCommands = []string{"gateway start", "grpc-proxy start"}

// isAdminCommand reports whether a command may act as root on a member's host. Commands for keys never do: a
// forgotten variable must not send them to production.
func isAdminCommand(path string) bool {
	group, _, _ := strings.Cut(path, " ")
	hasOwnCredential := path == "cert renew" || path == "cert request"
	return slices.Contains([]string{"cert", "join-token", "user", "role", "auth", "member"}, group) && !hasOwnCredential
}

// withContextRules applies the rules above to commands and their subcommands.
func withContextRules(commands []*cli.Command, parentPath string) []*cli.Command {
	for _, command := range commands {
		path := parentPath + command.Name
		action := command.Action
		switch {
		case slices.Contains(destructiveCommands, path):
			command.Action = func(c *cli.Context) error {
				if path == "cert ca rotate" && c.IsSet("data-dir") { // the context may be another cluster's
					return action(c)
				}
				if err := session.PrintTargetCluster(c); err != nil {
					return err
				}
				return action(c)
			}
		case slices.Contains(proxyCommands, path):
			command.Action = func(c *cli.Context) error {
				session.IgnoreCurrentContext(c)
				return action(c)
			}
		}

		if action != nil && isAdminCommand(path) {
			command.Action = session.WithLocalAdmin(command.Action)
		}
		withContextRules(command.Subcommands, path+" ")
	}
	return commands
}

// usesContext is the condition that a context applies to the command.
func usesContext(c *cli.Context) bool {
	selected, _ := session.SelectedContext(c) // the command reports the error
	return selected.Name != ""
}
