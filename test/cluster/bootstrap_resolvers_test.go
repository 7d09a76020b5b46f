//go:build interop

package cluster_test

import (
	"fmt"
	"os"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

func TestResolversRoot_systemdResolved(t *testing.T) {
	skipUnlessDNSSuite(t)
	c := newSRVCluster(t)
	for _, h := range c.hosts {
		h.startResolved(t)
	}

	c.formRestartAndWipe()
}

func TestResolversRoot_dnsmasq(t *testing.T) {
	skipUnlessDNSSuite(t)
	c := newSRVCluster(t)
	for _, h := range c.hosts {
		h.startDnsmasq(t)
	}

	c.formRestartAndWipe()
}

func TestResolversRoot_firstServerSilent(t *testing.T) {
	skipUnlessDNSSuite(t)
	c := newSRVCluster(t)
	c.servers[0].ignoreQueries(t)

	c.formRestartAndWipe()
}

// If this control fails too, the cause is not DNS.
func TestResolversRoot_noFault(t *testing.T) {
	skipUnlessDNSSuite(t)
	newSRVCluster(t).formRestartAndWipe()
}

// formRestartAndWipe follows the README. Then, while a client writes, it restarts each member and
// empties one host.
func (c *srvCluster) formRestartAndWipe() {
	c.followReadme()
	ids := c.awaitVoters(c.members...)
	load := c.startWriter()

	for _, h := range c.members {
		c.procs[h].Stop()
		c.startMembers(h)
		c.awaitServing("after the restart of "+h.name, h)
		load.AwaitWrite(c.t, srvTimeout)
	}
	c.expectMembers(ids)

	emptied := c.members[2]
	c.procs[emptied].Kill()
	testkit.Must(c.t, os.RemoveAll(emptied.dataDir()))
	c.startMembers(emptied)
	c.awaitServing("after losing the data", emptied)
	c.awaitHealthy("after a host was emptied")
	c.awaitVoters(c.members...)

	c.run(c.workstation, "put", "greeting", "hello")
	load.AwaitWrite(c.t, srvTimeout)
	c.verifyWrites(load)
}

func TestResolversRoot_outage(t *testing.T) {
	skipUnlessDNSSuite(t)
	newSRVCluster(t).restartWithoutDNS(firstNameServer)
}

func TestResolversRoot_outageBehindResolved(t *testing.T) {
	skipUnlessDNSSuite(t)
	c := newSRVCluster(t)
	for _, h := range c.members {
		h.startResolved(t)
	}

	c.restartWithoutDNS("127.0.0.53")
}

// restartWithoutDNS restarts all members without DNS, before and after their addresses change.
// The status must name the server that the members ask.
func (c *srvCluster) restartWithoutDNS(server string) {
	c.followReadme()
	ids := c.awaitVoters(c.members...)
	load := c.startWriter()
	load.Stop()

	for _, s := range c.servers {
		s.ignoreQueries(c.t)
	}
	c.killMembers()
	c.startMembers(c.members...)
	c.awaitServing("with silent name servers", c.members...)
	c.awaitStatusText("during the outage", server+":53", c.hub,
		"--discovery-srv", "example.com", "--cacert", "ca.pem", "--cert", "root.pem", "--key", "root-key.pem")

	// The members start with remembered addresses that are all wrong, and must recover without a restart.
	c.killMembers()
	for i, h := range c.members {
		c.changeAddress(h, fmt.Sprint("10.0.1.", 100+i))
	}
	c.startMembers(c.members...)
	for _, h := range c.members {
		c.procs[h].AwaitOutput(srvTimeout, "discovery is skipped")
	}
	c.startNameServers()
	c.awaitServing("after DNS has returned with other addresses", c.members...)
	c.awaitHealthy("after DNS has returned")

	c.stopNameServers()
	c.killMembers()
	c.startMembers(c.members...)
	c.awaitServing("at the new addresses, with stopped name servers", c.members...)
	c.expectMembers(ids)
	c.verifyWrites(load)
}

func (c *srvCluster) stopNameServers() {
	for _, s := range c.servers {
		s.proc.Kill()
	}
}

func TestResolversRoot_addressOfAnotherCluster(t *testing.T) {
	skipUnlessDNSSuite(t)
	c := newSRVCluster(t)
	c.followReadme()
	ids := c.awaitVoters(c.members...)
	load := c.startWriter()
	load.Stop()

	c.stopNameServers()
	c.killMembers()
	stayed := c.members[:2]
	moved := c.members[2]
	remembered := moved.addr
	c.changeAddress(moved, "10.0.1.100")
	c.list(c.members...)

	other := c.formSecondCluster(moved.name, remembered)
	stranger := other.members[0]
	before, _ := other.awaitStatus(stranger)

	c.startMembers(stayed...)
	c.awaitServing("beside the other cluster", stayed...)
	other.procs[stranger].AwaitOutput(srvTimeout, "rejected connection on peer endpoint")

	c.startMembers(moved)
	c.startNameServers()
	c.awaitServing("after DNS has returned", c.members...)
	c.awaitHealthy("after DNS has returned")
	c.expectMembers(ids)
	c.verifyWrites(load)

	after, list := other.awaitStatus(stranger)
	if after.Header.String() != before.Header.String() {
		t.Errorf("the other cluster has changed from %v to %v", before.Header, after.Header)
	}
	if len(list.Members) != 1 {
		t.Errorf("the other cluster has the members %v", list.Members)
	}
	other.awaitServing("in the other cluster", stranger)
}

// formSecondCluster forms a cluster of one member with its own name server. It has the same domain and secret,
// as if it came from the same image, which makes it the hardest to tell apart.
func (c *srvCluster) formSecondCluster(name, addr string) *srvCluster {
	const server = "10.0.1.4"
	h := c.addHost(c.t)
	h.name = name
	h.writeEtc(c.t, "resolv.conf", "nameserver "+server)
	c.changeAddress(h, addr)
	c.copySecret(h)

	twin := &srvCluster{fleet: newSRVFleet(c.t, c.lan, 1), members: []*host{h}}
	twin.secret = c.secret
	twin.listed = twin.members
	twin.dns = twin.serveZone(server)

	// Its client certificate needs another directory.
	twin.lan = &lan{hub: &host{namespace: c.hub.namespace, home: c.t.TempDir()}}
	twin.form()
	return twin
}
