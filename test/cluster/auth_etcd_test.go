//go:build interop

package cluster_test

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// command is an etcdctl command line and its input.
type command struct {
	stdin string
	line  string // space-separated arguments
}

// rbacCommands is a walkthrough of users and roles: setup, denied requests, changes to permissions and users, and
// teardown.
var rbacCommands = []command{
	{"", "auth status"},
	{"", "auth enable"}, // without root
	{"", "role add root"}, {"", "role get root"}, {"", "role add root"},
	{"rootpw\n", "user add root --interactive=false"}, {"", "user add root:again"},
	{"", "user grant-role root root"}, {"", "user get root"}, {"", "user grant-role root none"},
	{"", "role add role0"},
	{"", "role grant-permission role0 readwrite foo"},
	{"", "role grant-permission role0 --prefix=true read pre/"},
	{"", "role grant-permission role0 write wa wz"},
	{"", "role grant-permission role0 --from-key=true readwrite zz"},
	{"", "role grant-permission role0 readwrite b a"}, {"", "role grant-permission none read a"},
	{"", "role get role0"}, {"", "role get none"}, {"", "role list"},
	{"", "user add user0:123"}, {"", "user add cert --no-password"}, {"", "user grant-role user0 role0"}, {"", "user list"},
	{"", "user get user0 --detail"}, {"", "user get nobody"},
	{"", "auth enable"}, {"", "auth enable --user=root:rootpw"},
	{"", "--user=user0:123 put foo bar"}, {"", "get foo"}, {"", "--user=user0:123 get foo"},
	{"", "--user=user0:123 get foo1"}, {"", "--user=user0:wrong get foo"}, {"", "--user=nobody:123 get foo"}, {"", "--user=cert:123 get foo"},
	{"", "--user=user0:123 get pre/ --prefix"}, {"", "--user=user0:123 get pre/ --from-key"}, {"", "--user=user0:123 put pre/x 1"},
	{"", "--user=user0:123 put wb 1"}, {"", "--user=user0:123 put --prev-kv wb 2"}, {"", "--user=user0:123 get wb"},
	{"", "--user=user0:123 del wa wz"}, {"", "--user=user0:123 del wa zzz"}, {"", "--user=user0:123 get zzz --from-key"},
	{"mod(\"wb\") > \"0\"\n\nget foo\n\nput foo x\n\n", "--user=user0:123 txn"},
	{"mod(\"foo\") > \"0\"\n\nget foo\n\nput foo x\n\n", "--user=user0:123 txn"},
	{"", "--user=user0:123 user get user0"}, {"", "--user=user0:123 user get root"}, {"", "--user=user0:123 role get role0"}, {"", "--user=user0:123 role get root"},
	{"", "--user=user0:123 user list"}, {"", "--user=user0:123 compact 2"}, {"", "--user=user0:123 alarm disarm"}, {"", "--user=user0:123 alarm list"},
	{"", "--user=user0:123 lease list"}, {"", "--user=user0:123 lease revoke 123"}, {"", "--user=user0:123 watch foo1"}, {"", "watch foo"},
	{"", "--user=user0:123 auth disable"}, {"", "auth status"}, {"", "--user=root:rootpw auth status"},
	{"", "--user=root:rootpw user delete root"}, {"", "--user=root:rootpw user revoke-role root root"}, {"", "--user=root:rootpw role delete root"},
	{"new\n", "--user=root:rootpw user passwd user0 --interactive=false"}, {"", "--user=user0:123 get foo"}, {"", "--user=user0:new get foo"},
	{"", "--user=root:rootpw role revoke-permission role0 foo"}, {"", "--user=root:rootpw role revoke-permission role0 foo"},
	{"", "--user=root:rootpw role revoke-permission role0 --prefix=true pre/"}, {"", "--user=user0:new get foo"},
	{"", "--user=root:rootpw role get role0"}, {"", "--user=root:rootpw auth status"},
	{"", "--user=root:rootpw role delete role0"}, {"", "--user=root:rootpw user get user0"}, {"", "--user=user0:new get zz"},
	{"", "--user=root:rootpw user delete user0"}, {"", "--user=user0:new get zz"}, {"", "--user=root:rootpw user list"},
	{"", "--user=root:rootpw auth disable"}, {"", "auth status"}, {"", "get foo"}, {"", "user delete root"},
}

// clientLogLine matches the client's log lines, which have times and addresses.
var clientLogLine = regexp.MustCompile(`(?m)^\{"level".*\n`)

// TestAuth_asEtcd runs the walkthrough against conclave and etcd with the real etcdctl, and compares the output.
func TestAuth_asEtcd(t *testing.T) {
	t.Parallel()
	etcdctl := toolPath(t, "etcdctl")
	ours, theirs := toolsets(t)

	var outputs [2][]string
	for i, k := range []toolset{ours, theirs} {
		g := groupOf(t, k, 1)
		g.Launch("--bcrypt-cost", "4")
		g.AwaitReady()

		for _, c := range rbacCommands {
			argv := append([]string{etcdctl, "--endpoints", g.Members[0].ClientURL()}, strings.Split(c.line, " ")...)
			out, err := tryRun(g.Dir, c.stdin, argv...)
			outcome := "done: "
			if err != nil {
				outcome = "failed: "
			}
			outputs[i] = append(outputs[i], outcome+clientLogLine.ReplaceAllString(out, ""))
		}
	}

	for i, c := range rbacCommands {
		if outputs[0][i] != outputs[1][i] {
			t.Errorf("%s\nconclave %s\netcd     %s", c.line, outputs[0][i], outputs[1][i])
		}
	}
	wantContains(t, "etcdctl", strings.Join(outputs[0], ""), "Role root created", "User user0 created", "Authentication Enabled", "OK", "foo\nbar",
		"permission denied", "user name is empty", "invalid auth management", "authentication failed", "SUCCESS", "AuthRevision", "Authentication Disabled")
}

// Users and their permissions survive a snapshot, whether conclave or etcd saves or restores it.
func TestAuth_crossesInSnapshots(t *testing.T) {
	t.Parallel()
	etcdctl := toolPath(t, "etcdctl")
	ours, theirs := toolsets(t)

	for _, tt := range []struct {
		name     string
		from, to toolset
	}{{"conclave to etcd", ours, theirs}, {"etcd to conclave", theirs, ours}, {"conclave to conclave", ours, ours}} {
		t.Run(tt.name, func(t *testing.T) {
			ctl := func(g *group, line string) (string, error) {
				out, err := tryRun(g.Dir, "", append([]string{etcdctl, "--dial-timeout=1m", "--command-timeout=1m", "--endpoints", g.Members[0].ClientURL()}, strings.Split(line, " ")...)...)
				return clientLogLine.ReplaceAllString(out, ""), err
			}

			from := groupOf(t, tt.from, 1)
			from.Launch("--bcrypt-cost", "4")
			from.AwaitReady()
			for _, line := range []string{
				"user add root:rootpw", "user grant-role root root", "role add app", "role grant-permission app --prefix=true readwrite app/",
				"role grant-permission app read shared", "user add alice:pw", "user grant-role alice app", "user add cert --no-password",
				"put secret x", "put app/1 y", "auth enable",
			} {
				if out, err := ctl(from, line); err != nil {
					t.Fatal(line, out, err)
				}
			}

			probes := []string{
				"--user=root:rootpw user list", "--user=root:rootpw role list", "--user=root:rootpw user get alice --detail", "--user=root:rootpw auth status",
				"--user=root:rootpw get secret", "--user=alice:pw get app/ --prefix", "--user=alice:pw put app/2 z", "--user=alice:pw get secret",
				"--user=alice:no get app/1", "--user=cert:pw get app/1", "get app/1",
			}
			runProbes := func(g *group) (all []string) {
				for _, line := range probes {
					out, _ := ctl(g, line)
					all = append(all, line+": "+out)
				}
				return all
			}

			file := filepath.Join(from.Dir, "backup.db")
			mustRun(t, from.Dir, slices.Concat(tt.from.save, []string{file, "--endpoints", from.Members[0].ClientURL(), "--user=root:rootpw"})...)
			before := runProbes(from)
			stopAll(from)

			to := groupOf(t, tt.to, 1)
			restoreAll(to, tt.to, file)
			to.Launch("--bcrypt-cost", "4")
			testkit.UntilNoError(t, serveTimeout, "users to be served", func() error {
				_, err := ctl(to, "--user=root:rootpw get secret")
				return err
			})

			for i, after := range runProbes(to) {
				if after != before[i] {
					t.Errorf("before:\n%s\nafter:\n%s", before[i], after)
				}
			}

			for _, line := range []string{"--user=root:rootpw user passwd alice:pw2", "--user=root:rootpw role revoke-permission app shared", "--user=root:rootpw user add bob:pw"} {
				if out, err := tryRun(to.Dir, "pw2\n", append([]string{etcdctl, "--dial-timeout=1m", "--command-timeout=1m", "--endpoints", to.Members[0].ClientURL()}, strings.Split(strings.ReplaceAll(line, "alice:pw2", "alice --interactive=false"), " ")...)...); err != nil {
					t.Error(line, out, err)
				}
			}
			if out, err := ctl(to, "--user=alice:pw2 get app/1"); err != nil {
				t.Error(out, err)
			}
		})
	}
}
