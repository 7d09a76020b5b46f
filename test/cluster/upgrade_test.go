//go:build interop

package cluster_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/released"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// A cluster of a released version goes through a rolling upgrade, a rolling rollback and a final upgrade, all
// under write load. No write fails.
func TestReleased_upgradeAndBack(t *testing.T) {
	t.Parallel()
	old := released.Latest.Binary(t)
	g := newGroup(t, 3, true)
	g.Program = old
	g.Launch()
	g.AwaitReady()

	g.Program = conclave // both versions use the same credentials
	writes := g.StartLoad(lightLoadPause)
	for round, program := range []string{conclave, old, conclave} {
		for _, m := range g.Members {
			m.Proc.Stop()
			g.Program = program
			m.Launch()
			m.AwaitReady()
			wantSameMemberList(g)
		}
		if program == conclave {
			wantAdminRightsRefused(g.Members[0])
		}
		if out, err := g.Members[0].Ctl(conclave, "--command-timeout", "1m", "endpoint", "hashkv", "--cluster"); err != nil {
			t.Errorf("round %d: %v %s", round, err, out)
		}
		g.Members[0].Retry("Healthy: 3 of 3 members", conclave, "status")
	}
	if failures := writes.Failures(); len(failures) > 0 {
		t.Errorf("writes failed during the rolling restarts: %v", failures)
	}

	awaitUpgradedMembers(g.Members[1])
	if out, err := g.Members[2].Ctl(conclave, "upgrade", "finish"); err != nil || !strings.Contains(out, fmt.Sprintf("level %d is active", fsm.NewestLevel)) {
		t.Errorf("upgrade finish: %v %s", err, out)
	}
	g.Members[1].Retry("nothing to finish", conclave, "upgrade", "status")
	g.Members[0].Run(conclave, "role", "add", "operators", "--right", "operate", "--right", "audit")
	hostKeysAndNewCAs(t, g)

	writes.Stop()
	acked := writes.Acknowledged()
	for _, m := range g.Members {
		acked.Verify(t, m.Name, m.Client())
	}

	m := g.Members[0]
	m.Proc.Stop()
	g.Program = old
	if released.Latest.Level == fsm.NewestLevel { // no new level was activated, so a rollback is still possible
		m.Launch()
		m.AwaitReady()
		acked.Verify(t, m.Name, m.Client())
		return
	}

	// A rollback is no longer possible. The released binary reports that, and damages nothing.
	if code := m.Launch().AwaitExit(time.Minute); code == 0 || !strings.Contains(m.Proc.Output(), "newer version") {
		t.Errorf("the released binary on a newer state: exit status %d\n%s", code, tail(m.Proc.Output(), 3))
	}

	g.Program = conclave
	m.Launch()
	m.AwaitReady()
}

// wantAdminRightsRefused checks that nobody can get a right that the previous release would not know.
func wantAdminRightsRefused(m *member) {
	m.Cluster.T.Helper()
	for _, right := range []string{"operate", "audit"} {
		if out, err := m.Ctl(conclave, "role", "add", "operators", "--right", right); err == nil || !strings.Contains(out, "upgrade finish") {
			m.Cluster.T.Errorf("the right %s before upgrade finish: %v %s", right, err, out)
		}
	}
}

// awaitUpgradedMembers waits until m reports that all members support the newest feature level, in a
// cluster that the latest release formed.
func awaitUpgradedMembers(m *member) {
	m.Cluster.T.Helper()
	want := fmt.Sprintf("all members support level %d", fsm.NewestLevel)
	if released.Latest.Level == fsm.NewestLevel {
		want = "nothing to finish"
	}
	m.Retry(fmt.Sprintf("level %d is active: %s", released.Latest.Level, want), conclave, "upgrade", "status")
}

// hostKeysAndNewCAs checks that the hosts of a cluster got keys of their own, and that CAs of the released version
// can be replaced.
func hostKeysAndNewCAs(t *testing.T, g *group) {
	t.Helper()
	testkit.UntilNoError(t, serveTimeout, "a key for each host", func() error {
		out, err := g.Members[0].Ctl(conclave, "cert", "ca", "status")
		if err == nil && strings.Count(out, "has a host key") != len(g.Members) {
			err = fmt.Errorf("%s", out)
		}
		return err
	})

	if out, err := g.Members[0].Ctl(conclave, "cert", "ca", "rotate"); err != nil || !strings.Contains(out, "CA 2: active") {
		t.Errorf("new CAs: %v %s", err, out)
	}
	testkit.UntilNoError(t, serveTimeout, "certificates of the new CA for all members", func() error {
		out, err := g.Members[1].Ctl(conclave, "cert", "ca", "status")
		if err == nil && strings.Count(out, "certificate from CA 2") != len(g.Members) {
			err = fmt.Errorf("%s", out)
		}
		return err
	})
}

// The latest release stays at the first feature level until its last initial member starts. One upgraded member
// raises the level, and that member can still join, with either version.
func TestReleased_lastFounderNeverStarted(t *testing.T) {
	t.Parallel()
	old := released.Latest.Binary(t)
	for name, test := range map[string]struct {
		leaderFirst bool
		lateProgram string
	}{
		"follower first, then a current founder":  {false, conclave},
		"follower first, then a released founder": {false, old},
		"leader first, then a current founder":    {true, conclave},
		"leader first, then a released founder":   {true, old},
	} {
		t.Run(name, func(t *testing.T) {
			g := newGroup(t, 3, true)
			running, late := g.Members[:2], g.Members[2]
			g.Program = old
			for _, m := range running {
				m.Launch()
			}
			running[0].Retry("Feature level 1 is active", old, "upgrade", "status")
			running[0].Retry("OK", old, "put", "key", "before")

			order := slices.Clone(running)
			if leads := g.AwaitLeader() == order[0]; leads != test.leaderFirst {
				slices.Reverse(order)
			}
			g.Program = conclave
			for _, m := range order {
				m.Proc.Stop()
				m.Launch()
				m.AwaitReady()
				m.Retry(fmt.Sprintf("level %d is active", released.Latest.Level), conclave, "upgrade", "status")
			}

			g.Program = test.lateProgram
			late.Launch()
			late.Retry("before", conclave, "get", "key")
			late.Retry("Healthy: 3 of 3 members", conclave, "status")
			awaitChecksums(g.Members...)
			wantSameMemberList(g)
		})
	}
}

// Only one member of a released version survives. The current version recovers a cluster from it, and an old
// member that was merely down exits when it restarts.
func TestReleased_recovered(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3, true)
	g.Program = released.Latest.Binary(t)
	g.Launch()
	g.AwaitReady()

	writes := g.StartLoad(heavyLoadPause)
	writes.AwaitWrites(t, serveTimeout, 100)
	writes.Stop()
	acked := writes.Acknowledged()
	highest := acked.Revision()

	survivor := g.Members[0]
	off := g.Members[1]
	if _, err := survivor.Client().UserAdd(t.Context(), "alice", "secret"); err != nil {
		t.Fatal(err)
	}
	survivor.AwaitReady() // with everything that was acknowledged

	g.Kill()
	out := mustRun(t, g.Dir, conclave, "recover", "--data-dir", survivor.DataDir, "--cluster-secret-file", g.Secret, "--yes")
	wantContains(t, "recover", out, "acknowledged write", "is now member")

	g.Program = conclave
	survivor.Launch()
	survivor.AwaitReady()

	if revision := acked.Verify(t, survivor.Name, survivor.Client()); revision < highest+1e9 {
		t.Errorf("clients that saw revision %d are given %d", highest, revision)
	}
	if users, err := survivor.Client().UserList(t.Context()); err != nil || len(users.Users) != 1 {
		t.Errorf("the users are %v, %v", users, err)
	}

	awaitRefusal(t, off.Launch(), "was recovered without it", "member add "+off.Name)
}
