package adoption

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// adoptAndRevoke changes the key "period", does steps 1 to 4, and revokes the user "former".
func (c *cluster) adoptAndRevoke() {
	c.asOldClient("conclave put period after")
	c.adoptAndMove()
	c.asNewClient("conclave cert issue former --out former")
	c.asNewClient("conclave cert revoke --user former")
}

// loseData leaves the only host stopped, without its data and its old flags.
func (c *cluster) loseData() {
	c.traffic.stop()
	c.hosts[0].process.Stop()
	c.hosts[0].stage = secured
	c.asNewClient("rm -r m1/data")
}

// checkRestored verifies that the keys are from before the adoption, and the CAs and revocations from after it.
func (c *cluster) checkRestored() {
	c.start(c.hosts...)
	c.retry("before", c.newShell("conclave get period"))
	c.await("to accept a valid certificate", c.newCredentials("app"), get)
	c.expectRejected("a revoked certificate", c.newCredentials("former"))
	if strings.Contains(c.asNewClient("conclave cert revoke --user app"), "access remains") {
		c.t.Error("the restored cluster warns about an http port that it does not have")
	}
}

func TestRestore_earlierSnapshot(t *testing.T) {
	skipUnlessInSuite(t)
	t.Parallel()
	c := newCluster(t, plaintext, 1)
	c.start(c.hosts...)
	c.startTraffic()
	c.asOldClient("conclave upgrade finish; conclave put period before; conclave snapshot save before.db")
	c.adoptAndRevoke()
	c.asNewClient("conclave snapshot save adopted.db")

	c.loseData()
	c.asNewClient(fmt.Sprintf("%s --name m1 --data-dir m1/data --initial-cluster m1=%s --initial-advertise-peer-urls %[2]s",
		c.commands(stepRestore)[0], c.hosts[0].peerURL("https")))
	c.checkRestored()
}

func TestRestore_earlierTime(t *testing.T) {
	skipUnlessInSuite(t)
	t.Parallel()
	c := newCluster(t, plaintext, 1)
	c.extraFlags = []string{"--backup-to", c.path("backups"), "--backup-continuous"}
	c.start(c.hosts...)
	c.startTraffic()

	c.asOldClient("conclave upgrade finish; conclave snapshot take; conclave put period before")
	target := time.Now().Add(time.Second)
	testkit.Until(t, "the target time to pass", func() bool { return time.Since(target) > 2*time.Second })
	c.adoptAndRevoke()
	c.asNewClient("conclave snapshot take")

	c.loseData()
	c.extraFlags = append(c.extraFlags, "--restore-from", c.path("backups"), "--restore-to", target.UTC().Format(time.RFC3339))
	c.checkRestored()
}

// restoreWithOldFlags replaces the only host's data with a snapshot, and starts it without the built-in CA.
func (c *cluster) restoreWithOldFlags(arguments string) {
	h := c.hosts[0]
	h.process.Stop()
	h.stage = original
	c.clientsMigrated = false

	c.asNewClient("rm -r m1/*")
	c.asNewClient(fmt.Sprintf("conclave snapshot restore %s --name m1 --data-dir m1/data --initial-cluster m1=%s --initial-advertise-peer-urls %[2]s",
		arguments, h.peerURL(c.scheme(original))))
	c.asNewClient("rm -rf m1/data/pki") // as after etcd's tools, any CAs are only in the database
	c.start(h)
}

func TestRestore_unusedCAsDoNotStrandMember(t *testing.T) {
	skipUnlessInSuite(t)
	t.Parallel()
	forEachTransport(t, func(t *testing.T, old transport) {
		c := newCluster(t, old, 1)
		h := c.hosts[0]
		c.start(h)
		c.startTraffic()
		c.asOldClient("conclave upgrade finish")
		c.adoptAndMove()
		c.asNewClient("conclave snapshot save adopted.db")
		c.traffic.stop()
		c.restoreWithOldFlags("adopted.db --keep-cas")

		h.process.Stop()
		c.installSecret(h)
		h.stage = prepared
		c.launch(h)
		h.process.AwaitExit(timeout)
		if log := h.process.Output(); !strings.Contains(log, "unused CAs") {
			t.Fatalf("want a refusal that names the unused CAs, got:\n%s", log)
		}

		// Follow the advice.
		h.stage = original
		c.start(h)
		c.asOldClient("conclave snapshot save new.db")
		c.restoreWithOldFlags("new.db")
		c.prepare(h)
		c.awaitReady()
	})
}

// A restored cluster starts at a low feature level, like one that an old version converted without an adoption.
func TestRestore_adoptedClusterKeepsOldClients(t *testing.T) {
	t.Parallel()
	c := newCluster(t, ownCertificates, 1)
	h := c.hosts[0]
	c.start(h)
	c.startTraffic()
	c.prepare(h)
	c.adopt()
	c.asOldClient("conclave snapshot save adopted.db")
	c.traffic.stop()

	h.process.Stop()
	c.asNewClient("rm -r m1/data")
	c.asNewClient(fmt.Sprintf("conclave snapshot restore adopted.db --keep-cas --name m1 --data-dir m1/data "+
		"--initial-cluster m1=%s --initial-advertise-peer-urls %[1]s", h.peerURL("https")))
	c.start(h)
	c.await("to accept an old certificate", c.oldCredentials("app"), get)
}
