//go:build linux

package autopilot_test

import (
	"flag"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

var (
	all     = flag.Bool("all", false, "also run the long scenarios")
	timeout = flag.Duration("step-timeout", 3*time.Minute, "time limit for anything that must happen")
)

const (
	domain = "conclave.test"
	// peersDNSName is the name that hosts look up. allHostsDNSName has the addresses of all hosts.
	peersDNSName, allHostsDNSName = "peers." + domain, "every." + domain
)

// electionTimeout scales all of autopilot's delays. With less, a busy machine causes elections.
const electionTimeout = time.Second

func TestMain(m *testing.M) {
	testcluster.SetConfigHome(os.DevNull)
	testkit.RunParallel(m)
}

// skipUnlessAll skips a test unless -all is set.
func skipUnlessAll(t *testing.T) {
	t.Helper()
	if !*all {
		testkit.SkipForSuite(t, "autopilot", "a long scenario that needs -all")
	}
}

// skipUnlessLong skips a test unless TEST_LONG or -all is set.
func skipUnlessLong(t *testing.T) {
	t.Helper()
	if !*all {
		testkit.SkipUnlessLong(t)
	}
}

// skipIfShort skips a test with -short. The remaining ones run the same goroutines.
func skipIfShort(t *testing.T) {
	t.Helper()
	testkit.SkipIfShort(t, "the remaining tests run the same goroutines")
}

var must = testkit.Must

// group is a set of hosts that find each other by one DNS name. They are named m1, m2 and so on.
type group struct {
	*testcluster.Cluster
	t        *testing.T
	dir      string
	peerPort string
	dns      *dnssrv.Server
	log      testkit.Buffer
	// admin is the operator, or nil until form has run.
	admin *user
	// Before each start, configure changes the settings of every host, and then own changes those of the named host.
	configure     func(*daemon.Config)
	configureHost map[string]func(*daemon.Config)
}

type host = *testcluster.Member

// newGroup prepares n hosts with a cluster secret, --autopilot and a --cluster-size. None is listed yet.
func newGroup(t *testing.T, n int, size uint) *group {
	t.Helper()
	return newGroupWith(t, n, size, true)
}

// newGroupWith is newGroup, but without builtInCA the hosts have neither TLS nor --autopilot.
func newGroupWith(t *testing.T, n int, size uint, builtInCA bool) *group {
	t.Helper()
	testcluster.RealTime(t, "needs a DNS server, and commands connect through real sockets")
	t.Parallel()

	ports := testkit.Ports(t, 3)
	g := &group{t: t, dir: t.TempDir(), peerPort: ports[0], configureHost: map[string]func(*daemon.Config){}}
	g.serveDNS("127.0.0.1:" + ports[2])
	t.Cleanup(func() { _ = g.dns.Close() })

	g.Cluster = testcluster.New(t, n, testcluster.Options{Secure: builtInCA, ElectionTimeout: electionTimeout, Log: &g.log, Configure: func(_ int, cfg *daemon.Config) {
		cfg.InitialCluster = ""
		cfg.Dial = nil
		cfg.DiscoveryDNS = peersDNSName + ":" + g.peerPort
		cfg.DiscoverySRVServer = g.dns.Addr()
		cfg.ClusterSize = size
		cfg.Autopilot = builtInCA
		if builtInCA { // the host key and the record of the membership beside it are per host
			cfg.HostKeyFile = g.hostKey(cfg.Name)
		}
		for _, change := range []func(*daemon.Config){g.configure, g.configureHost[cfg.Name]} {
			if change != nil {
				change(cfg)
			}
		}
	}})

	for _, m := range g.Members {
		scheme, _, _ := strings.Cut(m.PeerURL, ":")
		m.PeerURL = fmt.Sprintf("%s://%s:%s", scheme, address(m), ports[0])
		m.ClientURL = fmt.Sprintf("%s://%s:%s", scheme, address(m), ports[1])
		must(t, os.Mkdir(filepath.Dir(g.hostKey(m.Name)), 0o700))
	}
	return g
}

func (g *group) serveDNS(addr string) {
	g.t.Helper()
	var err error
	g.dns, err = dnssrv.NewServer(domain, nil, zerolog.Nop())
	must(g.t, err)
	must(g.t, g.dns.Start(addr))
}

func address(m host) netip.Addr { return netip.AddrFrom4([4]byte{127, 0, 0, byte(m.Index + 1)}) }

func (g *group) path(name string) string    { return filepath.Join(g.dir, name) }
func (g *group) hostKey(name string) string { return g.path(name + "/host.key") }

func (g *group) host(name string) host {
	return g.Members[slices.IndexFunc(g.Members, func(m host) bool { return m.Name == name })]
}

// hosts returns the hosts in a list such as "m1 m2".
func (g *group) hosts(names string) (hosts []host) {
	for name := range strings.FieldsSeq(names) {
		hosts = append(hosts, g.host(name))
	}
	return hosts
}

// setDiscovered sets the hosts that discovery returns.
func (g *group) setDiscovered(names string) {
	g.t.Helper()
	var records []dnssrv.Record
	for name, hosts := range map[string][]host{peersDNSName: g.hosts(names), allHostsDNSName: g.Members} {
		for _, m := range hosts {
			records = append(records, dnssrv.Record{Host: name, Addr: address(m)})
		}
	}
	must(g.t, g.dns.SetRecords(records))
}

// discoverAllHosts makes discovery return all hosts, but only to this one.
func (g *group) discoverAllHosts(cfg *daemon.Config) {
	cfg.DiscoveryDNS = allHostsDNSName + ":" + g.peerPort
}

func (g *group) start(names string) {
	g.t.Helper()
	for _, m := range g.hosts(names) {
		m.Launch()
	}
}

func (g *group) stop(names string) {
	g.t.Helper()
	for _, m := range g.hosts(names) {
		m.Stop()
	}
}

// wipe stops hosts, and deletes their data directories.
func (g *group) wipe(names string) {
	g.t.Helper()
	g.stop(names)
	for _, m := range g.hosts(names) {
		must(g.t, os.RemoveAll(m.Dir))
	}
}

// form lists and starts hosts, waits until they are the voters, and writes a key.
func (g *group) form(names string) {
	g.t.Helper()
	g.setDiscovered(names)
	g.start(names)
	g.adopt(names)
}

// adopt is like form, for hosts that are already running.
func (g *group) adopt(names string) {
	g.t.Helper()
	for _, m := range g.hosts(names) {
		m.AwaitReady()
	}
	if g.admin == nil {
		g.admin = g.newUser("root", g.hosts(names)[0])
	}
	g.awaitVoters(names)
	g.run(g.hosts(names)[0].Name, "put", key, value)
}

// logLines returns the lines that a host has logged with a text. The empty name means any host.
func (g *group) logLines(name, text string) (lines []string) {
	for line := range strings.Lines(g.log.String()) {
		if strings.HasPrefix(line, `{"level":"debug"`) {
			continue
		}
		if strings.Contains(line, text) && strings.Contains(line, `"log-of":"`+name) {
			lines = append(lines, line)
		}
	}
	return lines
}

func (g *group) awaitLog(name, text string) {
	g.t.Helper()
	g.await("a log message of "+name, func() error {
		if len(g.logLines(name, text)) == 0 {
			return fmt.Errorf("no line contains %q", text)
		}
		return nil
	})
}

func (g *group) expectNotLogged(text string) {
	g.t.Helper()
	if lines := g.logLines("", text); len(lines) > 0 {
		g.t.Fatalf("unexpected log message: %s", lines[0])
	}
}

// await polls slowly, so that waiting tests leave the processors to the others.
func (g *group) await(description string, check func() error) {
	g.t.Helper()
	testkit.UntilNoError(g.t, *timeout, description, func() error {
		err := check()
		if err != nil {
			time.Sleep(electionTimeout / 5)
		}
		return err
	})
}
