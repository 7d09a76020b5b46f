package commands

import (
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/auth"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/cert"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/diagnosis"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/keys"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/member"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/snapshot"
)

// All returns the client commands. The order matters for a flag name that is a boolean in one
// command and takes a value in another: before the command word, it belongs to the first.
func All() []*cli.Command {
	return withContextRules(slices.Concat(
		keys.Commands(snapshot.OpenTarget),
		[]*cli.Command{lockCommand(), electCommand(), registerCommand()},
		member.Commands(),
		snapshot.Commands(),
		[]*cli.Command{makeMirrorCommand(), gatewayCommand(), grpcProxyCommand(), followCommand()},
		auth.Commands(),
		[]*cli.Command{limitsCommand(), topCommand(), discoveryCommand(), dnsCommand()},
		diagnosis.Commands(),
		cert.Commands(),
		[]*cli.Command{contextCommand(), consoleCommand(), completionCommand(), candidatesCommand()},
	), "")
}

// SnapshotHashKVCommand returns snapshot hashkv, which is a top-level command in etcdutl.
func SnapshotHashKVCommand() *cli.Command { return snapshot.HashKVCommand() }

// newApp returns a new command tree, with which completion parses the typed line.
func newApp(std cmdline.Streams) *cli.App { return cmdline.NewApp(std, All()) }
