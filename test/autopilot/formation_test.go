//go:build linux

package autopilot_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-kv/conclave/daemon"
)

// expectNeverJoined checks that the hosts have not become members of any cluster.
func (g *group) expectNeverJoined(names string) {
	g.t.Helper()
	for _, m := range g.hosts(names) {
		if _, err := os.Stat(filepath.Join(m.Dir, "member", "identity.json")); err == nil {
			g.t.Fatalf("%s has become a member", m.Name)
		}
	}
}

// useNewSecret returns settings with a cluster secret that no other host has.
func (g *group) useNewSecret() func(*daemon.Config) {
	g.t.Helper()
	file := filepath.Join(g.t.TempDir(), "secret")
	_, err := g.command("cluster-secret", "new", "--out", file)
	must(g.t, err)
	return useSecret(file)
}

func useSecret(file string) func(*daemon.Config) {
	return func(cfg *daemon.Config) { cfg.ClusterSecretFile = file }
}

func TestFormation_surplusHostsAreStandbys(t *testing.T) {
	g := newGroup(t, 5, 3)
	g.setDiscovered("m1 m2 m3 m4 m5")
	g.start("m5 m4 m3 m2 m1")
	g.adopt("m1 m2 m3")

	// The host that asks first is added. No member logs that if the leader changes meanwhile.
	learner, waiting := "m4", "m5"
	g.await("a fourth member", func() error {
		members, err := g.members(g.host("m1"))
		if err == nil && len(members) < 4 {
			return fmt.Errorf("the members are %+v", members)
		}
		if _, added := members["m5"]; added {
			learner, waiting = "m5", "m4"
		}
		return err
	})

	g.awaitAllMembers("m1 m2 m3 " + learner)
	g.awaitReport("m1", func(r report) bool { return r.Size == 3 && len(r.Standbys) == 1 && r.Standbys[0] == waiting })
	g.run(learner, "put", "through", "a standby")
	g.expectNeverJoined(waiting)
	g.awaitData("m1 m2 m3")
}

func TestFormation_plaintextWaitsForTheSize(t *testing.T) {
	skipUnlessLong(t)
	skipIfShort(t)
	g := newGroupWith(t, 4, 3, false)
	g.setDiscovered("m1")
	g.start("m1 m2 m3")
	g.awaitLog("m1", "1 of 3 hosts are present")
	g.setDiscovered("m1 m2")
	g.awaitLog("m1", "2 of 3 hosts are present")
	g.expectNeverJoined("m1 m2 m3")
	g.setDiscovered("m1 m2 m3")
	g.adopt("m1 m2 m3")

	// Without --autopilot, a later host waits for the operator.
	g.setDiscovered("m1 m2 m3 m4")
	g.start("m4")
	g.awaitLog("m4", "conclave member add m4 --peer-urls="+g.host("m4").PeerURL)
	g.runUnless("already exists", "m1", "member", "add", "m4", "--learner", "--peer-urls", g.host("m4").PeerURL)
	g.host("m4").AwaitReady()
}

// Enough blank hosts are present, but the cluster that they would duplicate has no quorum to add them.
func TestFormation_refusedBesideACluster(t *testing.T) {
	skipIfShort(t)
	g := newGroup(t, 4, 2)
	g.form("m1 m2")
	g.stop("m2")
	g.setDiscovered("m1 m3 m4")
	g.start("m3 m4")
	g.awaitLog("m3", "a cluster exists")
	g.awaitLog("m4", "a cluster exists")

	// They remember that, even if they restart and discovery lists only them.
	g.stop("m1 m3 m4")
	g.setDiscovered("m3 m4")
	g.start("m3 m4")
	g.awaitLog("m3", "no member of the existing cluster responds")
	g.awaitLog("m4", "no member of the existing cluster responds")
	g.expectNeverJoined("m3 m4")
}

// A host that cannot be authenticated may belong to a cluster.
func TestFormation_refusedBesideAnotherSecret(t *testing.T) {
	skipIfShort(t)
	g := newGroup(t, 3, 2)
	g.configureHost["m3"] = g.useNewSecret()
	g.setDiscovered("m1 m2 m3")
	g.start("m3 m1 m2")
	g.awaitLog("m1", "authentication failed with "+g.host("m3").PeerURL)
	g.awaitLog("m2", "authentication failed with "+g.host("m3").PeerURL)
	g.expectNeverJoined("m1 m2 m3")
	g.setDiscovered("m1 m2")
	g.adopt("m1 m2")
	g.expectNeverJoined("m3")
}
