package cluster_test

import (
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// awaitLogged waits until all texts were logged.
func awaitLogged(t *testing.T, log *testkit.Buffer, texts ...string) {
	t.Helper()
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(log.String())
		}
	})
	for _, text := range texts {
		testkit.Until(t, "a line about "+text, func() bool { return strings.Contains(log.String(), text) })
	}
}

// A start that waits logs the reason repeatedly.
func TestStart_logsWhatItWaitsFor(t *testing.T) {
	t.Run("the other initial members", func(t *testing.T) {
		testcluster.Run(t, func(t *testing.T) {
			var log testkit.Buffer
			c := testcluster.New(t, 3, testcluster.Options{Log: &log})
			c.Members[0].Launch()
			awaitLogged(t, &log, "not serving yet: waiting for the other initial members", "1 of 3 members are reachable, 2 are required; missing ", c.Members[1].PeerURL+" (dial: ")
		})
	})

	t.Run("a leader", func(t *testing.T) {
		testcluster.Run(t, func(t *testing.T) {
			var log testkit.Buffer
			c := testcluster.Start(t, 2, testcluster.Options{Log: &log})
			c.Stop()
			c.Members[0].Launch()
			awaitLogged(t, &log, "not serving yet: waiting for a leader", `"missing":"`+c.Members[1].PeerURL+" (dial: ")
		})
	})

	t.Run("a member to join", func(t *testing.T) {
		testcluster.Run(t, func(t *testing.T) {
			var log testkit.Buffer
			c := testcluster.New(t, 2, testcluster.Options{Log: &log})
			c.Members[0].Joins = true
			c.Members[0].Launch()
			awaitLogged(t, &log, "not serving yet: waiting for a member of the running cluster", c.Members[1].PeerURL,
				"start that cluster's members", "only if there never was a cluster")
		})
	})
}

// If all initial members start with --initial-cluster-state existing, there is no cluster to join. Each soon exits
// and says what to do.
func TestStart_allJoinNobody(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 2, testcluster.Options{})
		for _, m := range c.Members {
			m.Joins = true
			m.Launch()
		}
		for _, m := range c.Members {
			err := m.AwaitExit()
			if err == nil || !strings.Contains(err.Error(), "cannot fetch cluster info from peer urls: ") || !strings.Contains(err.Error(), "start all hosts with --initial-cluster-state new") {
				t.Errorf("%s: %v", m.Name, err)
			}
		}
	})
}

// A member that forms a new cluster says so to members that want to join.
func TestStart_someJoinTheFirst(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		var log testkit.Buffer
		c := testcluster.New(t, 3, testcluster.Options{Log: &log})
		c.Members[0].Launch()
		c.Members[1].Joins = true
		c.Members[1].Launch()
		awaitLogged(t, &log, "waiting for a member of the running cluster", "it is waiting for the other initial members of a new cluster", "start all hosts with --initial-cluster-state new")
	})
}
