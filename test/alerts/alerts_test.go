package alerts

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/released"
	"github.com/conclave-kv/conclave/test/testproc"
)

var (
	build    = flag.Bool("build", false, "run TestPrograms")
	isolated = flag.Bool("isolated", false, "the test has mount and network namespaces of its own")
)

const (
	patience = 7 * time.Minute
	// quietTime is longer than the general alert needs to fire, with an evaluation.
	quietTime = 10*time.Minute/speedUp + 30*time.Second
)

func TestMain(m *testing.M) { os.Exit(testkit.RunParallel(m)) }

// TestPrograms builds the latest release in advance, because that may need the network.
func TestPrograms(t *testing.T) {
	if !*build {
		testkit.SkipForSuite(t, "alerts", "only prepares TestAlerts")
	}
	testproc.Run(t, "", released.Latest.Binary(t), "version")
}

func TestAlerts(t *testing.T) {
	if !*isolated {
		testkit.SkipForSuite(t, "alerts", "needs root, Prometheus and several minutes")
	}

	p := startPrometheus(t)
	for _, s := range scenarios {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, p, s)
			if s.fires == "" {
				c.checkQuiet(s)
			} else {
				c.checkFires(s)
			}
		})
	}
}

// A cluster is scraped, and has a client that writes.
type cluster struct {
	*testproc.Cluster
	t          *testing.T
	prometheus prometheus
	namespace  string
	metrics    map[*testproc.Member]string // the address of each

	flags []string // of all members
	// wrapper is the command that runs a member, if any.
	wrapper map[*testproc.Member][]string
	// staysHealthy is set if the fault raises an alert, but does not lower the health.
	staysHealthy bool
}

func newCluster(t *testing.T, p prometheus, s scenario) *cluster {
	c := &cluster{
		Cluster: testproc.NewCluster(t, s.members), t: t, prometheus: p, namespace: s.name,
		metrics: map[*testproc.Member]string{}, wrapper: map[*testproc.Member][]string{},
	}
	c.Program = testproc.Binary(t)
	for _, m := range c.Members {
		c.metrics[m] = testkit.Addr(t)
	}
	return c
}

// form starts the members, and waits until Prometheus has scraped them all.
func (c *cluster) form() {
	for _, m := range c.Members {
		c.launch(m)
	}
	c.AwaitReady()
	c.t.Cleanup(c.StartLoad(time.Second).Stop)

	c.scrape(c.Members...)
	c.await("all members to be scraped", func() bool {
		return len(c.prometheus.query(c.t, fmt.Sprintf(`etcd_server_has_leader{namespace=%q} == 1`, c.namespace))) == len(c.Members)
	})
}

func (c *cluster) awaitReports() {
	c.await("each member to report the others", func() bool {
		reports := c.prometheus.query(c.t, fmt.Sprintf(`conclave_cluster_member_unreachable{namespace=%q}`, c.namespace))
		return len(reports) == len(c.Members)*len(c.Members)
	})
}

func (c *cluster) launch(m *testproc.Member) {
	argv := slices.Concat(c.wrapper[m], []string{c.Program}, m.Flags(), c.flags, []string{"--listen-metrics-urls", "http://" + c.metrics[m]})
	m.Proc = testproc.Launch(c.t, m.Name, m.Home, argv...)
}

// launchStopped does what a supervisor would.
func (c *cluster) launchStopped() {
	for _, m := range c.Members {
		if !m.Proc.Running() {
			c.launch(m)
		}
	}
}

// scrape makes some members the only targets.
func (c *cluster) scrape(members ...*testproc.Member) {
	var addresses []string
	for _, m := range members {
		addresses = append(addresses, c.metrics[m])
	}
	c.prometheus.setTargets(c.t, c.namespace, addresses...)
}

func (c *cluster) status() string {
	out, _ := c.Members[0].Ctl(c.Program, "status") // it fails unless the cluster is healthy
	return out
}

func (c *cluster) healthy() bool { return strings.HasPrefix(c.status(), "Healthy") }

func (c *cluster) firing() []string { return c.prometheus.alerts(c.t, c.namespace, "%s") }

// await polls slowly, because many clusters share the machine.
func (c *cluster) await(what string, condition func() bool) {
	c.t.Helper()
	for deadline := time.Now().Add(patience); !condition(); time.Sleep(2 * time.Second) {
		if time.Now().After(deadline) {
			c.t.Fatalf("timed out waiting for %s; the alerts are %q, and the status is\n%s", what, c.firing(), c.status())
		}
	}
}

func (c *cluster) checkFires(s scenario) {
	repair := s.run(c)
	began := time.Now()
	wanted := regexp.MustCompile("^(" + s.fires + ")$")
	c.await("the status to show the fault", func() bool { return c.healthy() == c.staysHealthy })
	c.await(s.fires+" to fire", func() bool { return slices.ContainsFunc(c.firing(), wanted.MatchString) })
	headline, _, _ := strings.Cut(c.status(), "\n")
	c.t.Logf("%q fired after %.0f s: %s", c.firing(), time.Since(began).Seconds(), headline)

	repair()
	c.await("the cluster to be healthy", func() bool {
		c.launchStopped()
		return c.healthy()
	})
	c.await("the alerts to clear", func() bool { return len(c.firing()) == 0 })
}

func (c *cluster) checkQuiet(s scenario) {
	s.run(c)
	time.Sleep(quietTime) // nothing must happen in it

	if fired := c.everFired(); len(fired) > 0 {
		c.t.Errorf("%q fired", fired)
	}
}

// checkNever waits for longer than ConclaveQuorumAtRisk needs to fire after ConclaveMemberDown.
func (c *cluster) checkNever(alert string) {
	time.Sleep(time.Minute) // nothing must happen in it

	if slices.Contains(c.everFired(), alert) {
		c.t.Errorf("%s fired", alert)
	}
}

func (c *cluster) everFired() []string {
	return c.prometheus.alerts(c.t, c.namespace, "max_over_time(%s[1h])")
}
