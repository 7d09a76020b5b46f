//go:build interop

package main

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// commandCase describes a comparison of one command of etcdctl with conclave's, in every format and
// with and without --hex.
type commandCase struct {
	command string
	// line is run by both, each on a server of its own; N in it counts up, LEASE is a
	// new lease and FILE a name. setup are lines for both servers that are not compared.
	line  string
	stdin string
	setup []string
	// sharedServer runs both clients against one server, whose response may change over time.
	sharedServer bool
	// asyncVersion compares only the text format, and accepts either version, because etcd lowers it asynchronously.
	asyncVersion bool
	// coveredBy names the test that covers the command, if one line is not enough.
	coveredBy string
	// differs: see differences.
	differs bool
}

var commandCases = []commandCase{
	{command: "put", line: "put a N --prev-kv"},
	{command: "get", line: "get a"},
	{command: "del", line: "del b --prev-kv", setup: []string{"put b x"}},
	{command: "txn", line: "txn", stdin: "mod(\"a\") > \"0\"\n\nget a\nput c d\n\n\n"},
	{command: "compaction", line: "compaction N", setup: []string{"put a x"}},
	{command: "watch", coveredBy: "TestWatch_sameBytesAsEtcdctl"},
	{command: "lease grant", line: "lease grant 1000"},
	{command: "lease revoke", line: "lease revoke LEASE"},
	{command: "lease timetolive", line: "lease timetolive LEASE --keys"},
	{command: "lease keep-alive", line: "lease keep-alive LEASE --once"},
	{command: "lease list", line: "lease list", sharedServer: true},
	{command: "alarm list", line: "alarm list", sharedServer: true},
	{command: "alarm disarm", line: "alarm disarm"},
	{command: "defrag", line: "defrag"},
	{command: "endpoint hashkv", line: "endpoint hashkv", sharedServer: true},
	{command: "endpoint health", line: "endpoint health", sharedServer: true},
	{command: "endpoint status", line: "endpoint status", sharedServer: true},
	{command: "member add", coveredBy: "TestMembers_sameBytesAsEtcdctl"},
	{command: "member list", line: "member list", sharedServer: true},
	{command: "member promote", coveredBy: "TestMembers_sameBytesAsEtcdctl"},
	{command: "member remove", coveredBy: "TestMembers_sameBytesAsEtcdctl"},
	{command: "member update", coveredBy: "TestMembers_sameBytesAsEtcdctl"},
	{command: "move-leader", coveredBy: "TestMembers_sameBytesAsEtcdctl"},
	{command: "snapshot save", line: "snapshot save FILE"},
	{command: "elect", coveredBy: "TestLock_sameBytesAsEtcdctl"},
	{command: "lock", coveredBy: "TestLock_sameBytesAsEtcdctl"},
	{command: "role add", line: "role add rN"},
	{command: "role list", line: "role list"},
	{command: "role grant-permission", line: "role grant-permission rN readwrite k kN"},
	{command: "role get", line: "role get rN"},
	{command: "role revoke-permission", line: "role revoke-permission rN k kN"},
	{command: "user add", line: "user add uN:pw"},
	{command: "user list", line: "user list"},
	{command: "user passwd", line: "user passwd uN --interactive=false", stdin: "secret\n"},
	{command: "user grant-role", line: "user grant-role uN rN"},
	{command: "user get", line: "user get uN --detail"},
	{command: "user revoke-role", line: "user revoke-role uN rN"},
	{command: "user delete", line: "user delete uN"},
	{command: "role delete", line: "role delete rN"},
	{command: "auth status", line: "auth status"},
	{command: "auth enable", line: "auth enable"}, // refused without root, and else in TestAuth_sameBytesAsEtcdctl
	{command: "auth disable", line: "auth disable"},
	{command: "downgrade validate", line: "downgrade validate 3.6"},
	{command: "downgrade enable", line: "downgrade enable 3.6", setup: []string{"downgrade cancel"}, asyncVersion: true},
	{command: "downgrade cancel", line: "downgrade cancel", asyncVersion: true},
	{command: "check perf", coveredBy: "TestCheck_asEtcdctl", differs: true},
	{command: "check datascale", coveredBy: "TestCheck_asEtcdctl", differs: true},
	{command: "make-mirror", coveredBy: "TestMakeMirror_asEtcdctl", differs: true},
	{command: "version", differs: true},
	{command: "options", differs: true},
	{command: "help", differs: true},
	{command: "completion", differs: true},
}

// etcdctlCommands returns the leaf commands below a command path, according to etcdctl's help.
func etcdctlCommands(t *testing.T, etcdctl string, parents ...string) (all []string) {
	t.Helper()
	help := call(t, etcdctl, "", "", append(parents, "--help")...).stdout
	found := commandPattern.FindAllStringSubmatch(help, -1)
	if len(found) == 0 || (len(parents) > 0 && parents[0] == "completion") {
		return []string{strings.Join(parents, " ")}
	}
	for _, m := range found {
		all = append(all, etcdctlCommands(t, etcdctl, append(parents[:len(parents):len(parents)], m[1])...)...)
	}
	return all
}

var everyFormat = flag.Bool("everyformat", false, "compare commands in every format, not only as text and JSON, and their loads of a minute")

// The table has every command of etcdctl, and each prints the same in every format, or is
// in the list of differences.
func TestCommands_sameInEveryFormat(t *testing.T) {
	t.Parallel()
	etcdctl := realTool(t, "etcdctl")

	var listed []string
	for _, r := range commandCases {
		listed = append(listed, r.command)
	}
	for _, command := range etcdctlCommands(t, etcdctl) {
		if !slices.Contains(listed, command) {
			t.Errorf("etcdctl %s is not in the table", command)
		}
	}

	const advertise = "http://127.0.0.1:2"
	b := &comparison{t: t, etcdctl: etcdctl, theirs: startEtcd(t, advertise), ours: startEtcd(t, advertise), file: filepath.Join(t.TempDir(), "saved.db")}
	for _, r := range commandCases {
		switch {
		case r.coveredBy != "":
			b.hasTest(r.coveredBy)
		case r.line != "":
			b.compare(r)
		}
		if r.differs && !slices.ContainsFunc(differences, func(d difference) bool { return slices.Contains(strings.Split(d.command, ", "), r.command) }) {
			t.Errorf("%s differs, and there is no reason in differences", r.command)
		}
	}
}

// comparison has a server for each of the two programs. Their ids are equal.
type comparison struct {
	t                     *testing.T
	etcdctl, theirs, ours string
	file                  string
	tests                 string // the source code of all tests
}

// hasTest checks that a test of that name exists.
func (b *comparison) hasTest(name string) {
	b.t.Helper()
	if b.tests == "" {
		files, err := filepath.Glob("interop_*_test.go")
		if err != nil || len(files) == 0 {
			b.t.Fatalf("no tests: %v", err)
		}
		for _, f := range files {
			text, err := os.ReadFile(f)
			if err != nil {
				b.t.Fatal(err)
			}
			b.tests += string(text)
		}
	}
	if !strings.Contains(b.tests, "\nfunc "+name+"(") {
		b.t.Errorf("there is no test %s", name)
	}
}

// serverAssignedPattern matches what a server chooses: ids, and the time that a lease has left.
var serverAssignedPattern = regexp.MustCompile(`\b([0-9a-f]{16}|[0-9]{16,20})\b|("ttl":|"TTL" : )[0-9]+`)

// compare runs a row in all formats.
func (b *comparison) compare(r commandCase) {
	b.t.Helper()
	n := 1
	outputFormats := formats[:2]
	hexFlags := []string{""}
	if *everyFormat {
		outputFormats, hexFlags = formats, []string{"", " --hex"}
	}
	if r.asyncVersion {
		outputFormats, hexFlags = formats[:1], []string{""}
	}

	for _, f := range outputFormats {
		for _, hex := range hexFlags {
			if n++; ownTable(r.line, f) {
				continue
			}
			line := strings.ReplaceAll(strings.ReplaceAll(r.line, "N", fmt.Sprint(n)), "FILE", b.file) + " -w " + f + hex
			if r.sharedServer {
				wantSameOutput(b.t, b.etcdctl, b.theirs, line)
				continue
			}

			want := b.try(r, b.theirs, line, func(args []string) outcome { return call(b.t, b.etcdctl, b.theirs, r.stdin, args...) })
			got := b.try(r, b.ours, line, func(args []string) outcome { return callInProcess(b.ours, r.stdin, args...) })
			if f == "protobuf" && strings.HasPrefix(r.command, "lease ") && got.stdout != "" && want.stdout != "" {
				got.stdout = want.stdout // the lease IDs differ, and are not masked in binary output
			}
			if strings.Contains(want.errors, "marshal unsupported") {
				want.errors = got.errors // etcdctl's message contains a memory address; see differences
			}
			if got != want {
				b.t.Errorf("%s\nconclave: %+v\netcdctl:  %+v", line, got, want)
			}
		}
	}
}

// try runs a line on a server that is prepared for it.
func (b *comparison) try(r commandCase, endpoint, line string, run func(args []string) outcome) outcome {
	b.t.Helper()
	for _, before := range r.setup {
		call(b.t, b.etcdctl, endpoint, "", words(before)...) // a failure shows up in the comparison
	}
	if strings.Contains(line, "LEASE") {
		line = strings.ReplaceAll(line, "LEASE", leaseOf(b.t, b.etcdctl, endpoint))
	}
	got := run(words(line))
	got.stdout = strings.ReplaceAll(serverAssignedPattern.ReplaceAllString(got.stdout, "N"), endpoint, "ENDPOINT")
	if r.asyncVersion {
		got.stdout = strings.ReplaceAll(got.stdout, "cluster version 3.6", "cluster version 3.7")
	}
	return got
}
