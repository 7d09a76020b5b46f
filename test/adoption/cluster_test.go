package adoption

import (
	"context"
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

var all = flag.Bool("all", false, "also run the long tests, which need etcd, BIND and root")

// timeout bounds each wait for an expected event.
const timeout = time.Minute

func skipUnlessInSuite(t *testing.T) {
	t.Helper()
	if !*all {
		testkit.SkipForSuite(t, "adoption", "takes long, or needs other programs")
	}
}

// transport is how a cluster communicates before the adoption.
type transport string

const (
	plaintext       transport = "plaintext"
	autoTLS         transport = "auto-tls"
	ownCertificates transport = "own-certificates"
)

func forEachTransport(t *testing.T, test func(*testing.T, transport)) {
	for _, old := range []transport{plaintext, autoTLS, ownCertificates} {
		t.Run(string(old), func(t *testing.T) {
			t.Parallel()
			test(t, old)
		})
	}
}

// stage selects a host's flags.
type stage int

const (
	original  stage = iota
	prepared        // the old flags, and those of step 1
	secured         // the secret, without the old flags
	autopilot       // the same with --autopilot
)

type host struct {
	name, dir            string
	ip, advertised       string // where it listens, and the host in its advertised URLs
	peerPort, clientPort string
	relayPort            string // the advertised peer port, which differs only behind a relay
	stage                stage
	process              *testproc.Program
}

func (h *host) dataDir() string    { return filepath.Join(h.dir, "data") }
func (h *host) secretFile() string { return filepath.Join(h.dir, "cluster.secret") }
func (h *host) mirrorFile() string { return filepath.Join(h.dataDir(), "pki", "mirror.pb") }

func url(scheme, host, port string) string     { return scheme + "://" + net.JoinHostPort(host, port) }
func (h *host) peerURL(scheme string) string   { return url(scheme, h.advertised, h.relayPort) }
func (h *host) clientURL(scheme string) string { return url(scheme, h.advertised, h.clientPort) }

// cluster has the hosts, and the directory in which the operator works.
type cluster struct {
	t               *testing.T
	dir             string
	oldTransport    transport
	program         string   // what the hosts run at their next start
	domain          string   // of the SRV records; empty for a static list
	extraFlags      []string // further flags of all hosts
	hosts           []*host
	clientsMigrated bool // the clients use the built-in CA
	traffic         *traffic
}

// newCluster returns hosts that have not started.
func newCluster(t *testing.T, old transport, size int) *cluster {
	c := &cluster{t: t, dir: t.TempDir(), oldTransport: old, program: testproc.Binary(t), extraFlags: []string{"--bcrypt-cost=4"}}
	for i := range size {
		c.hosts = append(c.hosts, c.newHost(i+1))
	}
	if old == ownCertificates {
		c.issueOldCertificates(net.IPv4(127, 0, 0, 1))
	}
	c.asNewClient(c.commands(stepPrepare)[0])
	return c
}

// startCluster returns three members with their old flags, under traffic.
func startCluster(t *testing.T, old transport) *cluster {
	c := newCluster(t, old, 3)
	c.start(c.hosts...)
	c.startTraffic()
	return c
}

func (c *cluster) newHost(number int) *host {
	name := fmt.Sprint("m", number)
	ports := testkit.Ports(c.t, 2)
	h := &host{
		name: name, dir: c.path(name), ip: "127.0.0.1", advertised: "127.0.0.1",
		peerPort: ports[0], relayPort: ports[0], clientPort: ports[1],
	}
	testkit.Must(c.t, os.Mkdir(h.dir, 0o700))
	return h
}

func (c *cluster) path(name string) string { return filepath.Join(c.dir, name) }

func (c *cluster) read(path string) []byte {
	c.t.Helper()
	content, err := os.ReadFile(path)
	testkit.Must(c.t, err)
	return content
}

func (c *cluster) write(path string, content []byte) {
	c.t.Helper()
	testkit.Must(c.t, os.MkdirAll(filepath.Dir(path), 0o700))
	testkit.Must(c.t, os.WriteFile(path, content, 0o600))
}

func (c *cluster) scheme(s stage) string {
	if c.oldTransport == plaintext && s < secured {
		return "http"
	}
	return "https"
}

func (c *cluster) flags(h *host) []string {
	scheme := c.scheme(h.stage)
	urls := testproc.URLs{
		PeerURL: h.peerURL(scheme), ListenPeerURL: url(scheme, h.ip, h.peerPort),
		ClientURL: h.clientURL(scheme), ListenClientURL: url(scheme, h.ip, h.clientPort),
	}
	flags := slices.Concat(urls.Flags(h.name, h.dataDir()), c.discoveryFlags(h), c.extraFlags)
	switch h.stage {
	case original:
		return append(flags, c.oldFlags()...)
	case prepared:
		return slices.Concat(flags, c.oldFlags(), c.adoptionFlags(h))
	case autopilot:
		flags = append(flags, "--autopilot", "--cluster-size=3", "--initial-cluster-state=existing")
	}
	return append(flags, "--cluster-secret-file", h.secretFile())
}

func (c *cluster) discoveryFlags(h *host) []string {
	switch {
	case c.domain != "":
		return []string{"--discovery-srv", c.domain}
	case h.stage == autopilot:
		return []string{"--discovery-exec", "cat ../hosts"}
	}
	entry := func(other *host) (string, string) { return other.name, other.peerURL(c.scheme(h.stage)) }
	return []string{"--initial-cluster", testproc.InitialCluster(c.hosts, entry)}
}

func (c *cluster) oldFlags() []string {
	switch c.oldTransport {
	case autoTLS:
		return []string{"--auto-tls", "--peer-auto-tls"}
	case ownCertificates:
		return []string{
			"--cert-file=../old/server.crt", "--key-file=../old/server.key",
			"--trusted-ca-file=../old/ca.crt", "--client-cert-auth",
			"--peer-cert-file=../old/peer.crt", "--peer-key-file=../old/peer.key",
			"--peer-trusted-ca-file=../old/ca.crt", "--peer-client-cert-auth",
		}
	}
	return nil
}

func (c *cluster) launch(h *host) {
	h.process = testproc.Launch(c.t, h.name, h.dir, append([]string{c.program}, c.flags(h)...)...)
}

// start starts the hosts together, and waits until they serve.
func (c *cluster) start(hosts ...*host) {
	c.t.Helper()
	for _, h := range hosts {
		c.launch(h)
	}
	for _, h := range hosts {
		c.awaitServing(h)
	}
}

func (c *cluster) awaitServing(h *host) {
	c.t.Helper()
	h.process.Await(timeout, "to serve", func() error { return c.call(c.credentials("root"), h, get) })
}

// restart brings one host at a time to a stage.
func (c *cluster) restart(to stage, hosts ...*host) {
	c.t.Helper()
	for _, h := range hosts {
		h.process.Stop()
		h.stage = to
		c.start(h)
	}
}

func kill(hosts ...*host) {
	var processes []*testproc.Process
	for _, h := range hosts {
		processes = append(processes, h.process.Process)
	}
	testproc.KillAll(processes...)
}

// leaderFirst returns the hosts, beginning with the leader.
func (c *cluster) leaderFirst() []*host {
	c.t.Helper()
	leads := func(ctx context.Context, client *clientv3.Client) error {
		status, err := client.Status(ctx, client.Endpoints()[0])
		if err == nil && status.Leader != status.Header.MemberId {
			return fmt.Errorf("the leader is %x", status.Leader)
		}
		return err
	}
	i := 0
	testkit.UntilNoError(c.t, timeout, "a leader", func() error {
		i = (i + 1) % len(c.hosts)
		return c.call(c.credentials("root"), c.hosts[i], leads)
	})
	return slices.Concat(c.hosts[i:], c.hosts[:i])
}
