//go:build interop

package cluster_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Members of etcd that were stopped go on as conclave's, from their directories and
// with their flags: history, leases, users and ids are the same. Their files are kept,
// and lead back.
func TestTakeOver_stoppedMembers(t *testing.T) {
	t.Parallel()
	ours, theirs := kinds(t)
	g := groupOf(t, theirs, 3)
	g.Launch()
	g.AwaitReady()
	fillKeys(g, 8)
	grantLeases(g)
	for _, user := range []string{"root:secret", "reader"} {
		argv := []string{"user", "add", user}
		if user == "reader" {
			argv = append(argv, "--no-password")
		}
		g.Members[0].Run(realTool(t, "etcdctl"), argv...)
	}
	facts := func() string {
		t.Helper()
		g.AwaitReady()
		users := g.Members[1].Run(realTool(t, "etcdctl"), "user", "list")
		members := g.Members[1].Run(realTool(t, "etcdctl"), "member", "list")
		return strings.Join([]string{hashAt(g, 0), listLeases(g), users, members}, "\n")
	}
	before := facts()

	g.Program = ours.server
	m := g.Members[0]
	second := launch(t, "second", m.Home, append([]string{conclave}, m.Flags()...)...)
	second.AwaitExit(serveTimeout)
	contains(t, "beside a running etcd", tail(second.Output(), 1), "--data-dir", "etcd is running on this directory")

	// One member cannot switch while the others run etcd.
	m.Proc.Stop()
	unchanged(t, m.DataDir, func() {
		m.Launch("--heartbeat-interval", "10", "--election-timeout", "100").AwaitExit(serveTimeout)
	})
	contains(t, "beside other members of etcd", tail(m.Proc.Output(), 1), "runs etcd", "The directory is unchanged")
	g.Program = theirs.server
	m.Launch()
	g.AwaitReady()
	g.Program = ours.server
	stopAll(g)

	// etcd refuses a converted directory, even before that has a log entry.
	m.Launch().AwaitOutput(serveTimeout, "took over the data directory")
	m.Proc.Stop()
	g.Program = theirs.server
	m.Launch().AwaitExit(serveTimeout)
	g.Program = ours.server

	g.Launch()
	if after := facts(); after != before {
		t.Errorf("taken over:\n%s\nbefore:\n%s", after, before)
	}
	converts(g.Members...)
	sameMemberList(g)
	if _, err := m.Client().Put(t.Context(), "key", "of conclave"); err != nil {
		t.Error(err)
	}
	stopAll(g)
	g.Launch() // from its own files
	g.AwaitReady()
	stopAll(g)

	g.Program = theirs.server
	for _, m := range g.Members {
		must(t, m.DataDir, "mv", "member", "member.conclave")
		must(t, m.DataDir, "mv", "member.etcd", "member")
	}
	g.Launch()
	if after := facts(); after != before {
		t.Errorf("back to etcd:\n%s\nbefore:\n%s", after, before)
	}
}

// An etcd that was killed has writes in its log alone. Its directory is left as it is,
// and the advice helps.
func TestTakeOver_killedMember(t *testing.T) {
	t.Parallel()
	ours, theirs := kinds(t)
	g := groupOf(t, theirs, 1)
	m := g.Members[0]
	put := func(key string) {
		t.Helper()
		m.AwaitReady()
		if _, err := m.Client().Put(t.Context(), key, "value"); err != nil {
			t.Fatal(err)
		}
	}
	// It writes its state file every 100 ms, or when asked to.
	m.Launch("--backend-batch-interval", "1h")
	put("written")
	m.Proc.Kill()
	g.Program = ours.server
	unchanged(t, m.DataDir, func() {
		if code := m.Launch().AwaitExit(serveTimeout); code != 1 {
			t.Errorf("exit code %d", code)
		}
	})
	contains(t, "after a crash of etcd", tail(m.Proc.Output(), 1), "--data-dir", "WAL contains writes that are not in its database file",
		"start etcd on it once more, write a key, and stop it with SIGTERM")

	g.Program = theirs.server
	m.Launch()
	put("another")
	m.Proc.Stop()
	g.Program = ours.server
	users := filepath.Join(m.Home, "users.yaml")
	if err := os.WriteFile(users, []byte("{version: 1, authentication: on, users: [{name: root, certificate: true, roles: [root]}]}"), 0o600); err != nil {
		t.Fatal(err)
	}
	unchanged(t, m.DataDir, func() { m.Launch("--first-state", users).AwaitExit(serveTimeout) })
	contains(t, "with --first-state", tail(m.Proc.Output(), 1), "has authentication disabled")
	m.Launch()
	m.AwaitReady()
	got, err := m.Client().Get(t.Context(), "written")
	if err != nil || len(got.Kvs) != 1 {
		t.Errorf("the write before the crash: %v, %v", got, err)
	}
}

// Members of etcd whose states differ form no cluster: the older ones end and name the
// newest, which waits. They then begin with nothing and get its state.
func TestTakeOver_differentStates(t *testing.T) {
	t.Parallel()
	ours, theirs := kinds(t)
	g := groupOf(t, theirs, 3)
	newest, older := g.Members[1], []*member{g.Members[0], g.Members[2]}
	for _, value := range []string{"old", "new"} {
		g.Program = theirs.server
		g.Launch()
		g.AwaitReady()
		if _, err := newest.Client().Put(t.Context(), "key", value); err != nil {
			t.Fatal(err)
		}
		hashAt(g, 0) // all have it
		stopAll(g)
		if value == "old" {
			for _, m := range older {
				must(t, m.Home, "cp", "-r", m.DataDir, m.DataDir+".old")
			}
		}
	}
	for _, m := range older {
		m.DataDir += ".old"
	}

	g.Program = ours.server
	g.Launch()
	for _, m := range older {
		m.Proc.AwaitExit(serveTimeout)
		lines := strings.Split(strings.TrimSpace(m.Proc.Output()), "\n") // tail would shorten the error
		contains(t, m.Name, lines[len(lines)-1], "--data-dir", "because it may be newer", newest.Name+" (", "is the newest, with etcd revision 3", "has etcd revision 2",
			"a new, empty --data-dir and --initial-cluster-state existing")
		m.DataDir += ".empty"
	}
	if !newest.Proc.Running() {
		t.Fatalf("the newest ended: %s", tail(newest.Proc.Output(), 3))
	}
	for _, m := range older {
		m.Launch("--initial-cluster-state", "existing")
	}
	g.AwaitReady()
	sameMemberList(g)
	hashAt(g, 0)
	for _, m := range g.Members {
		if got, err := m.Client().Get(t.Context(), "key"); err != nil || len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "new" {
			t.Errorf("%s: %v, %v", m.Name, got, err)
		}
	}
	stopAll(g)
	g.Launch()
	g.AwaitReady()
}
