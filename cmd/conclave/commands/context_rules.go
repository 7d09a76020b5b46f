package commands

import (
	"slices"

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

// keyCommands read, write or discard keys. A forgotten variable must not send them to production.
var keyCommands = []string{
	"get", "put", "del", "txn", "watch", "tree", "edit", "history", "revert", "import", "export", "compaction",
	"lease grant", "lease revoke", "lease timetolive", "lease list", "lease keep-alive", "lock", "elect", "register",
	"snapshot save", "snapshot diff", "check perf", "check datascale", "follow", "make-mirror", Candidates,
}

// ownCredentialCommands act as the holder of a certificate or token, or as the user who logs in.
var ownCredentialCommands = []string{"cert renew", "cert request", "console"}

// diagnosticCommands find this host's member themselves, at any address; see Session.UseLocalMember. They must also
// work while it is down.
var diagnosticCommands = []string{"status", "doctor"}

// nonAdminCommands are the commands that session.WithLocalAdmin does not apply to.
var nonAdminCommands = slices.Concat(keyCommands, proxyCommands, ownCredentialCommands, diagnosticCommands)

// isAdminCommand reports whether a command acts as root on a member's host. That has no effect on a command that
// does not connect.
func isAdminCommand(path string) bool { return !slices.Contains(nonAdminCommands, path) }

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
