//go:build linux

package autopilot_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/host/reset"
)

func TestReplacement_wipedHostReturns(t *testing.T) {
	skipUnlessLong(t)
	g := newGroup(t, 3, 3)
	g.form("m1 m2 m3")
	before := g.id("m2", "m1")
	g.wipe("m2")
	g.start("m2")
	g.awaitData("m1 m2 m3")
	if g.id("m2", "m1") == before {
		t.Errorf("m2 has returned with its old ID %s, and has forgotten its votes", before)
	}
}

// replaceDeadSoon sets the shortest --replace-dead-after.
func replaceDeadSoon(cfg *daemon.Config) { cfg.ReplaceDeadAfter = 10 * electionTimeout }

// A member that is still listed is replaced after --replace-dead-after. Its host returns as a standby.
func TestReplacement_replacedWhileDown(t *testing.T) {
	skipUnlessAll(t)
	g := newGroup(t, 4, 3)
	g.configure = replaceDeadSoon
	g.form("m1 m2 m3")
	g.stop("m3")
	g.setDiscovered("m1 m2 m3 m4")
	g.start("m4")
	g.awaitData("m1 m2 m4")
	g.start("m3")
	g.awaitAllMembers("m1 m2 m3 m4")
	g.awaitVoters("m1 m2 m4")
}

func TestReplacement_allKnownPeersAreGone(t *testing.T) {
	skipUnlessAll(t)
	g := newGroup(t, 6, 3)
	g.form("m1 m2 m3")
	for _, step := range []struct{ old, next, voters string }{{"m3", "m4", "m1 m2 m4"}, {"m2", "m5", "m1 m4 m5"}, {"m1", "m6", "m4 m5 m6"}} {
		g.stop(step.old)
		g.setDiscovered(step.voters)
		g.start(step.next)
		g.awaitData(step.voters)
	}
	g.setDiscovered("m3 m4 m5 m6")
	g.start("m3")
	g.run("m4", "member", "resize", "4")
	g.awaitData("m3 m4 m5 m6")
}

// The data of a removed member may be the only copy of a cluster that was formed again by mistake.
func TestReplacement_keepsDataOfAnotherIncarnation(t *testing.T) {
	skipUnlessLong(t)
	g := newGroup(t, 2, 1)
	g.form("m1")
	g.setDiscovered("m1 m2")
	g.start("m2")
	g.awaitAllMembers("m1 m2")
	g.setDiscovered("m1")
	g.runUnless("member not found", "m1", "member", "remove", g.id("m2", "m1"))
	g.awaitLog("m2", "but not this host")
	g.stop("m2")

	// The same founder gives the same cluster ID.
	g.wipe("m1")
	_, err := reset.Run(t.Context(), g.host("m1").Config(), reset.Options{
		ForgetCluster: true, KeepData: true, Confirm: func(reset.Plan) error { return nil },
	})
	must(t, err)
	g.admin = nil
	g.form("m1")
	g.awaitTarget("m1", 1)
	g.setDiscovered("m1 m2")
	g.start("m2")
	if err := g.host("m2").AwaitExit(); err == nil || !strings.Contains(err.Error(), "a removed member of another cluster") {
		t.Fatalf("m2 exits with %v", err)
	}
	out, err := g.command("snapshot", "get", filepath.Join(g.host("m2").Dir, "member", "snap", "db"), key)
	if err != nil || !strings.Contains(out, value) {
		t.Errorf("the data directory of m2 has %q: %v", out, err)
	}
	g.awaitAllMembers("m1")
}

func TestReplacement_badDiscoveryRemovesNobody(t *testing.T) {
	skipUnlessAll(t)
	g := newGroup(t, 4, 3)
	g.configure = replaceDeadSoon
	g.form("m1 m2 m3")
	g.stop("m3")
	g.awaitLog("", "m3 is down, and there is no standby")
	// A slow machine can hide a removal from this check, but cannot cause one.
	stays := func() {
		t.Helper()
		time.Sleep(20 * electionTimeout)
		g.expectNotLogged("automatically removed")
		g.awaitVoters("m1 m2 m3")
	}
	g.setDiscovered("") // the name does not exist
	stays()
	g.setDiscovered("m4") // the answer is for other hosts
	stays()
	server := g.dns.Addr()
	must(t, g.dns.Close())
	stays()

	g.serveDNS(server)
	g.setDiscovered("m1 m2")
	g.awaitAllMembers("m1 m2")
	g.awaitTarget("m1", 3)
}

// A discovery command that succeeds without output lists no hosts.
func TestReplacement_emptyCommandRemovesNobody(t *testing.T) {
	skipUnlessAll(t)
	g := newGroup(t, 3, 3)
	file := g.path("hosts")
	g.configure = func(cfg *daemon.Config) {
		replaceDeadSoon(cfg)
		cfg.DiscoveryDNS = ""
		cfg.DiscoverySRVServer = ""
		cfg.DiscoveryExec = "cat " + file
	}

	write := func(names string) {
		text := ""
		for _, m := range g.hosts(names) {
			text += strings.TrimPrefix(m.PeerURL, "https://") + "\n"
		}
		must(t, os.WriteFile(file+".new", []byte(text), 0o600))
		must(t, os.Rename(file+".new", file))
	}

	write("m1 m2 m3")
	g.form("m1 m2 m3")

	write("")
	g.stop("m3")
	g.awaitLog("", "m3 is down, and there is no standby")
	time.Sleep(30 * electionTimeout)
	g.expectNotLogged("automatically removed")

	write("m1 m2")
	g.awaitAllMembers("m1 m2")
}

// Without --autopilot and --replace-dead-after, only the operator promotes a learner.
func TestReplacement_offByDefault(t *testing.T) {
	skipUnlessAll(t)
	g := newGroupWith(t, 4, 3, false)
	g.form("m1 m2 m3")
	g.setDiscovered("m1 m2 m3 m4")
	g.runUnless("already exists", "m1", "member", "add", "m4", "--learner", "--peer-urls", g.host("m4").PeerURL)
	g.start("m4")
	g.host("m4").AwaitReady()
	g.runUnless("member not found", "m1", "member", "remove", g.id("m3", "m1"))
	for _, name := range []string{"m4", "m1", "m2"} { // the learner, and then the leader
		g.stop(name)
		g.start(name)
		g.host(name).AwaitReady()
		time.Sleep(6 * electionTimeout)
		g.awaitVoters("m1 m2")
	}
	g.expectNotLogged("automatically promoted")
}
