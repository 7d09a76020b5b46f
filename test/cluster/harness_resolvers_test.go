//go:build interop

package cluster_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

var resolverDir = flag.String("resolvers", "", "the directory with systemd-resolved and dnsmasq; see test/interop/debian-resolvers.sh")

const (
	// srvTimeout limits each step of an srvCluster.
	srvTimeout = time.Minute

	firstNameServer  = "10.0.1.2"
	secondNameServer = "10.0.1.3"
	readmeSecret     = "/etc/conclave/cluster.secret"
)

// srvCluster is the README's cluster. Its hosts have their own name servers. Only the test's clients
// and the hub use that of the fleet, so they can observe the members during an outage.
type srvCluster struct {
	*fleet
	members     []*host
	workstation *host
	servers     []*nameServer
}

// newSRVCluster publishes three hosts on two name servers. It starts no member.
func newSRVCluster(t *testing.T) *srvCluster {
	t.Helper()
	l := newLAN(t, 4)
	c := &srvCluster{fleet: newSRVFleet(t, l, 3), members: l.hosts[:3:3], workstation: l.hosts[3]}
	for _, h := range l.hosts {
		h.writeEtc(t, "resolv.conf", "nameserver "+firstNameServer, "nameserver "+secondNameServer)
	}

	c.dns = startBind9(t, &zone{}, hubAddr, "53", c.hub.command()...)
	c.startNameServers()
	return c
}

func newSRVFleet(t *testing.T, l *lan, size int) *fleet {
	flags := []string{"--discovery-srv", "example.com", "--cluster-size", fmt.Sprint(size), "--autopilot", "--data-dir", "/var/lib/conclave"}
	records := func(z *zone, h *host) {
		z.addA(h.name, h.addr)
		z.addSRV("_etcd-server-ssl._tcp", h.name, "2380")
		z.addSRV("_etcd-client-ssl._tcp", h.name, "2379")
	}
	return &fleet{lan: l, t: t, flags: flags, records: records, serial: 1, procs: map[*host]*process{}}
}

func skipUnlessDNSSuite(t *testing.T) {
	t.Helper()
	if *resolverDir == "" {
		testkit.SkipForSuite(t, "dns", "needs root, systemd-resolved and dnsmasq")
	}
	needRoot(t)
	t.Parallel()
}

// startNameServers serves the current addresses of the members.
func (c *srvCluster) startNameServers() {
	c.t.Helper()
	for _, s := range c.servers {
		s.proc.Kill()
	}

	c.list(c.members...)
	c.servers = []*nameServer{c.serveZone(firstNameServer), c.serveZone(secondNameServer)}
}

// serveZone starts a name server at a further address of the hub.
func (c *srvCluster) serveZone(addr string) *nameServer {
	c.t.Helper()
	z := &zone{}
	for _, h := range c.members {
		c.records(z, h)
	}

	mustRun(c.t, "", "ip", "-n", c.hub.namespace, "addr", "replace", addr+"/24", "dev", "eth0")
	return startBind9(c.t, z, addr, "53", c.hub.command()...)
}

// ignoreQueries makes the server ignore queries. Its port stays open, so that the kernel refuses none.
func (s *nameServer) ignoreQueries(t *testing.T) {
	t.Helper()
	testkit.Must(t, s.proc.Pause())
}

// writeEtc writes a file below the host's /etc that all users can read.
func (h *host) writeEtc(t *testing.T, name string, lines ...string) {
	t.Helper()
	path := filepath.Join(h.home, "etc", name)
	testkit.Must(t, os.MkdirAll(filepath.Dir(path), 0o755))
	writeFile(t, path, strings.Join(lines, "\n")+"\n")
	testkit.Must(t, os.Chmod(path, 0o644))
}

// isolatedCommand is like in, but the command also has the host's own name, /run and saved contexts.
func (h *host) isolatedCommand(argv ...string) []string {
	const script = `hostname "$1"; shift; mkdir -p "$0/run/systemd"; mount --bind "$0/run" /run; XDG_CONFIG_HOME="$0/config" exec "$@"`
	return h.command(slices.Concat([]string{"unshare", "--uts", "sh", "-ec", script, h.home, h.name}, argv)...)
}

// runConclave runs a command of conclave on the host.
func (h *host) runConclave(args ...string) (string, error) {
	return testproc.Try(h.home, "", h.isolatedCommand(append([]string{conclave}, args...)...)...)
}

// changeAddress replaces the host's address.
func (c *srvCluster) changeAddress(h *host, addr string) {
	c.t.Helper()
	mustRun(c.t, "", "ip", "-n", h.namespace, "addr", "del", h.addr+"/24", "dev", "eth0")
	h.addr = addr
	h.connect(c.t)

	// The address may have belonged to another host.
	for _, neighbor := range append([]*host{c.hub}, c.hosts...) {
		mustRun(c.t, "", "ip", "-n", neighbor.namespace, "neigh", "flush", "all")
	}
}

// startResolved puts the host behind the stub of systemd-resolved.
func (h *host) startResolved(t *testing.T) {
	t.Helper()
	h.writeEtc(t, "passwd", "root:x:0:0::/:/bin/sh", "systemd-resolve:x:991:991::/:/bin/false")
	h.writeEtc(t, "machine-id", "0123456789abcdef0123456789abcdef")
	h.writeEtc(t, "systemd/resolved.conf", "[Resolve]", "DNS="+firstNameServer+" "+secondNameServer,
		"Domains=example.com", "FallbackDNS=", "LLMNR=no", "MulticastDNS=no")
	mustRun(t, h.home, "ln", "-sf", "/run/systemd/resolve/stub-resolv.conf", "etc/resolv.conf")

	h.startResolver(t, "systemd-resolved")
}

// startDnsmasq puts the host behind dnsmasq. No file names the upstream servers.
func (h *host) startDnsmasq(t *testing.T) {
	t.Helper()
	h.writeEtc(t, "passwd", "nobody:x:65534:65534::/:/bin/false")
	h.writeEtc(t, "resolv.conf", "nameserver 127.0.0.1")

	h.startResolver(t, "dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--bind-interfaces",
		"--listen-address=127.0.0.1", "--server="+firstNameServer, "--server="+secondNameServer)
}

// startResolver starts a local resolver with the hosts file that cloud-init writes. It waits until
// the resolver forwards queries, and answers for the host's own name from that file.
func (h *host) startResolver(t *testing.T, program string, args ...string) {
	t.Helper()
	fullName := h.name + ".example.com"
	h.writeEtc(t, "hostname", h.name)
	h.writeEtc(t, "hosts", "127.0.1.1 "+fullName+" "+h.name, "127.0.0.1 localhost", "::1 localhost ip6-localhost ip6-loopback")
	h.writeEtc(t, "nsswitch.conf", "hosts: files dns")

	argv := []string{"env", "SYSTEMD_LOG_TARGET=console", "LD_LIBRARY_PATH=" + *resolverDir, filepath.Join(*resolverDir, program)}
	launch(t, h.name+"-"+program, h.home, h.isolatedCommand(append(argv, args...)...)...)

	dig := requireProgram(t, "dig")
	testproc.Retry(t, h.home, "2380", h.isolatedCommand(dig, "+short", "_etcd-server-ssl._tcp.example.com", "SRV")...)
	testproc.Retry(t, h.home, "127.0.1.1", h.isolatedCommand(dig, "+short", fullName)...)
}

// followReadme runs the commands of the README's section "A cluster on three hosts".
func (c *srvCluster) followReadme() {
	c.t.Helper()
	first := c.members[0]
	c.createSecret()
	for _, h := range c.members[1:] {
		c.copySecret(h)
	}
	c.form()

	c.run(first, "join-token", "create", "--user", "root")
	mustRun(c.t, first.home, "mv", "root.token", c.workstation.home)
	c.run(c.workstation, "cert", "request", "--join-token-file", "root.token", "--save-context", "prod")
	c.awaitHealthy("after forming")
}

func (c *srvCluster) createSecret() {
	c.t.Helper()
	c.run(c.members[0], "cluster-secret", "new", "--out", readmeSecret)
	c.secret = filepath.Join(c.members[0].home, readmeSecret)
}

func (c *srvCluster) copySecret(h *host) {
	c.t.Helper()
	mustRun(c.t, "", "install", "-D", "-m", "600", c.secret, filepath.Join(h.home, readmeSecret))
}

func (c *srvCluster) form() {
	c.t.Helper()
	c.startMembers(c.members...)
	for _, h := range c.members {
		c.procs[h].AwaitOutput(srvTimeout, "serving client traffic securely")
	}
	c.awaitFormed()
}

func (c *srvCluster) run(h *host, args ...string) {
	c.t.Helper()
	_, err := h.runConclave(args...)
	testkit.Must(c.t, err)
}

func (c *srvCluster) startMembers(hosts ...*host) {
	c.t.Helper()
	for _, h := range hosts {
		c.procs[h] = launch(c.t, h.name, h.home, h.isolatedCommand(append([]string{conclave}, c.flags...)...)...)
	}
}

// killMembers gives the members no chance to save anything.
func (c *srvCluster) killMembers() {
	for _, h := range c.members {
		c.procs[h].Kill()
	}
}

// awaitHealthy waits until the workstation gets the status that the README promises.
func (c *srvCluster) awaitHealthy(when string) {
	c.t.Helper()
	c.awaitStatusText(when, "Healthy: 3 of 3 members", c.workstation)
}

func (c *srvCluster) awaitStatusText(when, want string, from *host, flags ...string) {
	c.t.Helper()
	testkit.UntilNoError(c.t, srvTimeout, "the status "+when, func() error {
		out, _ := from.runConclave(append([]string{"status"}, flags...)...) // only the output is checked
		if !strings.Contains(out, want) {
			return fmt.Errorf("no %q in\n%s", want, out)
		}
		return nil
	})
}

// awaitServing waits until each host completes a write, and logs how long that took.
func (c *srvCluster) awaitServing(when string, hosts ...*host) {
	c.t.Helper()
	began := time.Now()
	for _, h := range hosts {
		c.procs[h].Await(srvTimeout, "to serve "+when, func() error {
			ctx, cancel := context.WithTimeout(c.t.Context(), 2*time.Second)
			defer cancel()
			_, err := c.observer(h).Put(ctx, "probe", when)
			return err
		})
	}
	c.t.Logf("%5.1fs  serving %s", time.Since(began).Seconds(), when)
}

// expectMembers checks that no member was replaced, and that all URLs still have the published names.
func (c *srvCluster) expectMembers(want []uint64) {
	c.t.Helper()
	if got := c.awaitVoters(c.members...); !slices.Equal(got, want) {
		c.t.Errorf("the members are %x, want %x", got, want)
	}
}

// startWriter starts etcd's client with all members as its endpoints.
func (c *srvCluster) startWriter() *testproc.Load {
	c.t.Helper()
	var endpoints []string
	for _, h := range c.members {
		endpoints = append(endpoints, "https://"+c.hostname(h)+":2379")
	}
	client := c.client(c.hostname(c.members[0]))
	client.SetEndpoints(endpoints...)

	load := testproc.StartLoad(100*time.Millisecond, retryingWriter(client))
	c.t.Cleanup(load.Stop)
	load.AwaitWrites(c.t, srvTimeout, 10)
	return load
}

// verifyWrites stops the writer. No write may have used up its retries, and each member must have all.
func (c *srvCluster) verifyWrites(load *testproc.Load) {
	c.t.Helper()
	load.Stop()
	testkit.Must(c.t, errors.Join(load.Failures()...))

	for _, h := range c.members {
		load.Acknowledged().Verify(c.t, h.name, c.observer(h))
	}
}
