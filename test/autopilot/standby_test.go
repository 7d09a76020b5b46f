//go:build linux

package autopilot_test

import (
	"testing"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/testkit"
)

// A supervisor stops waiting for a surplus host, but not for one that is going to be a member.
func TestStandby_countsAsStarted(t *testing.T) {
	skipUnlessLong(t)
	g := newGroup(t, 4, 1)
	g.form("m1")

	g.configureHost["m2"] = g.discoverAllHosts
	g.start("m2")
	g.awaitLog("m2", "the leader's discovery does not list")
	if wait.IsClosed(g.host("m2").Daemon.Started()) {
		t.Error("m2 reported that it has started, although it is still to become a member")
	}

	g.setDiscovered("m1 m2 m3 m4")
	g.awaitAllMembers("m1 m2")
	g.useToken("m4")
	g.start("m3 m4")

	for _, m := range g.hosts("m2 m3 m4") {
		testkit.Until(t, "the start of "+m.Name, func() bool { return wait.IsClosed(m.Daemon.Started()) })
		if ready := wait.IsClosed(m.Daemon.Ready()); ready != (m.Name == "m2") {
			t.Errorf("%s is ready: %v", m.Name, ready)
		}
	}
}
