package commands

import (
	"bytes"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
)

// warningsOf parses a command line, and returns what is printed before the command would run.
func warningsOf(t *testing.T, args string) string {
	t.Helper()
	var stderr bytes.Buffer
	app := newApp(cmdline.Streams{Err: &stderr})
	line, err := cmdline.Arrange(app, strings.Fields(args))
	if err != nil {
		t.Fatal(err)
	}
	line.Words[len(line.Words)-1].Action = func(*cli.Context) error { return nil }
	ReportIgnored(line)
	if err := app.Run(line.Argv()); err != nil {
		t.Fatal(err)
	}
	return stderr.String()
}

func TestReportIgnored_commands(t *testing.T) {
	for _, c := range []struct{ env, args, want string }{
		{"", "snapshot restore b.db --endpoints a:1 --password secret", "--endpoints, --password: this command does not connect"},
		{"", "snapshot restore b.db --discovery-srv x --initial-cluster a=b", "--discovery-srv:"},
		{"ETCD_NAME=m1", "snapshot restore b.db", "ETCD_NAME:"},
		{"ETCD_NAME=m1", "snapshot restore b.db --name m1", ""},
		{"CONCLAVE_DISCOVERY_SRV=x", "snapshot restore b.db", "CONCLAVE_DISCOVERY_SRV:"},
		{"CONCLAVE_CONFIG_FILE=x", "snapshot restore b.db", "CONCLAVE_CONFIG_FILE:"},
		{"CONCLAVE_ENDPOINTS=a:1", "snapshot restore b.db", ""},
		{"CONCLAVE_WAL_DIR=w", "recover --data-dir d", "CONCLAVE_WAL_DIR:"},
		{"CONCLAVE_WAL_DIR=w", "recover", ""},
		{"", "--discovery-srv x recover", "--discovery-srv:"},
		{"", "recover --discovery-srv x", ""},
		{"", "snapshot diff a b --endpoints a:1", "--endpoints:"},
		{"", "snapshot diff a --endpoints a:1", ""},
		{"", "cert issue --ca-dir ca --cacert x --key-passphrase-file p", "--cacert:"},
		{"", "cert issue --cacert x", ""},
		{"", "audit verify f --offline --cacert x", "--cacert:"},
		{"", "audit verify f --cacert x --endpoints a:1", ""},
		{"", "cert verify f --cacert x --user u:secret", "--user:"},
		{"", "cert verify f --cacert x --user u:secret --endpoints a:1", ""},
		{"", "grpc-proxy start --tls-min-version TLS1.3", "--tls-min-version:"},
		{"", "grpc-proxy start --tls-min-version TLS1.3 --auto-tls", ""},
		{"", "defrag -w table", "--write-out:"},
		{"", "defrag -w simple", ""},
		{"CONCLAVE_DISCOVERY_SRV=x", "get k --endpoints a:1", "--endpoints:"},
		{"", "doctor --discovery-srv x --endpoints a:1", ""},
		{"", "get k --password secret", "--password: it needs --user"},
		{"ETCDCTL_USER=u", "get k --password secret", ""},
		{"", "get k --auth-jwt-token secret --user u:secret", "--user:"},
		{"", "cert revoke --user alice --auth-jwt-token secret", ""},
		{"", "user add u --no-password --new-user-password secret", "--new-user-password:"},
		{"", "endpoint health m2:2379", `argument "m2:2379": specify members with --endpoints`},
		{"", "role grant-permission r read a b c", `argument "c":`},
		{"", "role grant-permission r read a b", ""},
	} {
		t.Run(strings.TrimSpace(c.env+" "+c.args), func(t *testing.T) {
			if key, value, ok := strings.Cut(c.env, "="); ok {
				t.Setenv(key, value)
			}

			got := warningsOf(t, c.args)
			if strings.Contains(got, "secret") {
				t.Errorf("the warning has a secret: %s", got)
			}
			matches := got == ""
			if c.want != "" {
				matches = strings.HasPrefix(got, "Warning: ignoring "+c.want) && strings.Count(got, "\n") == 1
			}
			if !matches {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

// A row with a renamed command or flag would silently stop applying.
func TestReportIgnored_tablesMatchCommands(t *testing.T) {
	leaves := map[string]*cli.Command{"hashkv": SnapshotHashKVCommand(), "dev": {}, "version": {}} // package main adds these
	var walk func(string, []*cli.Command)
	walk = func(prefix string, all []*cli.Command) {
		for _, c := range all {
			leaves[prefix+c.Name] = c
			walk(prefix+c.Name+" ", c.Subcommands)
		}
	}
	walk("", All())

	for _, row := range append(slices.Clone(unusedFlags), ignoreRule{commands: slices.Collect(maps.Keys(usedArguments))}) {
		for _, path := range row.commands {
			command := leaves[path]
			if command == nil || len(command.Subcommands) > 0 {
				t.Errorf("there is no command %q", path)
				continue
			}
			for _, name := range row.flags {
				if !isGlobal(name) && !slices.ContainsFunc(command.Flags, func(f cli.Flag) bool { return f.Names()[0] == name }) {
					t.Errorf("%s has no flag --%s", path, name)
				}
			}
		}
	}
}

// eachCommand calls visit for every command that can run.
func eachCommand(prefix string, all []*cli.Command, visit func(path string, c *cli.Command)) {
	for _, c := range all {
		if eachCommand(prefix+c.Name+" ", c.Subcommands, visit); len(c.Subcommands) == 0 && !c.Hidden {
			visit(prefix+c.Name, c)
		}
	}
}

func TestReportIgnored_neverJSON(t *testing.T) {
	eachCommand("", All(), func(path string, _ *cli.Command) {
		if got := warningsOf(t, path+" -w json"); strings.Contains(got, "--write-out") {
			t.Errorf("%s: %s", path, got)
		}
	})
}
