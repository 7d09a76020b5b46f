//go:build interop

package cluster_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Stopped etcd members restart as conclave members with the same directories and flags. History, leases, users and
// IDs are preserved. etcd's files are kept, and allow a rollback.
func TestTakeOver_stoppedMembers(t *testing.T) {
	t.Parallel()
	ours, theirs := toolsets(t)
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
		g.Members[0].Run(toolPath(t, "etcdctl"), argv...)
	}

	clusterState := func() string {
		t.Helper()
		g.AwaitReady()
		users := g.Members[1].Run(toolPath(t, "etcdctl"), "user", "list")
		members := g.Members[1].Run(toolPath(t, "etcdctl"), "member", "list")
		return strings.Join([]string{hashAt(g, 0), listLeases(g), users, members}, "\n")
	}
	before := clusterState()

	g.Program = ours.server
	m := g.Members[0]
	second := launch(t, "second", m.Home, append([]string{conclave}, m.Flags()...)...)
	second.AwaitExit(serveTimeout)
	wantContains(t, "beside a running etcd", tail(second.Output(), 1), "--data-dir", "etcd is running on this directory")

	// One member cannot switch while the others run etcd.
	m.Proc.Stop()
	wantUnchanged(t, m.DataDir, func() {
		m.Launch("--heartbeat-interval", "10", "--election-timeout", "100").AwaitExit(serveTimeout)
	})
	wantContains(t, "beside other members of etcd", tail(m.Proc.Output(), 1), "runs etcd", "The directory is unchanged")

	g.Program = theirs.server
	m.Launch()
	g.AwaitReady()
	g.Program = ours.server
	stopAll(g)

	// Without a majority, a member converts nothing.
	wantUnchanged(t, m.DataDir+"/member/snap", func() {
		m.Launch().AwaitOutput(serveTimeout, "2 of 3 voters must report")
		m.Proc.Stop()
	})

	g.Launch()
	if after := clusterState(); after != before {
		t.Errorf("taken over:\n%s\nbefore:\n%s", after, before)
	}
	awaitChecksums(g.Members...)
	wantSameMemberList(g)
	if _, err := m.Client().Put(t.Context(), "key", "of conclave"); err != nil {
		t.Error(err)
	}

	stopAll(g)
	g.Launch() // from the converted files
	g.AwaitReady()
	stopAll(g)

	g.Program = theirs.server
	m.Launch().AwaitExit(serveTimeout) // etcd refuses a converted directory
	for _, m := range g.Members {
		mustRun(t, m.DataDir, "mv", "member", "member.conclave")
		mustRun(t, m.DataDir, "mv", "member.etcd", "member")
	}
	g.Launch()
	if after := clusterState(); after != before {
		t.Errorf("back to etcd:\n%s\nbefore:\n%s", after, before)
	}
}

// A killed etcd has writes that are only in its log. Its directory is left unchanged, and the advice in the error
// works.
func TestTakeOver_killedMember(t *testing.T) {
	t.Parallel()
	ours, theirs := toolsets(t)
	g := groupOf(t, theirs, 1)
	m := g.Members[0]
	put := func(key string) {
		t.Helper()
		m.AwaitReady()
		if _, err := m.Client().Put(t.Context(), key, "value"); err != nil {
			t.Fatal(err)
		}
	}
	// By default etcd commits to its database every 100 ms. With this interval, the write stays only in its log.
	m.Launch("--backend-batch-interval", "1h")
	put("written")
	m.Proc.Kill()

	g.Program = ours.server
	wantUnchanged(t, m.DataDir, func() {
		if code := m.Launch().AwaitExit(serveTimeout); code != 1 {
			t.Errorf("exit code %d", code)
		}
	})
	wantContains(t, "after a crash of etcd", m.Proc.Output(), "--data-dir", "WAL contains writes that are not in its database file",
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
	wantUnchanged(t, m.DataDir, func() { m.Launch("--first-state", users).AwaitExit(serveTimeout) })
	wantContains(t, "with --first-state", tail(m.Proc.Output(), 1), "has authentication disabled")

	m.Launch()
	m.AwaitReady()
	got, err := m.Client().Get(t.Context(), "written")
	if err != nil || len(got.Kvs) != 1 {
		t.Errorf("the write before the crash: %v, %v", got, err)
	}
}

// laggingEtcd returns three stopped members of etcd. The first lacks the last write, which sets key to new.
func laggingEtcd(t *testing.T) *group {
	t.Helper()
	ours, theirs := toolsets(t)
	g := groupOf(t, theirs, 3)
	g.Launch()
	g.AwaitReady()
	g.Members[0].Proc.Stop()
	for _, m := range g.Members[1:] {
		m.AwaitReady()
	}
	g.Members[1].Run(conclave, "put", "key", "new")
	g.Members[2].Run(conclave, "get", "key") // it has applied the write
	g.Members[1].Proc.Stop()
	g.Members[2].Proc.Stop()
	g.Program = ours.server
	return g
}

// A member with an older database fetches the newest one. The two form a quorum at the newest feature level.
// The third member joins later, also after they have restarted.
func TestTakeOver_differentStates(t *testing.T) {
	t.Parallel()
	for name, restart := range map[string]bool{"first run": false, "after a restart": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := laggingEtcd(t)
			older := g.Members[0]
			newest := g.Members[1]
			late := g.Members[2]

			newest.Launch()
			older.Launch().AwaitOutput(serveTimeout, "fetches the database")
			older.AwaitReady()
			older.Run(conclave, "put", "key2", "since")
			older.Run(conclave, "role", "add", "savers")
			older.Run(conclave, "role", "grant-right", "savers", "backup")

			if restart {
				for _, m := range g.Others(late) {
					m.Proc.Stop()
					m.Launch()
					m.AwaitReady()
				}
			}
			late.Launch()
			g.AwaitReady()
			awaitChecksums(g.Members...)

			stopAll(g)
			g.Launch()
			g.AwaitReady()
			wantSameMemberList(g)
			hashAt(g, 0)
			for _, m := range g.Members {
				wantContains(t, m.Name, m.Run(conclave, "get", "--prefix", "key"), "new", "since")
				mustRun(t, m.DataDir, "test", "-f", "member.etcd/snap/db")
			}
		})
	}
}

// If a committed write is in no database, all members refuse, and the remedy works.
func TestTakeOver_killedCluster(t *testing.T) {
	t.Parallel()
	ours, theirs := toolsets(t)
	g := groupOf(t, theirs, 3)
	for _, m := range g.Members {
		m.Launch("--backend-batch-interval", "1h")
	}
	g.AwaitReady()
	g.Members[0].Run(conclave, "put", "key", "acknowledged")

	var before []string
	for _, m := range g.Members {
		m.Proc.Kill()
		before = append(before, fingerprint(t, m.DataDir+"/member/snap"))
	}

	g.Program = ours.server
	g.Launch()
	for i, m := range g.Members {
		if code := m.Proc.AwaitExit(serveTimeout); code != 1 || fingerprint(t, m.DataDir+"/member/snap") != before[i] {
			t.Errorf("%s: exit code %d, want 1 and an unchanged directory", m.Name, code)
		}
		wantContains(t, m.Name, m.Proc.Output(), "The directory is unchanged; start etcd on it once more")
	}

	for _, program := range []string{theirs.server, ours.server} {
		g.Program = program
		g.Launch()
		g.AwaitReady()
		wantContains(t, g.Program, g.Members[0].Run(conclave, "get", "key"), "acknowledged")
		stopAll(g)
	}
}
