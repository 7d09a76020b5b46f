package cluster_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// With --initial-cluster-state auto one command line forms a cluster and joins one. Two new members are a majority
// of the three listed ones, and must not form a cluster of their own while the first member already has one. A
// host whose member was removed rejoins despite its leftover data.
func TestAuto_formsAndJoins(t *testing.T) {
	for name, o := range map[string]testcluster.Options{"plaintext": {}, "cluster secret": {Secure: true}} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				o.Configure = func(_ int, cfg *daemon.Config) { cfg.InitialClusterState = daemon.ClusterStateAuto }
				c := testcluster.Start(t, 1, o)
				cl := dialer(t, c)(c.Members[0].ClientURL)
				putThrough(t, cl, "k", "v")

				added := []*testcluster.Member{c.Extend(), c.Extend()}
				for _, m := range added {
					m.Launch()
				}

				join := func(m *testcluster.Member) {
					t.Helper()
					retryChange(t, "add "+m.Name, func(ctx context.Context) error { return errorOf(cl.MemberAdd(ctx, []string{m.PeerURL})) })
					m.AwaitReady()
					if r, err := dialer(t, c)(m.ClientURL).Get(testContext(t), "k"); err != nil || len(r.Kvs) != 1 {
						t.Errorf("%s reads %v, %v", m.Name, r, err)
					}
				}
				join(added[0])
				join(added[1])

				removed := added[1]
				retryChange(t, "remove "+removed.Name, func(ctx context.Context) error { return errorOf(cl.MemberRemove(ctx, removed.Daemon.ID())) })
				if err := removed.AwaitExit(); err != nil {
					t.Fatalf("the removed member exited with %v", err)
				}
				removed.Launch()
				join(removed)
			})
		})
	}

	t.Run("at once", func(t *testing.T) {
		testcluster.Run(t, func(t *testing.T) {
			testcluster.Start(t, 3, testcluster.Options{Configure: func(_ int, cfg *daemon.Config) { cfg.InitialClusterState = daemon.ClusterStateAuto }})
		})
	})
}

// The data of a former member is kept if another cluster expects the host.
func TestAuto_otherCluster(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		initialCluster := ""
		auto := testcluster.Options{Configure: func(_ int, cfg *daemon.Config) {
			cfg.InitialClusterState = daemon.ClusterStateAuto
			if initialCluster != "" {
				cfg.InitialCluster = initialCluster
			}
		}}

		c := testcluster.Start(t, 2, auto)
		otherCluster := testcluster.Start(t, 1, testcluster.Options{})

		removed := c.Members[1]
		retryChange(t, "remove "+removed.Name, func(ctx context.Context) error {
			_, err := dialer(t, c)(c.Members[0].ClientURL).MemberRemove(ctx, removed.Daemon.ID())
			return err
		})
		if err := removed.AwaitExit(); err != nil {
			t.Fatal(err)
		}

		retryChange(t, "add "+removed.Name, func(ctx context.Context) error {
			_, err := dialer(t, otherCluster)(otherCluster.Members[0].ClientURL).MemberAdd(ctx, []string{removed.PeerURL})
			return err
		})

		initialCluster = "x=" + otherCluster.Members[0].PeerURL + "," + removed.Name + "=" + removed.PeerURL
		removed.Launch()
		if err := removed.AwaitExit(); err == nil || !strings.Contains(err.Error(), "contains a removed member of another cluster") {
			t.Errorf("started: %v", err)
		}
		if _, err := os.Stat(filepath.Join(removed.Dir, "member", "snap", "db")); err != nil {
			t.Error(err)
		}
	})
}
