//go:build linux

package autopilot_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/bootstrap/formation"
	"github.com/conclave-kv/conclave/daemon"
)

// restoreFromEmptyStore returns settings with which founders consent to a plan, but find no backup.
func (g *group) restoreFromEmptyStore() func(*daemon.Config) {
	empty := "file://" + g.t.TempDir()
	return func(cfg *daemon.Config) { cfg.RestoreFrom = empty }
}

// failFirstAttempt runs m1, m2 and m3 until their first start has failed.
func (g *group) failFirstAttempt() {
	g.t.Helper()
	g.configure = g.restoreFromEmptyStore()
	g.setDiscovered("m1 m2 m3")
	g.start("m1 m2 m3")
	for _, m := range g.hosts("m1 m2 m3") {
		if err := m.AwaitExit(); err == nil || !strings.Contains(err.Error(), "--restore-from") {
			g.t.Fatalf("%s exits with %v", m.Name, err)
		}
	}
	g.configure = nil
}

// moveDisk gives the data directory of a stopped host to one that has never started.
func (g *group) moveDisk(from, to string) {
	g.t.Helper()
	must(g.t, os.RemoveAll(g.host(to).Dir))
	must(g.t, os.Rename(g.host(from).Dir, g.host(to).Dir))
}

func TestFormation_correctedAttemptAtOtherAddresses(t *testing.T) {
	skipUnlessLong(t)
	g := newGroup(t, 4, 3)
	g.failFirstAttempt()
	g.moveDisk("m3", "m4")
	g.moveDisk("m2", "m3")

	// An empty disk at a planned address does not stand in for the missing one.
	g.start("m1 m2 m3")
	g.awaitLog("m3", "an earlier attempt may have formed a cluster")
	g.awaitLog("m2", "is waiting for the hosts of an earlier attempt")
	g.expectNeverJoined("m1 m2 m3")
	g.stop("m2")

	g.setDiscovered("m1 m3 m4")
	g.start("m4")
	g.adopt("m1 m3 m4")
	for _, m := range g.hosts("m1 m3 m4") {
		if r, err := formation.Load(filepath.Join(m.Dir, "formation.json")); err != nil || r.Revocable {
			t.Errorf("member %s could still withdraw: %+v, %v", m.Name, r, err)
		}
	}
}

// m1 has all consents, and waits as a founder, because the others have a flag by mistake.
func TestFormation_waitingFounderFollowsACorrection(t *testing.T) {
	skipUnlessLong(t)
	g := newGroup(t, 5, 3)
	g.configureHost["m2"] = g.restoreFromEmptyStore()
	g.configureHost["m3"] = g.configureHost["m2"]
	g.setDiscovered("m1 m2 m3")
	g.start("m1 m2 m3")
	g.awaitLog("m2", "was not told to restore")
	g.stop("m2 m3")
	g.moveDisk("m2", "m4")
	g.moveDisk("m3", "m5")

	g.setDiscovered("m1 m4 m5")
	g.start("m4 m5")
	g.adopt("m1 m4 m5")
}
