//go:build interop

package cluster_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// lanCluster is a cluster in network namespaces, with its client credentials.
type lanCluster struct {
	*lan
	t           *testing.T
	procs       []*process
	credentials []string
	etcdctl     string
}

// newLANCluster forms a cluster of three hosts with two flags each.
func newLANCluster(t *testing.T, clientPort func(i int) string) *lanCluster {
	t.Helper()
	w := &lanCluster{lan: newLAN(t, 3), t: t, etcdctl: toolPath(t, "etcdctl")}
	z := &zone{}
	for i, h := range w.hosts {
		z.addSRV("_etcd-server-ssl._tcp", h.name, "2380")
		z.addA(h.name, h.addr)
		if h.clientPort = clientPort(i); h.clientPort != "2379" {
			z.addSRV("_etcd-client-ssl._tcp", h.name, h.clientPort)
		}
	}
	startBind9(t, z, hubAddr, "53", w.hub.command()...)

	secret := newSecret(t, t.TempDir())
	for _, h := range w.hosts {
		w.procs = append(w.procs, launch(t, h.name, h.home, h.command(conclave, "--discovery-srv", "example.com", "--cluster-secret-file", secret)...))
	}
	for _, p := range w.procs {
		p.AwaitOutput(serveTimeout, "serving client traffic securely")
	}

	home := w.hosts[0].home
	mustRun(t, home, conclave, "cert", "issue", "--profile", "client", "--cn", "root", "--cluster-secret-file", secret,
		"--data-dir", filepath.Join(home, "default.conclave"))
	w.credentials = []string{"--cacert", filepath.Join(home, "ca.pem"), "--cert", filepath.Join(home, "root.pem"), "--key", filepath.Join(home, "root-key.pem")}
	return w
}

func (h *host) clientURL() string { return "https://" + h.name + ".example.com:" + h.clientPort }

// ctl runs etcdctl on a host against its own member.
func (w *lanCluster) ctl(h *host, args ...string) (string, error) {
	argv := append([]string{w.etcdctl, "--endpoints", h.clientURL(), "--command-timeout", "2s", "--dial-timeout", "2s"}, w.credentials...)
	return tryRun(h.home, "", h.command(append(argv, args...)...)...)
}

// leader returns the host whose member says that it leads.
func (w *lanCluster) leader() *host {
	w.t.Helper()
	var leader *host
	testkit.UntilNoError(w.t, serveTimeout, "a leader", func() error {
		for _, h := range w.hosts {
			if out, err := w.ctl(h, "endpoint", "status"); err == nil && strings.Contains(out, ", true, false, ") {
				leader = h
				return nil
			}
		}
		return errors.New("no member is the leader")
	})
	return leader
}

// unusedMAC is an unused MAC address.
const unusedMAC = "02:00:00:00:00:ee"

// drop silently drops all packets from one host to another.
func (w *lanCluster) drop(from, to *host) {
	w.t.Helper()
	mustRun(w.t, "", "ip", "-n", from.namespace, "neigh", "replace", to.addr, "lladdr", unusedMAC, "dev", "eth0", "nud", "permanent")
}

// heal undoes all calls of drop.
func (w *lanCluster) heal() {
	w.t.Helper()
	for _, h := range w.hosts {
		mustRun(w.t, "", "ip", "-n", h.namespace, "neigh", "flush", "dev", "eth0", "nud", "permanent")
	}
}

// stableLeaderPeriod is how long a leader that keeps its majority must not be disturbed:
// several election timeouts.
const stableLeaderPeriod = 5 * time.Second

// Links drop packets in one direction or both. Members that reach a majority continue, and when the links work
// again, all members do.
func TestNamespacesRoot_silentLinks(t *testing.T) {
	t.Parallel()
	needRoot(t)

	w := newLANCluster(t, func(int) string { return "2379" })
	for _, c := range []struct {
		name string
		cut  func(leader, b, c *host)
		// spared is whether the leader can still lead.
		spared bool
	}{
		{"leaderCutOff", func(leader, b, c *host) {
			for _, other := range []*host{b, c} {
				w.drop(leader, other)
				w.drop(other, leader)
			}
		}, false},
		{"leaderMute", func(leader, b, c *host) { w.drop(leader, b); w.drop(leader, c) }, false},
		{"leaderDeaf", func(leader, b, c *host) { w.drop(b, leader); w.drop(c, leader) }, false},
		{"leaderAndOneFollower", func(leader, b, _ *host) { w.drop(leader, b); w.drop(b, leader) }, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			w.t = t
			leader := w.leader()
			others := slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool { return h == leader })
			before := "before " + c.name
			if _, err := w.ctl(leader, "put", "x", before); err != nil {
				t.Fatal(err)
			}

			c.cut(leader, others[0], others[1])
			cut := time.Now()
			writer := others[1]
			value := "after " + c.name
			testkit.UntilNoError(t, outageLimit, "a write while the link is cut", func() error {
				_, err := w.ctl(writer, "put", "x", value)
				return err
			})
			t.Logf("a write succeeded %v after the cut", time.Since(cut).Round(10*time.Millisecond))

			for ; c.spared && time.Since(cut) < stableLeaderPeriod; time.Sleep(200 * time.Millisecond) {
				for _, h := range []*host{leader, writer} {
					if _, err := w.ctl(h, "put", "x", value); err != nil {
						t.Errorf("request failed although a majority reaches the leader: %v", err)
					}
				}
			}

			if out, err := w.ctl(leader, "get", "x", "--print-value-only"); err == nil && out != value+"\n" {
				t.Errorf("the old leader reads %q, but %q was acknowledged", out, value)
			} else if c.spared && err != nil {
				t.Errorf("a leader with a majority: %v", err)
			}

			w.heal()
			healed := time.Now()
			for _, h := range w.hosts {
				testkit.UntilNoError(t, serveTimeout, h.name+" to serve again", func() error {
					out, err := w.ctl(h, "get", "x", "--print-value-only")
					if err == nil && out != value+"\n" {
						t.Errorf("%s reads %q, but %q was acknowledged", h.name, out, value)
					}
					return err
				})
			}
			t.Logf("all members serve %v after the link is back", time.Since(healed).Round(10*time.Millisecond))
		})
	}

	for _, p := range w.procs {
		p.Stop()
	}

	var hashes []string
	for _, h := range w.hosts {
		hashes = append(hashes, mustRun(t, h.home, conclave, "snapshot", "hashkv", "default.conclave/member/snap/db", "-w", "json"))
	}
	if hashes[1] != hashes[0] || hashes[2] != hashes[0] {
		t.Errorf("histories differ: %q", fmt.Sprint(hashes))
	}
}
