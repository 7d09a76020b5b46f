//go:build interop

package takeovers_test

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

var (
	firstSeed   = flag.Uint64("seed", 1, "the seed of the first run")
	stoppedRuns = flag.Uint64("stopped", 2, "the number of runs that stop etcd with SIGTERM")
	killedRuns  = flag.Uint64("killed", 1, "the number of runs that kill etcd or conclave")
	maxRefusals = flag.Int64("max-refusals", 2, "how many of the runs with SIGTERM may need the remedy")
)

// The time that fsync takes decides how far apart etcd's members are when they stop.
func TestMain(m *testing.M) { os.Exit(testkit.RunOnDisk(m)) }

func TestBusyEtcd_stopped(t *testing.T) {
	t.Parallel()
	runSeeds(t, *stoppedRuns, *maxRefusals, newScenario)
}

func TestBusyEtcd_killed(t *testing.T) {
	t.Parallel()
	runSeeds(t, *killedRuns, int64(*killedRuns), newKillScenario)
}

func runSeeds(t *testing.T, runs uint64, allowedRefusals int64, scenarioOf func(seed uint64) scenario) {
	var automatic, refused atomic.Int64
	t.Cleanup(func() {
		t.Logf("of %d runs, %d passed without a manual step, and %d after a refusal", runs, automatic.Load(), refused.Load())
		if refused.Load() > allowedRefusals {
			t.Errorf("want at most %d refusals", allowedRefusals)
		}
	})

	for seed := *firstSeed; seed < *firstSeed+runs; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			wasRefused := run(t, scenarioOf(seed))
			switch {
			case t.Failed():
			case wasRefused:
				refused.Add(1)
			default:
				automatic.Add(1)
			}
		})
	}
}

// run switches one cluster, and reports whether the first attempt was refused.
func run(t *testing.T, s scenario) (refused bool) {
	t.Logf("%+v", s)
	c := newCluster(t, s)
	c.startEtcd()
	ids := c.listIDs()
	load := c.startClients()
	if s.KillEtcd {
		c.stopEtcd(syscall.SIGKILL)
	} else {
		c.stopEtcd(syscall.SIGTERM)
	}
	t.Logf("etcd acknowledged %d plain writes", len(load.plain.Acknowledged()))

	refused = !c.takeOver()
	load.stop()
	if refused {
		c.followRemedy(load)
	}
	c.verify(load)
	c.awaitExpiry(expiringPrefix)
	expectEqual(t, "the IDs", c.listIDs(), ids)
	return refused
}

// takeOver starts conclave. It returns true if all members serve, and false if all have refused.
func (c *cluster) takeOver() bool {
	allFiles := c.listFiles(dataDir, walDir)
	etcdFiles := c.listFiles(filepath.Join(dataDir, "member"), walDir)
	exited := c.startConclave()
	if len(exited) == 0 {
		expectEqual(c.t, "etcd's files", c.listFiles(filepath.Join(dataDir, keptDir), walDir+".etcd"), etcdFiles)
		return true
	}

	c.t.Logf("%s refused: %s", exited[0].name, exited[0].refusal())
	if len(exited) < len(c.members) {
		c.t.Fatalf("%d members have exited, but the others serve", len(exited))
	}
	expectEqual(c.t, "the directories", c.listFiles(dataDir, walDir), allFiles)
	return false
}

func (m *member) refusal() string {
	_, text, _ := strings.Cut(m.proc.Output(), "Error: ")
	return text
}

// remedy is what followRemedy does.
const remedy = "start etcd on it once more, write a key, and stop it with SIGTERM. " +
	"In a cluster, first stop the clients and conclave, and do this on all members together"

func (c *cluster) followRemedy(load *clients) {
	for _, m := range c.members {
		if code := m.proc.AwaitExit(stepTimeout); code != 1 || !strings.Contains(m.refusal(), remedy) {
			c.t.Fatalf("%s exited with code %d and %q, want 1 and %q", m.name, code, m.refusal(), remedy)
		}
	}

	c.startEtcd()
	c.verify(load) // it also writes a key
	c.StopInTurn = false
	c.stopEtcd(syscall.SIGTERM)
	if !c.takeOver() {
		c.t.Fatal("the takeover was refused again after the remedy")
	}
}

// listIDs describes each member's own ID, its cluster's ID and its voters.
func (c *cluster) listIDs() string {
	var list strings.Builder
	for _, m := range c.members {
		c.retry(m, "to list all members as voters", func(ctx context.Context) error {
			resp, err := m.client.MemberList(ctx)
			if err != nil {
				return err
			}

			var voters []uint64
			for _, listed := range resp.Members {
				if listed.IsLearner {
					return fmt.Errorf("%x is a learner", listed.ID)
				}
				voters = append(voters, listed.ID)
			}

			slices.Sort(voters)
			fmt.Fprintf(&list, "%s is %x in cluster %x of %x\n", m.name, resp.Header.MemberId, resp.Header.ClusterId, voters)
			return nil
		})
	}
	return list.String()
}

func expectEqual(t *testing.T, subject, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("%s have changed to:\n%s\nfrom:\n%s", subject, got, want)
	}
}
