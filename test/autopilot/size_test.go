//go:build linux

package autopilot_test

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/daemon"
)

// awaitAudit waits until a line of the audit log contains all parts.
func (g *group) awaitAudit(file string, parts ...string) {
	g.t.Helper()
	g.await("an audit record", func() error {
		text, _ := os.ReadFile(file)
		for line := range strings.Lines(string(text)) {
			if !slices.ContainsFunc(parts, func(p string) bool { return !strings.Contains(line, p) }) {
				return nil
			}
		}
		return fmt.Errorf("no record has %q:\n%s", parts, text)
	})
}

func (g *group) awaitMetrics(name string, lines ...string) {
	g.t.Helper()
	g.await("the metrics of "+name, func() error {
		resp, err := g.admin.client.Get(g.host(name).ClientURL + "/metrics")
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		for _, line := range lines {
			if !strings.Contains(string(text), "\n"+line+"\n") {
				return fmt.Errorf("%s is missing (%s)", line, resp.Status)
			}
		}
		return err
	})
}

func TestResize_needsRootAndIsAudited(t *testing.T) {
	skipUnlessLong(t)
	skipIfShort(t)
	g := newGroup(t, 2, 1)
	audit := g.path("audit.log")
	g.configureHost["m1"] = func(cfg *daemon.Config) { cfg.AuditLog = audit }
	g.form("m1")
	g.setDiscovered("m1 m2")
	g.start("m2")
	g.awaitTarget("m1", 1)
	g.runUnless("already exists", "m1", "user", "add", "root", "--no-password")
	g.runUnless("already exists", "m1", "user", "add", "alice", "--no-password")
	g.run("m1", "user", "grant-role", "root", "root")
	g.run("m1", "auth", "enable")
	alice := g.newUser("alice", g.host("m1"))
	g.await("a denial", func() error {
		_, err := g.try(alice, "m1", "member", "resize", "2")
		if err == nil {
			t.Fatal("alice may resize the cluster")
		} else if strings.Contains(err.Error(), "permission denied") {
			return nil
		}
		return err
	})
	g.awaitTarget("m1", 1)
	g.run("m1", "member", "resize", "2", "--wait", "1m")
	g.awaitData("m1 m2")

	g.awaitAudit(audit, `/Resize"`, `"user":"alice"`, `"decision":"denied"`)
	g.awaitAudit(audit, `/Resize"`, `"user":"root"`, `"decision":"allowed"`, `"size":2`)
	for _, action := range []string{"add", "promote"} { // m1 leads while it is the only voter
		g.awaitAudit(audit, `/Autopilot"`, `"action":"`+action+`"`, `"name":"m2"`, g.id("m2", "m1"))
		g.awaitMetrics("m1", `conclave_autopilot_actions_total{action="`+action+`"} 1`, "conclave_autopilot_target_size 2")
	}
}

// The target size outlasts a restart with the old --cluster-size. Removed voters become standbys.
func TestResize_upAndDown(t *testing.T) {
	skipUnlessAll(t)
	g := newGroup(t, 5, 3)
	g.form("m1 m2 m3")
	g.run("m1", "member", "resize", "5")
	g.setDiscovered("m1 m2 m3 m4 m5")
	g.stop("m1 m2 m3")
	g.start("m1 m2 m3 m4 m5")
	g.awaitData("m1 m2 m3 m4 m5")
	g.run("m1", "member", "resize", "3", "--wait", "1m")
	g.awaitData("m1 m2 m3")
	g.run("m1", "member", "resize", "5")
	g.awaitData("m1 m2 m3 m4 m5")
}

// The voter to remove is the one that is leaving discovery, even if it leads.
func TestResize_removesTheUnlistedVoter(t *testing.T) {
	skipUnlessAll(t)
	g := newGroup(t, 4, 4)
	g.configureHost["m1"] = func(cfg *daemon.Config) { cfg.LeaderPriority = 1 }
	g.form("m1 m2 m3 m4")
	g.awaitLeader("m1")
	time.Sleep(10 * electionTimeout) // all voters become stable, and the leader's last answer from discovery expires
	g.setDiscovered("m2 m3 m4")
	g.run("m2", "member", "resize", "3")
	g.awaitLog("", "automatically removed")
	g.expectNotLogged("automatically removed m4")
	g.awaitData("m2 m3 m4")
}

func TestApply_keepsTheTargetInStep(t *testing.T) {
	skipUnlessAll(t)
	g := newGroup(t, 5, 3)
	apply := func(names string) {
		t.Helper()
		var list []string
		for _, m := range g.hosts(names) {
			list = append(list, m.Name+"="+m.PeerURL)
		}
		g.run("m1", "member", "apply", strings.Join(list, ","), "--wait", "1m")
		g.awaitTarget("m1", len(list))
		g.awaitData(names)
	}

	g.form("m1 m2 m3")
	g.awaitTarget("m1", 3)

	g.setDiscovered("m1 m2 m3 m4 m5")
	g.start("m4 m5")
	apply("m1 m2 m3 m4 m5")

	// Autopilot would remove the highest names. The removed hosts keep running, and stay listed.
	apply("m1 m4 m5")
}
