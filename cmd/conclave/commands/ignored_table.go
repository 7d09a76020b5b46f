package commands

import (
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/globals"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/cmd/conclave/settings"
)

// ignoreRule says that some commands accept flags without using them.
type ignoreRule struct {
	commands []string                // nil: all but doctor and reset, which take the server's flags
	when     func(*cli.Context) bool // nil: always
	flags    []string
	reason   string
}

func (u ignoreRule) appliesTo(path string) bool {
	if u.commands == nil {
		return path != "doctor" && path != "reset" && path != "restore"
	}
	return slices.Contains(u.commands, path)
}

// connectionFlags returns the global flags that configure a connection, without the given ones.
func connectionFlags(except ...string) (out []string) {
	for _, name := range globalNames {
		if name != "write-out" && name != "hex" && !slices.Contains(except, name) {
			out = append(out, name)
		}
	}
	return out
}

// locationFlags returns the global flags that say where a cluster is.
func locationFlags() []string {
	return []string{"endpoints", "discovery-dns", "discovery-srv", "discovery-srv-name", "discovery-srv-server"}
}

// withFlag is the condition that any of the command's own flags is set.
func withFlag(names ...string) func(*cli.Context) bool {
	return func(c *cli.Context) bool { return slices.ContainsFunc(names, c.IsSet) }
}

// withGlobal is the condition that any of the global flags is set, or its variable.
func withGlobal(names ...string) func(*cli.Context) bool {
	return func(c *cli.Context) bool {
		return slices.ContainsFunc(names, cmdline.Globals(c).IsSet) || session.SetVariables(names...) != nil
	}
}

func otherFormat(c *cli.Context) bool { return c.String("write-out") != "simple" }

func isJSON(c *cli.Context) bool { return c.String("write-out") == "json" }

// formatIgnored is the condition that a command which has only text in etcd's programs does not print the selected format.
func formatIgnored(c *cli.Context) bool {
	explains := isJSON(c) && c.Command.Name == "enable" && c.Bool("dry-run") // under any name
	return otherFormat(c) && !session.AddsJSON(c) && !explains
}

func not(condition func(*cli.Context) bool) func(*cli.Context) bool {
	return func(c *cli.Context) bool { return !condition(c) }
}

const (
	offlineCommand = "this command does not connect to a cluster"
	offlineSigner  = "with --data-dir or --ca-dir, " + offlineCommand
	passphraseFlag = "key-passphrase-file"
)

// unusedFlags are all such cases. The first row that applies to a flag gives the reason.
var unusedFlags = []ignoreRule{
	{commands: []string{
		"snapshot status", "snapshot list", "snapshot get", "snapshot hashkv", "hashkv", "snapshot restore", "snapshot keygen",
		"cert show", "cluster-secret new", "host-key new", "version", "context list", "context use", "context remove",
	}, flags: connectionFlags(), reason: offlineCommand},
	{commands: []string{"context show"}, flags: connectionFlags(append([]string{globals.Context}, session.CredentialFlags...)...), reason: offlineCommand},
	{commands: []string{"context add"}, flags: connectionFlags(append(locationFlags(), "cacert", "cert", "key", passphraseFlag, "user", "password", "auth-jwt-token")...), reason: "a context does not store it"},
	{commands: []string{"dns serve"}, flags: connectionFlags("discovery-srv-name"), reason: offlineCommand},
	{commands: []string{"cert ca init", "cert ca import", "discovery serve"}, flags: connectionFlags(passphraseFlag), reason: offlineCommand},
	{commands: []string{"recover"}, flags: connectionFlags(passphraseFlag), reason: `recover uses only its own flags, which follow the word "recover"`},
	{commands: []string{"reset", "restore"}, flags: connectionFlags(settings.Taken()...), reason: "the command works on this host's files, with the server's settings"},
	{commands: []string{"dev"}, flags: connectionFlags("debug"), reason: "dev starts its own cluster"},
	{commands: []string{"cert request"}, when: not(withFlag("id-token-file", "id-token-command")), flags: connectionFlags("endpoints", "discovery-srv-server"), reason: "the join token identifies both sides"},
	{commands: []string{"cert request"}, flags: session.CredentialFlags, reason: "the OIDC token identifies the caller"},
	{commands: []string{"cert issue", "cert renew"}, when: withFlag("data-dir", "ca-dir"), flags: connectionFlags(append(locationFlags(), passphraseFlag)...), reason: offlineSigner},
	{
		commands: []string{"cert issue", "cert renew"}, when: func(c *cli.Context) bool { return withFlag("data-dir", "ca-dir")(c) && !c.IsSet("save-context") },
		flags: locationFlags(), reason: offlineSigner,
	},
	{commands: []string{"cert ca rotate"}, when: withFlag("data-dir"), flags: connectionFlags(passphraseFlag), reason: "with --data-dir, " + offlineCommand},
	{commands: []string{"debug raft"}, when: withFlag("data-dir"), flags: append(connectionFlags(), "cluster"), reason: "with --data-dir, " + offlineCommand},
	{commands: []string{"dns zone"}, when: withFlag("hosts"), flags: connectionFlags("discovery-srv-server", "discovery-srv-name", "command-timeout"), reason: "with --hosts, " + offlineCommand},
	{commands: []string{"snapshot diff"}, when: func(c *cli.Context) bool { return c.NArg() == 2 }, flags: connectionFlags(), reason: "with two files, " + offlineCommand},
	{commands: []string{"audit verify"}, when: withFlag("offline"), flags: connectionFlags(), reason: "with --offline, " + offlineCommand},
	{
		commands: []string{"cert verify"}, when: func(c *cli.Context) bool {
			return withGlobal("cacert")(c) && !withGlobal("endpoints", "discovery-srv", "discovery-dns", "cert", globals.Context)(c)
		}, flags: connectionFlags("cacert", passphraseFlag), reason: "with --cacert and without --endpoints or --cert, " + offlineCommand,
	},

	{commands: []string{
		"follow", "register", "recover", "reset", "restore", "auth explain", "snapshot keygen", "check probe", "check rollout", "dns zone",
		"cert issue", "cert renew", "cert request", "cert crl", "cert ca init", "cert ca import", "cluster-secret new", "cluster-secret rotate", "host-key new",
		"login-rule set", "login-rule remove",
	}, when: func(c *cli.Context) bool { return otherFormat(c) && !isJSON(c) }, flags: []string{"write-out"}, reason: "this command supports only simple and json"},
	{commands: []string{"dns zone"}, when: func(c *cli.Context) bool { return isJSON(c) && c.IsSet("output") }, flags: []string{"write-out"}, reason: "--output takes precedence"},
	{commands: []string{
		"compaction", "defrag", "check perf", "check datascale", "make-mirror", "auth enable", "auth disable", "snapshot save", "snapshot restore",
		"dns serve", "discovery serve", "gateway start", "grpc-proxy start", "version",
	}, when: formatIgnored, flags: []string{"write-out"}, reason: "it does not apply to this command"},

	{when: withGlobal("discovery-srv"), flags: []string{"endpoints"}, reason: "--discovery-srv or its variable takes precedence"},
	{when: withGlobal("discovery-dns"), flags: []string{"endpoints"}, reason: "--discovery-dns or its variable takes precedence"},
	{
		when: func(c *cli.Context) bool {
			return !withGlobal("discovery-srv")(c) && !c.IsSet("dns-domain") && !usesContext(c)
		},
		flags: []string{"discovery-srv-name"}, reason: "it needs --discovery-srv",
	},
	{when: withGlobal("auth-jwt-token"), flags: []string{"user", "password"}, reason: "--auth-jwt-token or its variable takes precedence"},
	{when: func(c *cli.Context) bool { return !withGlobal("user")(c) && !c.IsSet("user") && !usesContext(c) }, flags: []string{"password"}, reason: "it needs --user"},

	{
		commands: []string{"get", "history"}, when: not(withFlag("backup-from")),
		flags: []string{"decrypt-key-file", "backup-credentials-file", "backup-credentials-source", "backup-proxy"}, reason: "it needs --backup-from",
	},
	{
		commands: []string{"revert"}, when: not(withFlag("backup-from", "to-snapshot")),
		flags: []string{"decrypt-key-file", "backup-credentials-file", "backup-credentials-source", "backup-proxy"}, reason: "it needs --backup-from or --to-snapshot",
	},
	{commands: []string{"user add"}, when: func(c *cli.Context) bool { return c.Bool("no-password") }, flags: []string{"new-user-password"}, reason: "--no-password takes precedence"},
	{
		commands: []string{"get", "snapshot get"}, when: otherFormat,
		flags: []string{"print-value-only"}, reason: "it needs --write-out simple",
	},
	{
		commands: []string{"grpc-proxy start"}, when: func(c *cli.Context) bool { return !c.Bool("auto-tls") || c.IsSet("cert-file") },
		flags: []string{"data-dir", "self-signed-cert-validity"}, reason: "it only applies to the certificate of --auto-tls",
	},
	{
		commands: []string{"grpc-proxy start"}, when: func(c *cli.Context) bool { return c.Duration("grpc-keepalive-timeout") <= 0 },
		flags: []string{"grpc-keepalive-interval"}, reason: "--grpc-keepalive-timeout 0 turns pings off",
	},
	{commands: []string{"grpc-proxy start"}, when: withFlag("cert-file"), flags: []string{"auto-tls"}, reason: "--cert-file takes precedence"},
	{
		commands: []string{"grpc-proxy start"}, when: not(withFlag("cert-file", "auto-tls")),
		flags: []string{"tls-min-version", "tls-max-version", "listen-cipher-suites"}, reason: "without --cert-file or --auto-tls, clients connect without TLS",
	},
	{commands: []string{"grpc-proxy start"}, flags: []string{"enable-pprof"}, reason: "profile the members instead, with their --enable-pprof"},
	{commands: []string{"grpc-proxy start"}, flags: []string{"experimental-enable-grpc-logging"}, reason: "use --audit-log on the members to record requests"},
	{commands: []string{"grpc-proxy start"}, flags: []string{"experimental-leasing-prefix"}, reason: "the proxy does not cache reads"},
	{commands: []string{"snapshot restore"}, flags: []string{"initial-memory-map-size"}, reason: "the size is chosen automatically"},
}

// usedArguments has the commands that accept more positional arguments than they use, as those of
// etcdctl do. All other commands reject extra arguments.
var usedArguments = map[string]struct {
	count int
	why   string
}{
	"endpoint health":        {0, useEndpoints},
	"endpoint status":        {0, useEndpoints},
	"endpoint hashkv":        {0, useEndpoints},
	"debug raft":             {0, useEndpoints},
	"debug watches":          {0, useEndpoints},
	"member list":            {0, noArguments},
	"lease list":             {0, noArguments},
	"version":                {0, noArguments},
	"role grant-permission":  {4, oneRange},
	"role revoke-permission": {3, oneRange},
}

const (
	useEndpoints = "specify members with --endpoints"
	noArguments  = "this command takes no arguments"
	oneRange     = "this command takes one key or range"
)
