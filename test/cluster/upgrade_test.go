//go:build interop

package cluster_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/released"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// A cluster of a released version goes through a rolling upgrade, a rolling rollback and a final upgrade, all
// under write load.
func TestReleased_upgradeAndBack(t *testing.T) {
	t.Parallel()
	released.Each(t, upgradeAndBack)
}

func upgradeAndBack(t *testing.T, r released.Release) {
	old := r.Binary(t)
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
		if out, err := g.Members[0].Ctl(conclave, "--command-timeout", "1m", "endpoint", "hashkv", "--cluster"); err != nil {
			t.Errorf("round %d: %v %s", round, err, out)
		}
		g.Members[0].Retry("Healthy: 3 of 3 members", conclave, "status")
	}

	awaitUpgradedMembers(g.Members[1], r)
	if out, err := g.Members[2].Ctl(conclave, "upgrade", "finish"); err != nil || !strings.Contains(out, fmt.Sprintf("level %d is active", fsm.NewestLevel)) {
		t.Errorf("upgrade finish: %v %s", err, out)
	}
	g.Members[1].Retry("nothing to finish", conclave, "upgrade", "status")
	if r.Level < fsm.ChecksumLevel {
		awaitChecksums(g.Members...) // under load
	}
	hostKeysAndNewCAs(t, g)

	writes.Stop()
	acked := writes.Acknowledged()
	for _, m := range g.Members {
		acked.Verify(t, m.Name, m.Client())
	}

	m := g.Members[0]
	m.Proc.Stop()
	g.Program = old
	if r.Level == fsm.NewestLevel { // no new level was activated, so a rollback is still possible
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

// awaitUpgradedMembers waits until m reports that all members support the newest feature level, in a
// cluster that r formed.
func awaitUpgradedMembers(m *member, r released.Release) {
	m.Cluster.T.Helper()
	want := fmt.Sprintf("all members support level %d", fsm.NewestLevel)
	if r.Level == fsm.NewestLevel {
		want = "nothing to finish"
	}
	m.Retry(fmt.Sprintf("level %d is active: %s", r.Level, want), conclave, "upgrade", "status")
}

// awaitChecksums waits until the members' current processes have added checksums to their databases.
func awaitChecksums(members ...*member) {
	for _, m := range members {
		m.Proc.AwaitOutput(serveTimeout, "added checksums to the database")
	}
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

// Only one member of a released version survives. The current version recovers a cluster from it, and an old
// member that was merely down exits when it restarts.
func TestReleased_recovered(t *testing.T) {
	t.Parallel()
	released.Each(t, recoverReleased)
}

func recoverReleased(t *testing.T, r released.Release) {
	g := newGroup(t, 3, true)
	g.Program = r.Binary(t)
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
	if r.Level < fsm.ChecksumLevel {
		awaitChecksums(survivor)
	}

	if revision := acked.Verify(t, survivor.Name, survivor.Client()); revision < highest+1e9 {
		t.Errorf("clients that saw revision %d are given %d", highest, revision)
	}
	if users, err := survivor.Client().UserList(t.Context()); err != nil || len(users.Users) != 1 {
		t.Errorf("the users are %v, %v", users, err)
	}

	awaitRefusal(t, off.Launch(), "was recovered without it", "member add "+off.Name)
}
