package main

import (
	"path/filepath"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/commands"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/dev"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/globals"
)

// etcdCommands lists the commands of each of etcd's programs. A command includes its subcommands.
var etcdCommands = map[string][]string{
	cmdline.Etcd: {"gateway", "grpc-proxy"},
	cmdline.Etcdctl: {
		"get", "put", "del", "txn", "compaction", "watch", "lease", "lock", "elect", "member", "move-leader", "endpoint",
		"defrag", "alarm", "downgrade", "snapshot", "make-mirror", "check", "user", "role", "auth", "version", "completion", commands.Candidates,
	},
	cmdline.Etcdutl: {"snapshot status", "snapshot restore", "version", "completion", commands.Candidates},
}

// programName returns the name under which the binary runs: that of one of etcd's programs if it is linked or
// copied to that name, and otherwise conclave.
func programName(path string) string {
	if name := filepath.Base(path); etcdCommands[name] != nil {
		return name
	}
	return cmdline.Conclave
}

// newProgram returns the commands of a program.
func newProgram(name string, std cmdline.Streams) *cli.App {
	all := append(commands.All(), dev.Command(), versionCommand())
	if words, ok := etcdCommands[name]; ok {
		all = filterCommands(all, "", words)
	}
	if name == cmdline.Etcdutl {
		all = append(all, commands.SnapshotHashKVCommand())
	}

	app := cmdline.NewApp(std, all)
	app.Name = name
	if name != cmdline.Conclave {
		app.Flags = slices.DeleteFunc(app.Flags, func(f cli.Flag) bool { return f.Names()[0] == globals.Context })
	}
	if name == cmdline.Etcdutl {
		app.Flags = append(app.Flags, &cli.DurationFlag{Name: "timeout", Usage: "accepted for compatibility with etcdutl; files are read without waiting for a lock"})
	}
	return app
}

// filterCommands prunes a command tree to the allowed paths, such as "snapshot status". prefix is the path of the parent command.
func filterCommands(all []*cli.Command, prefix string, allowed []string) []*cli.Command {
	var out []*cli.Command
	for _, c := range all {
		path := prefix + c.Name
		if !slices.Contains(allowed, path) {
			c.Subcommands = filterCommands(c.Subcommands, path+" ", allowed)
			if len(c.Subcommands) == 0 {
				continue
			}
		}
		out = append(out, c)
	}
	return out
}
