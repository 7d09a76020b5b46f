package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/recovery"
	"github.com/conclave-kv/conclave/host/reset"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/memnet"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// incarnationOf waits until the cluster of a member has an incarnation ID, and returns it.
func incarnationOf(t *testing.T, c *testcluster.Cluster, m *testcluster.Member) (id string) {
	t.Helper()
	upgrade := conclavepb.NewUpgradeClient(memberClient(t, c, m).ActiveConnection())
	testkit.Until(t, "an incarnation ID", func() bool {
		status, _ := upgrade.Status(testContext(t), &conclavepb.UpgradeStatusRequest{})
		id = status.GetIncarnation()
		return len(id) == 32
	})
	return id
}

// wantNoCluster fails if a member becomes ready, or exits with an error that lacks want.
func wantNoCluster(t *testing.T, m *testcluster.Member, want string) {
	t.Helper()
	ready := m.Daemon.Ready()
	ended := make(chan struct{})
	defer close(ended)
	go func() {
		select {
		case <-ready:
			t.Errorf("%s has formed a second cluster", m.Name)
		case <-ended:
		}
	}()
	if err := m.AwaitExit(); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("%s exited with %v, want %q", m.Name, err, want)
	}
}

// The ID survives restarts, and is new after forming again, a restore and a recovery. A restored
// cluster with compressed values begins above the first feature level, and needs an ID too.
func TestIncarnation_newForEachCluster(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 2, testcluster.Options{Configure: func(_ int, cfg *daemon.Config) { cfg.CompressValues = true }})
		m := c.Members[0]
		firstID := incarnationOf(t, c, m)
		if peerID := incarnationOf(t, c, c.Members[1]); peerID != firstID {
			t.Errorf("the members have the IDs %s and %s", firstID, peerID)
		}

		if _, err := memberClient(t, c, m).Put(testContext(t), "k", strings.Repeat("value ", 1000)); err != nil {
			t.Fatal(err)
		}
		c.Stop()
		launchAll(c.Members...)
		if restartedID := incarnationOf(t, c, m); restartedID != firstID {
			t.Errorf("a restart changed the ID from %s to %s", firstID, restartedID)
		}

		snapshot := saveSnapshot(t, memberClient(t, c, m))
		seen := map[string]string{firstID: "first start"}
		expectNewID := func(event string) {
			id := incarnationOf(t, c, m)
			if seen[id] != "" {
				t.Errorf("the ID after the %s is that of the %s", event, seen[id])
			}
			seen[id] = event
		}

		for _, event := range []string{"second formation", "restore", "second restore"} {
			for _, e := range c.Members {
				if destroy(t, e); event != "second formation" {
					restore(t, e, snapshot, 0)
				}
			}
			launchAll(c.Members...)
			expectNewID(event)
		}

		c.Stop()
		mustRecover(t, m, recovery.Options{})
		launchAll(m)
		expectNewID("recovery")
	})
}

// Two empty hosts do not form a cluster while a third one is running and rejects them.
func TestFounding_rejectedByPlannedMember(t *testing.T) {
	for name, test := range map[string]struct {
		secure bool
		change func(*daemon.Config)
		remedy string
	}{
		"another token":  {false, func(cfg *daemon.Config) { cfg.InitialClusterToken = "other" }, "conclave member readmit"},
		"another secret": {true, func(cfg *daemon.Config) {}, "must be the same file on every member"},
	} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				change := func(*daemon.Config) {}
				c := testcluster.Start(t, 3, testcluster.Options{Secure: test.secure, Configure: func(_ int, cfg *daemon.Config) { change(cfg) }})
				if change = test.change; test.secure {
					c.SecretFile = otherSecret(t)
				}

				for _, m := range c.Members[1:] {
					destroy(t, m)
					m.Dir = filepath.Join(t.TempDir(), "data") // a new host, without a host record
				}

				a, b := c.Members[1], c.Members[2]
				a.Launch()
				b.Launch()
				// The second one may be left waiting for the first.
				if _, err := testcluster.AwaitFirstExit(a, b); err == nil || !strings.Contains(err.Error(), test.remedy) {
					t.Errorf("got %v", err)
				} else if test.secure && strings.Contains(err.Error(), "conclave member readmit") {
					t.Errorf("advice that cannot help before the secret is corrected: %v", err)
				}
				_, _ = a.Shutdown(), b.Shutdown()
			})
		})
	}
}

// A planned member that accepts connections and hangs does not count as absent.
func TestFounding_plannedMemberHangs(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.Options{})
		hung := testcluster.Listen(t, strings.TrimPrefix(c.Members[2].PeerURL, "http://"))
		c.Members[0].Launch()
		c.Members[1].Launch()

		// Of three connections from two members, one is a retry: an attempt has timed out.
		for range 3 { // accept, but never respond
			conn, err := hung.Accept()
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
		}

		for _, m := range c.Members[:2] {
			if _, err := os.Stat(filepath.Join(m.Dir, "member")); err == nil {
				t.Errorf("%s has begun to form a cluster", m.Name)
			}
		}

		hung.Close()
		c.Members[0].AwaitReady()
	})
}

// Former members form a new cluster only after an operator has deleted all their host records.
func TestFounding_formerMembersWait(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		var log testkit.Buffer
		c := testcluster.Start(t, 3, testcluster.Options{Secure: true, Log: &log})
		old := incarnationOf(t, c, c.Members[0])
		for _, m := range c.Members {
			destroy(t, m)
		}

		c.Members[0].Launch()
		c.Members[1].Launch()
		awaitLogged(t, &log, "not forming an empty cluster", "whose data may be at "+c.Members[2].PeerURL)

		c.Members[2].Launch()
		awaitLogged(t, &log, "this host has no data, but has been a member", "mount their volumes", "conclave reset --forget-cluster")

		for _, m := range c.Members {
			resetHost(t, m, reset.Options{ForgetCluster: true, KeepData: true})
		}
		launchAll(c.Members...)
		if incarnationOf(t, c, c.Members[0]) == old {
			t.Error("the new cluster has the old incarnation ID")
		}
	})
}

// The first member of a cluster that has grown loses its disk. Its flags name only itself.
func TestFounding_formerPeerRuns(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		var log testkit.Buffer
		c := testcluster.Start(t, 1, testcluster.Options{Secure: true, Log: &log})
		founder := c.Members[0]
		cl := memberClient(t, c, founder)

		joiner := c.Extend()
		if _, err := cl.MemberAdd(testContext(t), []string{joiner.PeerURL}); err != nil {
			t.Fatal(err)
		}
		launchAll(joiner)

		destroy(t, founder)
		c.Members = c.Members[:1]
		defer joiner.Stop()
		founder.Launch()
		wantNoCluster(t, founder, "conclave member readmit "+founder.Name)

		// The start is refused even if the former peer is down, until the operator deletes the host record.
		joiner.Stop()
		founder.Launch()
		record := filepath.Join(filepath.Dir(config.HostKeyFile(founder.Config())), "membership", founder.Name+".json")
		awaitLogged(t, &log, "whose data may be at "+joiner.PeerURL, "conclave reset --forget-cluster", record)
		resetHost(t, founder, reset.Options{ForgetCluster: true})
		founder.Launch()
		founder.AwaitReady()
	})
}

// A member that joined later is refused by a new cluster that reuses the IDs of its old one.
func TestFounding_otherIncarnationIsRefused(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{})
		founder := c.Members[0]
		incarnationOf(t, c, founder)

		joiner := c.Extend()
		if _, err := memberClient(t, c, founder).MemberAdd(testContext(t), []string{joiner.PeerURL}); err != nil {
			t.Fatal(err)
		}
		launchAll(joiner)

		c.Stop()
		destroy(t, founder)
		c.Members = c.Members[:1]
		launchAll(founder)
		incarnationOf(t, c, founder)

		joiner.Launch()
		wantNoCluster(t, joiner, "was restored or formed again")
	})
}

// A learner from before a restore is refused, although one of the restored hosts is missing.
func TestFounding_predecessorIsRefused(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{})
		learner := addLearner(t, c)
		file := saveSnapshot(t, client(t, c.Members[0].ClientURL))

		c.Stop()
		c.Members = c.Members[:3]
		t.Cleanup(learner.Stop)
		for _, m := range c.Members[:2] {
			destroy(t, m)
			restore(t, m, file, 0)
		}
		launchAll(c.Members[:2]...)

		learner.Launch()
		wantNoCluster(t, learner, "was restored or formed again")
		putThrough(t, client(t, c.Members[0].ClientURL), "k", "v")
	})
}

// Empty hosts at the addresses of lost members are not voters of the survivor's cluster.
func TestRecover_emptyHostsAreNoVoters(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{})
		survivor := c.Members[0]
		testkit.Until(t, "the survivor's record of the others", func() bool {
			claims, _ := os.ReadFile(filepath.Join(survivor.Dir, "member", "claims.json"))
			return strings.Count(string(claims), ":") == 3 // one JSON key per member
		})

		c.Stop()
		destroy(t, c.Members[1])
		destroy(t, c.Members[2])
		launchAll(c.Members[1:]...) // without the built-in CA, nothing tells them of the stopped member
		if _, err := recovery.Recover(t.Context(), survivor.Config(), recovery.Options{}, zerolog.Nop()); err != nil {
			t.Error(err)
		}
	})
}

// resetHost stops a member, and does what conclave reset --yes does.
func resetHost(t *testing.T, m *testcluster.Member, o reset.Options) {
	t.Helper()
	m.Stop()
	o.Confirm = func(reset.Plan) error { return nil }
	if _, err := reset.Run(t.Context(), m.Config(), o); err != nil {
		t.Fatal(err)
	}
}

// Two founders elect a leader, which fails before it has committed anything. The third founder then
// completes the quorum.
func TestFounding_lateMemberReplacesFirstLeader(t *testing.T) {
	for _, secure := range []bool{false, true} {
		t.Run(fmt.Sprint("secure=", secure), func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				log := &firstMatchWriter{text: "entering leader state", first: make(chan string, 1)}
				c := testcluster.New(t, 3, testcluster.Options{Secure: secure, Log: log})
				c.SetLinks(memnet.Link{Latency: 10 * time.Millisecond})
				leader := c.Members[0]
				follower := c.Members[1]
				late := c.Members[2]
				leader.Launch()
				follower.Launch()

				if <-log.first != leader.Name {
					leader, follower = follower, leader
				}
				c.Isolate(leader.Index)

				launchAll(late)
				follower.AwaitReady()

				c.Heal()
				leader.AwaitReady()
				putThrough(t, dialer(t, c)(late.ClientURL), "k", "v")
				awaitEqualHistory(t, c)
			})
		})
	}
}
