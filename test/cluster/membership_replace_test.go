package cluster_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// replaceDeadSoon sets the shortest --replace-dead-after that is allowed: ten election timeouts.
func replaceDeadSoon(_ int, cfg *daemon.Config) {
	cfg.ReplaceDeadAfter = 10 * cfg.ElectionTimeout
}

// With --replace-dead-after a learner takes the place of a member that died, which then
// learns that it was removed.
func TestReplaceDead_flag(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{Configure: replaceDeadSoon})
		cl := client(t, c.Members[0].ClientURL)
		dead := c.Members[2]
		standby := c.Extend()

		retryChange(t, "add a learner", func(ctx context.Context) error {
			_, err := cl.MemberAddAsLearner(ctx, []string{standby.PeerURL})
			return err
		})
		launchAll(standby)

		dead.Stop()
		testkit.Until(t, "the learner to have a vote", func() bool {
			list, err := cl.MemberList(testContext(t))
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range list.Members {
				if e.ID == standby.Daemon.ID() && !e.IsLearner {
					return len(list.Members) == 3
				}
			}
			return false
		})

		dead.Launch()
		if err := dead.AwaitExit(); err == nil || !strings.Contains(err.Error(), "permanently removed") {
			t.Errorf("the replaced member was not refused as removed: %v", err)
		}
	})
}

// A voter that only the leader cannot reach is not replaced, because other members are still connected to it.
func TestReplaceDead_cutOffFromLeader(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		stillConnected := newLogWaiter("is still connected to it")
		c := testcluster.Start(t, 3, testcluster.Options{Log: stillConnected, Configure: replaceDeadSoon})
		cl := client(t, c.Members[0].ClientURL)

		standby := c.Extend()
		retryChange(t, "add a learner", func(ctx context.Context) error {
			_, err := cl.MemberAddAsLearner(ctx, []string{standby.PeerURL})
			return err
		})
		launchAll(standby)

		leader := c.AwaitLeader()
		partitioned := (leader + 1) % 3
		c.Cut(leader, partitioned)
		select {
		case <-stillConnected.found:
		case <-time.After(time.Minute):
			t.Fatal("no member logged why the voter is not replaced")
		}

		list, err := client(t, c.Members[leader].ClientURL).MemberList(testContext(t))
		if err != nil || len(list.Members) != 4 {
			t.Errorf("the members are %v, %v", list, err)
		}
	})
}
