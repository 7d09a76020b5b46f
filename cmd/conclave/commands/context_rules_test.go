package commands

import (
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
)

func TestContextRules_nameCommands(t *testing.T) {
	for _, path := range slices.Concat(destructiveCommands, proxyCommands) {
		if line, err := cmdline.Arrange(newApp(cmdline.Streams{}), strings.Fields(path)); err != nil || !line.Leaf() {
			t.Errorf("%q is not a command: %v", path, err)
		}
	}
}

// adminCommands have been reviewed: each may act as root on a member's host, or does not connect.
var adminCommands = []string{
	"member add", "member remove", "member update", "member list", "member promote", "member apply", "member resize",
	"member readmit", "member evict", "member accept-copy", "move-leader",
	"endpoint health", "endpoint status", "endpoint hashkv", "defrag", "alarm list", "alarm disarm",
	"downgrade validate", "downgrade enable", "downgrade cancel", "upgrade status", "upgrade finish",
	"recover", "reset", "restore",
	"snapshot status", "snapshot take", "snapshot list", "snapshot get", "snapshot hashkv", "snapshot restore", "snapshot keygen",
	"user add", "user delete", "user get", "user list", "user passwd", "user grant-role", "user revoke-role",
	"role add", "role delete", "role get", "role list", "role grant-permission", "role revoke-permission",
	"role grant-right", "role revoke-right",
	"auth enable", "auth disable", "auth status", "auth explain", "auth who-can", "auth export", "apply",
	"limits list", "limits set", "limits remove",
	"top", "check probe", "check rollout", "debug raft", "debug watches", "audit search", "audit verify",
	"discovery serve", "dns serve", "dns zone",
	"cert issue", "cert show", "cert verify", "cert list", "cert revoke", "cert crl",
	"cert ca init", "cert ca import", "cert ca adopt", "cert ca status", "cert ca rotate", "cert ca retire",
	"join-token create", "join-token list", "join-token revoke",
	"login-rule set", "login-rule list", "login-rule remove", "login-rule explain",
	"cluster-secret new", "cluster-secret rotate", "cluster-secret forget", "host-key new", "recovery-key new",
	"context list", "context use", "context show", "context add", "context remove", "completion",
}

// A new command acts as root unless it is listed, so somebody must decide whether it may.
func TestIsAdminCommand_everyCommandIsClassified(t *testing.T) {
	paths := commandPaths(All(), "")
	for _, path := range paths {
		if isAdminCommand(path) != slices.Contains(adminCommands, path) {
			t.Errorf("%q must be in either nonAdminCommands or adminCommands", path)
		}
	}

	for _, path := range slices.Concat(adminCommands, nonAdminCommands) {
		if !slices.Contains(paths, path) {
			t.Errorf("%q is not a command", path)
		}
	}
}

// commandPaths returns the paths of the commands that have no subcommands.
func commandPaths(commands []*cli.Command, parentPath string) (paths []string) {
	for _, command := range commands {
		path := parentPath + command.Name
		if len(command.Subcommands) == 0 {
			paths = append(paths, path)
		}
		paths = append(paths, commandPaths(command.Subcommands, path+" ")...)
	}
	return paths
}
