package adoption

import (
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

func TestPage_securesTheCluster(t *testing.T) {
	testkit.SkipUnlessLong(t)
	testkit.SkipSlowUnderRace(t, "starts 27 members")
	t.Parallel()
	forEachTransport(t, func(t *testing.T, old transport) {
		c := startCluster(t, old)
		c.adoptAndMove()
		c.removeOldFlags()
	})
}

func TestEtcd_toAutopilot(t *testing.T) {
	skipUnlessInSuite(t)
	forEachTransport(t, func(t *testing.T, old transport) {
		c := newCluster(t, old, 3)
		c.startEtcd()
		if old == ownCertificates {
			c.enableAuthentication()
		}
		c.takeOver()
		c.adoptAndMove()
		c.removeOldFlags()
		c.replaceHost(c.newHost(4), c.listHosts)
		c.checkWriteGaps()
	})
}

func TestEtcd_preparedAtTheTakeover(t *testing.T) {
	skipUnlessInSuite(t)
	t.Parallel()
	forEachTransport(t, func(t *testing.T, old transport) {
		c := newCluster(t, old, 3)
		c.startEtcd()
		for _, h := range c.hosts {
			c.installSecret(h)
			h.stage = prepared
		}
		c.takeOver()
		c.adopt()
	})
}

// After the command, a new host may have the old flags too, as kubeadm's hosts do.
func TestMembers_addedBeforeAndAfterTheCommand(t *testing.T) {
	skipUnlessInSuite(t)
	t.Parallel()
	forEachTransport(t, func(t *testing.T, old transport) {
		c := newCluster(t, old, 1)
		c.start(c.hosts...)
		c.startTraffic()
		c.prepare(c.hosts...)

		c.extraFlags = append(c.extraFlags, "--initial-cluster-state=existing")
		add := func(h *host, scheme string) {
			c.asOldClient("conclave member add " + h.name + " --peer-urls " + h.peerURL(scheme))
			c.hosts = append(c.hosts, h)
			c.start(h)
		}

		before := c.newHost(2)
		after := c.newHost(3)
		add(before, c.scheme(original))
		c.prepare(before)
		// While one of two members restarts, there is no leader. If that takes long, the other one cancels the watch.
		c.reconnectTraffic()
		c.adopt()

		c.installSecret(after)
		after.stage = prepared
		add(after, "https")
		c.awaitMembers()
		c.moveClients()
	})
}

func (c *cluster) startEtcd() {
	c.program = testproc.Tool(c.t, "etcd")
	c.start(c.hosts...)
}

func (c *cluster) enableAuthentication() {
	c.asOldClient(`conclave user add root:password; conclave role add root; conclave user grant-role root root
		conclave user add app --no-password; conclave user grant-role app root; conclave auth enable`)
}

// takeOver replaces etcd with conclave, and starts the traffic.
func (c *cluster) takeOver() {
	c.asOldClient("conclave put origin written-by-etcd")
	hosts := c.leaderFirst()
	for _, h := range append(hosts[1:], hosts[0]) {
		h.process.Stop()
	}
	c.program = testproc.Binary(c.t)
	c.start(c.hosts...)
	c.startTraffic()
	c.retry("written-by-etcd", c.oldShell("conclave get origin"))
}

// listHosts updates what --discovery-exec prints.
func (c *cluster) listHosts() {
	var urls []string
	for _, h := range c.hosts {
		urls = append(urls, h.peerURL("https"))
	}
	c.write(c.path("hosts"), []byte(strings.Join(urls, "\n")))
}

// replaceHost enables autopilot, kills the leader, and starts an empty host. publish updates discovery.
func (c *cluster) replaceHost(next *host, publish func()) {
	publish()
	c.restart(autopilot, c.hosts...)

	hosts := c.leaderFirst()
	kill(hosts[0])
	c.hosts = append(hosts[1:], next)
	publish()

	next.stage = autopilot
	c.installSecret(next)
	c.start(next)
	c.awaitMembers()
	c.checkTraffic()
}
