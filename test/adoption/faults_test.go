package adoption

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/test/testproc"
)

// killEach kills one host at a time. The other two must serve without it.
func (c *cluster) killEach() {
	c.t.Helper()
	for _, h := range c.leaderFirst() {
		kill(h)
		c.traffic.AwaitWrite(c.t, timeout)
		c.start(h)
	}
	c.checkTraffic()
}

func TestKill_afterEachStep(t *testing.T) {
	skipUnlessInSuite(t)
	t.Parallel()
	forEachTransport(t, func(t *testing.T, old transport) {
		c := startCluster(t, old)
		for _, h := range c.hosts {
			c.prepare(h)
			c.killEach()
		}

		c.awaitReady()
		c.adopt()
		c.killEach()

		c.moveClients()
		c.killEach()

		for _, h := range c.hosts {
			c.restart(secured, h)
			c.killEach()
		}
	})
}

func (h *host) hasClosedOldPeers() bool {
	identity, _ := os.ReadFile(filepath.Join(h.dataDir(), "member", "identity.json"))
	return bytes.Contains(identity, []byte("old_peers_closed"))
}

func (h *host) hasCAs() bool {
	_, err := os.Stat(h.mirrorFile())
	return err == nil
}

func TestKill_duringTheCommand(t *testing.T) {
	skipUnlessInSuite(t)
	t.Parallel()

	// Each function gets the hosts with the leader first.
	moments := map[string]func([]*host) bool{
		"leaderClosed":   func(hosts []*host) bool { return hosts[0].hasClosedOldPeers() },
		"followerClosed": func(hosts []*host) bool { return slices.ContainsFunc(hosts[1:], (*host).hasClosedOldPeers) },
		"firstHasCAs":    func(hosts []*host) bool { return slices.ContainsFunc(hosts, (*host).hasCAs) },
	}
	victims := map[string]func([]*host) []*host{
		"leader":   func(hosts []*host) []*host { return hosts[:1] },
		"follower": func(hosts []*host) []*host { return hosts[2:] },
		"all":      func(hosts []*host) []*host { return hosts },
	}

	forEachTransport(t, func(t *testing.T, old transport) {
		for moment, reached := range moments {
			for victim, choose := range victims {
				t.Run(moment+"-"+victim, func(t *testing.T) {
					t.Parallel()
					startCluster(t, old).interruptCommand(reached, choose)
				})
			}
		}
	})
}

func (c *cluster) interruptCommand(reached func([]*host) bool, choose func([]*host) []*host) {
	c.prepare(c.hosts...)
	c.awaitReady()
	hosts := c.leaderFirst()
	command := testproc.Launch(c.t, "adopt", c.dir, c.oldShell(c.adoptCommand())...)

	// The moments are milliseconds apart, and testkit polls too slowly for that.
	for deadline := time.Now().Add(timeout); !reached(hosts); time.Sleep(200 * time.Microsecond) {
		if time.Now().After(deadline) {
			c.t.Fatal("the command did not reach the moment of the kill")
		}
	}

	victims := choose(hosts)
	kill(victims...)
	for _, h := range hosts {
		c.t.Logf("at the kill, %s: closed %t, CAs %t", h.name, h.hasClosedOldPeers(), h.hasCAs())
	}
	if len(victims) == 1 {
		c.traffic.AwaitWrite(c.t, timeout)
	}

	c.start(victims...)
	c.checkTraffic()

	command.AwaitExit(testproc.RunTimeout)
	c.adopt()
	c.moveClients()
}

// expectAdoptionRefused checks that the command fails with a text, changes nothing, and leaves a serving cluster.
func (c *cluster) expectAdoptionRefused(want, command string) {
	c.t.Helper()
	c.expectFailure(want, c.oldShell(command))
	for _, h := range c.hosts {
		if h.hasClosedOldPeers() || h.hasCAs() {
			c.t.Fatalf("%s has begun the adoption", h.name)
		}
	}
	c.traffic.AwaitWrite(c.t, timeout)
}

func TestMistakes_changeNothing(t *testing.T) {
	skipUnlessInSuite(t)
	t.Parallel()
	forEachTransport(t, func(t *testing.T, old transport) {
		c := startCluster(t, old)
		last := c.hosts[2]
		c.prepare(c.hosts[:2]...)
		c.expectAdoptionRefused(last.name, c.adoptCommand())

		t.Log("a member has a secret without --adopt-ca")
		c.installSecret(last)
		last.process.Stop()
		last.stage = secured
		c.launch(last)
		last.process.AwaitExit(timeout)
		last.process.AwaitOutput(timeout, "--adopt-ca")

		t.Log("a member has the wrong secret")
		c.asNewClient("conclave cluster-secret new --out wrong.secret")
		c.write(last.secretFile(), c.read(c.path("wrong.secret")))
		last.stage = prepared
		c.start(last)
		c.expectAdoptionRefused(last.name, c.adoptCommand())
		c.killEach()

		t.Log("the operator has the wrong secret, or does not confirm")
		c.prepare(last)
		c.awaitReady()
		c.expectAdoptionRefused("secret", c.adoptCommand()+" --cluster-secret-file wrong.secret")
		c.expectAdoptionRefused("--yes", c.commands(stepAdopt)[0])

		t.Log("a member is down")
		kill(last)
		c.expectAdoptionRefused(last.name, c.adoptCommand())
		c.start(last)
		c.adopt()
	})
}

func TestGoingBack_onlyBeforeTheCommand(t *testing.T) {
	skipUnlessInSuite(t)
	t.Parallel()
	forEachTransport(t, func(t *testing.T, old transport) {
		c := startCluster(t, old)
		c.prepare(c.hosts...)
		c.awaitReady()
		for _, h := range c.hosts {
			c.restart(original, h)
			c.checkTraffic()
		}
		c.awaitStatus("no adoption", func(s *pb.AdoptionStatus) bool {
			return !slices.ContainsFunc(s.Members, func(m *pb.MemberAdoption) bool { return m.Phase != pb.MemberAdoption_NONE })
		})

		c.prepare(c.hosts...)
		c.adopt()
		h := c.hosts[0]
		h.process.Stop()
		h.stage = original
		c.launch(h)
		if h.process.AwaitExit(timeout) == 0 {
			t.Error("a member with only its old flags exited with 0")
		}
		h.process.AwaitOutput(timeout, "--adopt-ca")
		h.stage = prepared
		c.start(h)
		c.checkTraffic()
	})
}
