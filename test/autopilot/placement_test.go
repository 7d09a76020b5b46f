//go:build linux

package autopilot_test

import (
	"fmt"
	"testing"

	"github.com/conclave-kv/conclave/daemon"
)

func (g *group) awaitLeader(name string) {
	g.t.Helper()
	m := g.host(name)
	m.AwaitReady()
	g.await(name+" to lead", func() error {
		if leader := m.Daemon.Leader(); leader != m.Daemon.ID() {
			return fmt.Errorf("the leader is %x", leader)
		}
		return nil
	})
}

func TestPlacement_leaderPriorityWithoutAutopilot(t *testing.T) {
	skipUnlessAll(t)
	g := newGroupWith(t, 3, 3, false)
	g.form("m1 m2 m3")
	g.stop("m3")
	g.run("m1", "put", "another", "leader")
	g.configureHost["m3"] = func(cfg *daemon.Config) { cfg.LeaderPriority = 10 }
	g.start("m3")
	g.awaitLog("", "automatically transferred leadership to m3")
	g.awaitLeader("m3")
	g.awaitData("m1 m2 m3")
}

// m4 is the learner, but only m5, which is in a third zone, can improve the placement.
func TestPlacement_spreadsZones(t *testing.T) {
	skipUnlessAll(t)
	g := newGroup(t, 5, 3)
	zones := map[string]string{"m1": "a", "m2": "a", "m3": "b", "m4": "b", "m5": "c"}
	g.configure = func(cfg *daemon.Config) { cfg.Zone = zones[cfg.Name] }
	g.form("m1 m2 m3")
	g.setDiscovered("m1 m2 m3 m4 m5")
	g.start("m4")
	g.awaitAllMembers("m1 m2 m3 m4")
	g.start("m5")
	g.awaitData("m1 m3 m5")
	g.expectNotLogged("automatically promoted m4")
}
