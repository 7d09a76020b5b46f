//go:build linux

package autopilot_test

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/testkit"
)

// awaitOutput waits until a command on m1 prints a text, and succeeds or fails as wanted.
func (g *group) awaitOutput(command string, succeeds bool, text string) (out string) {
	g.t.Helper()
	g.await(command+" prints "+text, func() (err error) {
		out, err = g.try(g.admin, "m1", strings.Fields(command)...)
		if (err == nil) != succeeds || !strings.Contains(out, text) {
			return fmt.Errorf("success is %t, and the output:\n%s", err == nil, out)
		}
		return nil
	})
	return out
}

func (g *group) restart(name string) {
	g.t.Helper()
	g.stop(name)
	g.start(name)
	g.host(name).AwaitReady()
}

func TestNotices_notesLeaveTheClusterHealthy(t *testing.T) {
	g := newGroup(t, 1, 1)
	must(t, os.Symlink("unmounted/disk", g.path("m1/membership")))
	g.form("m1")
	g.awaitOutput("status", true, "m1: the host record cannot be written")
	g.awaitTarget("m1", 1)

	g.configure = func(cfg *daemon.Config) { cfg.ClusterSize = 3 }
	g.restart("m1")
	g.awaitOutput("status", true, "--cluster-size 3 has no effect")
	g.awaitOutput("doctor --command-timeout 20s", true, "--cluster-size 3 has no effect")

	must(t, os.Remove(g.path("m1/membership")))
	g.run("m1", "member", "resize", "1", "--yes")
	g.await("a status without notes", func() error {
		if out := g.awaitOutput("status", true, "Healthy"); strings.Contains(out, "Note:") {
			return fmt.Errorf("it is:\n%s", out)
		}
		return nil
	})
}

func TestNotices_sideFeaturesOnlyStopAFirstStart(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer taken.Close()

	g := newGroup(t, 2, 1)
	g.form("m1")
	g.setDiscovered("m2") // so that it would form a cluster of its own
	must(t, os.Symlink("unmounted/disk", g.path("backups")))

	for text, change := range map[string]func(*daemon.Config){
		"--listen-metrics-urls": func(c *daemon.Config) { c.ListenMetricsURLs = daemon.MustParseURLs("http://" + taken.Addr().String()) },
		"--listen-dns":          func(c *daemon.Config) { c.ListenDNS, c.DNSDomain = taken.Addr().String(), domain },
		g.path("backups"):       func(c *daemon.Config) { c.BackupTo = g.path("backups/m") },
	} {
		g.configure = change
		g.restart("m1")
		g.run("m1", "put", key, value)
		g.awaitOutput("status", false, text)

		g.start("m2")
		if err := g.host("m2").AwaitExit(); err == nil || !strings.Contains(err.Error(), text) {
			t.Fatalf("a first start ended with %v, want an error about %s", err, text)
		}
	}
}

func TestNotices_backupsWaitForTheirKey(t *testing.T) {
	testkit.SkipUnlessLong(t)
	g := newGroup(t, 1, 1)
	g.form("m1")
	g.configure = func(c *daemon.Config) {
		c.BackupTo = g.path("backups")
		c.BackupEncryptTo = []string{g.path("key.pub")}
	}
	g.restart("m1")
	g.awaitOutput("status", false, "--backup-encrypt-to")
	if _, err := g.try(g.admin, "m1", "snapshot", "take"); err == nil {
		t.Fatal("a backup was taken without its key")
	}

	out, err := g.command("snapshot", "keygen", "--out", g.path("key"))
	must(t, err)
	_, public, _ := strings.Cut(out, "age1")
	must(t, os.WriteFile(g.path("key.pub"), []byte("age1"+strings.Fields(public)[0]), 0o600))
	g.awaitOutput("status", true, "restorable to")
	if plain, _ := filepath.Glob(g.path("backups/*.db")); len(plain) > 0 {
		t.Fatalf("unencrypted backups: %q", plain)
	}
}

func TestNotices_renamedHost(t *testing.T) {
	g := newGroup(t, 1, 1)
	m := g.host("m1")
	port := func(url string) uint16 { return netip.MustParseAddrPort(strings.TrimPrefix(url, "https://")).Port() }
	peerURL := func(name string) string { return "https://" + name + "." + domain + ":" + g.peerPort }
	publish := func(name string) {
		must(t, g.dns.SetRecords([]dnssrv.Record{
			{Host: "old." + domain, Addr: address(m)},
			{Host: name + "." + domain, Addr: address(m), Service: "_etcd-server-ssl._tcp", Port: port(m.PeerURL)},
			{Host: name + "." + domain, Service: "_etcd-client-ssl._tcp", Port: port(m.ClientURL)},
		}))
	}

	flagHost := "old"
	g.configure = func(c *daemon.Config) {
		c.DiscoveryDNS = ""
		c.DiscoverySRV = domain
		c.AdvertisePeerURLs = daemon.MustParseURLs(peerURL(flagHost))
		c.AdvertiseClientURLs = nil
	}
	advertises := func(name string) {
		t.Helper()
		g.awaitOutput("member list", true, fmt.Sprintf("https://%s.%s:%d", name, domain, port(m.ClientURL)))
	}

	publish("old")
	g.start("m1")
	m.AwaitReady()
	g.admin = g.newUser("root", m)

	publish("new")
	g.restart("m1")
	g.awaitOutput("status", false, "sends clients to new."+domain) // DNS alone changes no certificate

	g.run("m1", "member", "update", "m1", "--peer-urls", peerURL("new"))
	g.awaitLog("m1", "has a new host name")
	g.restart("m1")
	advertises("new")
	g.awaitOutput("status", true, "Healthy")

	flagHost = "third"
	g.restart("m1")
	advertises("new") // clients are still sent there
	publish("third")
	g.restart("m1")
	advertises("third")
}

// A busy machine causes other warnings, so this test names those that every first start would have.
func TestFormation_routineStepsAreNoWarnings(t *testing.T) {
	skipIfShort(t)
	g := newGroup(t, 3, 3)
	g.form("m1 m2 m3")
	for _, line := range g.logLines("", `"level":"warn"`) {
		for _, routine := range []string{`"last-leader-id":""`, `"waiting to form or join a cluster"`, "failed to get previous log"} {
			if strings.Contains(line, routine) {
				t.Errorf("unexpected warning: %s", line)
			}
		}
	}
}
