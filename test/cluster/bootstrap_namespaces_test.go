//go:build interop

package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

// lan is a bridge that connects hosts, each in its own network namespace. It does not use this process's
// namespace, so parallel tests can all use the addresses of etcd's clustering guide.
type lan struct {
	dir    string // holds the hosts' files
	prefix string // prefix of the namespace names
	hub    *host  // runs the DNS server
	hosts  []*host
}

// host is a host on a lan. Its working directory holds its private /etc and /var/lib.
type host struct {
	namespace, name, addr, home string
	clientPort                  string // port
}

// hubAddr is where the name server listens.
const hubAddr = "10.0.1.1"

// enterHostScript is a script that runs a command with a host's files, in a private mount namespace. $0 is the host's
// working directory.
const enterHostScript = `mount --bind "$0/etc" /etc && mount --bind "$0/lib" /var/lib && exec "$@"`

var lanCount atomic.Int32

// newLAN creates the namespaces and their links, and removes them when the test ends.
func newLAN(t *testing.T, n int) *lan {
	t.Helper()
	ip := requireProgram(t, "ip")
	l := &lan{dir: t.TempDir(), prefix: fmt.Sprintf("conclave%d-%d-", os.Getpid(), lanCount.Add(1))}
	l.hub = l.newHost(t, "hub", hubAddr)
	mustRun(t, "", ip, "-n", l.hub.namespace, "link", "add", "eth0", "type", "bridge")
	l.hub.connect(t)
	for range n {
		l.addHost(t)
	}
	return l
}

// addHost connects a host with the next name and address.
func (l *lan) addHost(t *testing.T) *host {
	t.Helper()
	i := len(l.hosts)
	h := l.newHost(t, fmt.Sprintf("infra%d", i), fmt.Sprintf("10.0.1.%d", 10+i))
	port := fmt.Sprintf("port%d", i)
	mustRun(t, "", "ip", "link", "add", port, "netns", l.hub.namespace, "type", "veth", "peer", "name", "eth0", "netns", h.namespace)
	mustRun(t, "", "ip", "-n", l.hub.namespace, "link", "set", port, "master", "eth0", "up")
	h.connect(t)
	l.hosts = append(l.hosts, h)
	return h
}

// newHost creates a host's namespace and files.
func (l *lan) newHost(t *testing.T, name, addr string) *host {
	t.Helper()
	h := &host{namespace: l.prefix + name, name: name, addr: addr, home: filepath.Join(l.dir, name)}
	mustRun(t, "", "ip", "netns", "add", h.namespace)
	t.Cleanup(func() {
		if _, err := tryRun("", "", "ip", "netns", "del", h.namespace); err != nil {
			t.Error(err)
		}
	})
	for _, dir := range []string{"etc", "lib"} {
		if err := os.MkdirAll(filepath.Join(h.home, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	writeFile(t, filepath.Join(h.home, "etc", "resolv.conf"), "nameserver "+hubAddr+"\n")
	writeFile(t, filepath.Join(h.home, "etc", "hosts"), "127.0.0.1 localhost\n")
	return h
}

// connect gives the host its address.
func (h *host) connect(t *testing.T) {
	t.Helper()
	mustRun(t, "", "ip", "-n", h.namespace, "addr", "add", h.addr+"/24", "dev", "eth0")
	mustRun(t, "", "ip", "-n", h.namespace, "link", "set", "eth0", "up")
	mustRun(t, "", "ip", "-n", h.namespace, "link", "set", "lo", "up")
}

// command wraps a command line so that it runs on the host.
func (h *host) command(argv ...string) []string {
	return append([]string{"ip", "netns", "exec", h.namespace, "sh", "-c", enterHostScript, h.home}, argv...)
}

// Two flags on each host, and nothing else, form the cluster.
func TestNamespacesRoot_twoFlagsFormTheCluster(t *testing.T) {
	t.Parallel()
	needRoot(t)

	const otherPort = "4001" // the second host's client port, set by its DNS record
	w := newLANCluster(t, func(i int) string { return []string{"2379", otherPort, "2379"}[i] })
	first := w.hosts[0]

	var want []string
	for _, h := range w.hosts {
		want = append(want, fmt.Sprintf(", started, %s, https://%s.example.com:2380, %s, false", h.name, h.name, h.clientURL()))
		for _, from := range w.hosts {
			argv := append([]string{w.etcdctl, "--endpoints", h.clientURL()}, w.credentials...)
			if out := mustRun(t, from.home, from.command(append(argv, "put", "last", from.name)...)...); out != "OK\n" {
				t.Errorf("put on %s from %s: %s", h.name, from.name, out)
			}
		}
	}

	for _, h := range w.hosts {
		list, err := w.ctl(h, "member", "list")
		wantContains(t, "member list", list, want...)
		if n := strings.Count(list, "\n"); err != nil || n != len(w.hosts) {
			t.Errorf("%d members, %v:\n%s", n, err, list)
		}
	}

	for _, program := range []string{w.etcdctl, conclave} {
		argv := append([]string{program, "--discovery-srv", "example.com"}, w.credentials...)
		out := mustRun(t, first.home, first.command(append(argv, "get", "last", "--print-value-only")...)...)
		if out != w.hosts[2].name+"\n" {
			t.Errorf("%s --discovery-srv reads %q", program, out)
		}
	}

	w.procs[0].Stop()
	// A member that was part of the cluster has its certificates and its peers in
	// its data directory.
	restarted := launch(t, first.name, first.home, first.command(conclave)...)
	restarted.AwaitOutput(serveTimeout, "discovery is skipped", "serving client traffic securely")
	for _, p := range append(w.procs[1:], restarted) {
		p.Stop()
	}
}
