//go:build linux

package autopilot_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/daemon"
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

// A learner that fills a voter's place has started only once it votes, however long that takes.
func TestLearner_startsWithItsVote(t *testing.T) {
	skipUnlessLong(t)
	g := newGroup(t, 3, 3)
	g.form("m1 m2 m3")

	g.wipe("m3")
	g.start("m3")
	m3 := g.host("m3")
	m3.AwaitReady()
	g.stop("m2") // without a quorum, nobody promotes m3
	g.awaitLog("m3", "still waiting for a vote")
	if reason := m3.Daemon.WaitingForVote(); wait.IsClosed(m3.Daemon.Started()) || !strings.Contains(reason, "2 of 3 voters") {
		t.Fatalf("m3 does not wait for its vote: %q", reason)
	}

	stopped := m3.Daemon
	g.stop("m3")
	if wait.IsClosed(stopped.Started()) {
		t.Error("m3 reported that it has started when it was stopped")
	}

	g.start("m2 m3")
	testkit.UntilNoError(t, *timeout, "the start of m3", func() error {
		if !wait.IsClosed(m3.Daemon.Started()) {
			return errors.New(m3.Daemon.WaitingFor() + m3.Daemon.WaitingForVote())
		}
		return nil
	})
	g.stop("m1")
	g.run("m3", "put", key, value)
}

// A learner is only a standby while all voters run.
func TestLearner_waitsWhileAVoterIsDown(t *testing.T) {
	skipUnlessLong(t)
	g := newGroup(t, 4, 3)
	g.configure = func(cfg *daemon.Config) { cfg.ReplaceDeadAfter = time.Hour }
	g.form("m1 m2 m3")
	g.setDiscovered("m1 m2 m3 m4")

	g.stop("m3")
	g.start("m4")
	m4 := g.host("m4")
	m4.AwaitReady()
	g.awaitLog("m4", "only 2 of 3 voters are running")
	if wait.IsClosed(m4.Daemon.Started()) {
		t.Fatal("m4 reported that it has started, although the cluster cannot lose another voter")
	}

	g.start("m3")
	g.awaitLog("m4", "the start is complete")
	testkit.Until(t, "the start of m4", func() bool { return wait.IsClosed(m4.Daemon.Started()) })
}
