//go:build linux

package autopilot_test

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/daemon"
)

// All hosts are lost. Four new ones start with one command line: three restore, and one is a standby.
func TestDisaster_restoreFrom(t *testing.T) {
	skipUnlessAll(t)
	g := newGroup(t, 7, 3)
	backups := "file://" + t.TempDir() + "?shared=true"
	g.configure = func(cfg *daemon.Config) { cfg.BackupTo = backups }
	g.form("m1 m2 m3")
	g.run("m1", "member", "resize", "5")
	g.run("m1", "snapshot", "take")
	g.wipe("m1 m2 m3")

	g.configure = func(cfg *daemon.Config) {
		cfg.RestoreFrom = backups
		cfg.RestoreCAs = "keep"
	}
	g.setDiscovered("m4 m5 m6 m7")
	g.start("m4 m5 m6 m7")
	g.awaitData("m4 m5 m6")
	g.awaitAllMembers("m4 m5 m6 m7")
	g.awaitTarget("m4", 3)

	// The flag stays on the command line. A host that loses its disk joins, and does not restore.
	g.run("m4", "put", "after", "the restore")
	g.wipe("m5")
	g.start("m5")
	g.awaitLog("", "automatically removed m5")
	g.awaitAllMembers("m4 m5 m6 m7")
	if out, err := g.try(g.admin, "m5", "get", "after", "--command-timeout", "1m"); err != nil || !strings.Contains(out, "the restore") {
		t.Errorf("m5 has %q: %v", out, err)
	}
}

// The steps of "Restore with missing hosts" in docs/restore.md.
func TestDisaster_restoreOnFewerHosts(t *testing.T) {
	skipUnlessAll(t)
	g := newGroup(t, 4, 3)
	backups := "file://" + t.TempDir() + "?shared=true"
	g.configure = func(cfg *daemon.Config) { cfg.BackupTo = backups }
	g.form("m1 m2 m3")
	g.awaitTarget("m1", 3)
	g.run("m1", "snapshot", "take")
	g.wipe("m1 m2 m3")

	g.configure = func(cfg *daemon.Config) {
		cfg.RestoreFrom = backups
		cfg.RestoreCAs = "keep"
		cfg.ClusterSize = 2
	}
	g.setDiscovered("m1 m2")
	g.start("m1 m2")
	g.awaitData("m1 m2")
	g.run("m1", "member", "resize", "3")

	g.configure = nil
	g.setDiscovered("m1 m2 m4")
	g.start("m4")
	g.awaitData("m1 m2 m4")
	g.awaitVoters("m1 m2 m4")
}

func TestDisaster_recoverAndRegrow(t *testing.T) {
	skipUnlessAll(t)
	g := newGroup(t, 3, 3)
	g.form("m1 m2 m3")
	g.awaitData("m1 m2 m3")
	g.stop("m3")
	g.wipe("m2")
	g.start("m2")
	g.awaitLog("m2", "a cluster exists") // without a quorum, the cluster cannot add it

	g.stop("m1")
	_, err := g.command("recover", "--yes", "--data-dir", g.host("m1").Dir, "--cluster-secret-file", g.SecretFile)
	must(t, err)
	g.start("m1")
	g.awaitData("m1 m2")

	// m3 may have writes that the recovery has lost, so it keeps its data until the operator moves it.
	g.startSuperseded("m3")
	must(t, os.Rename(g.host("m3").Dir, g.path("old")))
	g.start("m3")
	g.awaitData("m1 m2 m3")
}

func TestDisaster_recoverWithStaticList(t *testing.T) {
	g := newGroup(t, 3, 0)
	var entries []string
	for _, m := range g.hosts("m1 m2 m3") {
		entries = append(entries, m.Name+"="+m.PeerURL)
	}
	g.configure = func(cfg *daemon.Config) {
		cfg.DiscoveryDNS = ""
		cfg.DiscoverySRVServer = ""
		cfg.InitialCluster = strings.Join(entries, ",")
	}
	g.form("m1 m2 m3")
	g.awaitData("m1 m2 m3")

	g.stop("m1 m2 m3")
	_, err := g.command("recover", "--yes", "--data-dir", g.host("m1").Dir, "--cluster-secret-file", g.SecretFile)
	must(t, err)
	g.start("m1")
	g.awaitTarget("m1", 3)
}

// The recovered cluster rejects the old members' certificates. They must exit nevertheless, or two of
// them would form the old cluster again.
func TestDisaster_rejectedOldMembersExit(t *testing.T) {
	g := newGroup(t, 3, 3)
	g.form("m1 m2 m3")
	g.awaitTarget("m1", 3)
	g.await("three host keys", func() error {
		if out, _ := g.try(g.admin, "m1", "cert", "ca", "status"); strings.Count(out, "has a host key") != 3 {
			return errors.New(out)
		}
		return nil
	})

	g.newUser("app", g.host("m3")) // the inventory now has the ID of m3
	g.run("m1", "put", "k", "v")
	stolen := g.id("m3", "m1")

	g.stop("m1 m2 m3")
	_, err := g.command("recover", "--yes", "--data-dir", g.host("m1").Dir, "--cluster-secret-file", g.SecretFile)
	must(t, err)
	g.start("m1")
	g.awaitData("m1")
	g.admin = g.newUser("root", g.host("m1"))

	g.run("m1", "member", "evict", stolen, "--yes")
	g.startSuperseded("m3")
	g.admin = g.newUser("root", g.host("m1"))
	g.run("m1", "cert", "ca", "retire", "--yes")
	g.startSuperseded("m2")
}

// startSuperseded starts a member that a recovery has left out, and waits until it exits for that reason.
func (g *group) startSuperseded(name string) {
	g.t.Helper()
	g.start(name)
	if err := g.host(name).AwaitExit(); err == nil || !strings.Contains(err.Error(), "recovered without it") {
		g.t.Fatalf("%s exits with %v", name, err)
	}
}
