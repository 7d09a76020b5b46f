package cluster_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/memnet"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// dialer returns a function that creates clients of a cluster, with TLS if needed.
func dialer(t *testing.T, c *testcluster.Cluster) func(endpoints ...string) *clientv3.Client {
	if c.SecretFile == "" {
		return func(endpoints ...string) *clientv3.Client { return client(t, endpoints...) }
	}
	settings := c.ClientTLS("admin")
	return func(endpoints ...string) *clientv3.Client { return clientWith(t, settings, endpoints...) }
}

// clientWith creates a client with these certificates.
func clientWith(t *testing.T, settings *tls.Config, endpoints ...string) *clientv3.Client {
	t.Helper()
	cl, err := testcluster.NewClient(t, clientv3.Config{Endpoints: endpoints, TLS: settings, DialTimeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	return cl
}

// retryChange repeats a change that the health check refuses while connections are new. A readmission is also
// refused until the others notice that the member has stopped.
func retryChange(t *testing.T, action string, change func(context.Context) error) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; {
		err := change(testContext(t))
		if err == nil {
			return
		}
		retryable := strings.Contains(err.Error(), "unhealthy cluster") || strings.Contains(err.Error(), "in sync with leader") ||
			strings.Contains(err.Error(), "not supported for learner") || strings.Contains(err.Error(), "the member runs")
		if !retryable || time.Now().After(deadline) {
			t.Fatalf("%s: %v", action, err)
		}
		time.Sleep(100 * time.Millisecond) // between two tries
	}
}

// idOf finds a member by its peer URL.
func idOf(t *testing.T, client *clientv3.Client, m *testcluster.Member) uint64 {
	t.Helper()
	resp, err := client.MemberList(testContext(t))
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range resp.Members {
		if e.PeerURLs[0] == m.PeerURL {
			return e.ID
		}
	}
	t.Fatalf("%s is not listed: %v", m.Name, resp.Members)
	return 0
}

// A cluster grows from one member to three and then removes the first, without losing data. It runs in plaintext
// and with the built-in CA.
func TestMembership_growAndLeave(t *testing.T) {
	for _, secure := range []bool{false, true} {
		t.Run(fmt.Sprintf("secure=%v", secure), func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				c := testcluster.Start(t, 1, testcluster.Options{Secure: secure, Configure: func(_ int, cfg *daemon.Config) { cfg.StrictReconfigCheck = false }})
				dial := dialer(t, c)
				first := c.Members[0]
				cl := dial(first.ClientURL)
				for i := range 100 {
					putThrough(t, cl, fmt.Sprintf("k%d", i), "v")
				}

				for range 2 {
					m := c.Extend()
					retryChange(t, "add "+m.Name, func(ctx context.Context) error { return errorOf(cl.MemberAdd(ctx, []string{m.PeerURL})) })
					launchAll(m)
					if _, err := dial(m.ClientURL).Put(testContext(t), "by "+m.Name, "v"); err != nil {
						t.Fatal(err)
					}
				}

				survivors := dial(c.Members[1].ClientURL, c.Members[2].ClientURL)
				if _, err := survivors.MemberRemove(testContext(t), idOf(t, cl, first)); err != nil {
					t.Fatal(err)
				}
				if err := first.AwaitExit(); err != nil {
					t.Fatalf("the removed member exited with %v", err)
				}

				resp, err := survivors.Get(testContext(t), "", withAllKeys()...)
				if err != nil || resp.Count != 102 {
					t.Fatalf("got %v, %v", resp, err)
				}

				// The removed member cannot rejoin.
				first.Launch()
				if err := first.AwaitExit(); err == nil || !strings.Contains(err.Error(), "permanently removed") || !strings.Contains(err.Error(), "conclave member add") {
					t.Fatalf("started again: %v", err)
				}
			})
		})
	}
}

// A write at a removed member can never complete, so it fails before its timeout. Watches move to another member.
func TestMembership_removedWhileServing(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{})
		c.SetLinks(memnet.Link{Latency: 5 * time.Millisecond}) // so that time passes during the writes
		remaining := c.Members[0]
		removed := c.Members[2]
		admin := client(t, remaining.ClientURL)
		app := client(t, removed.ClientURL)
		ctx := testContext(t)

		events := app.Watch(ctx, "after", clientv3.WithRev(1), clientv3.WithCreatedNotify())
		<-events
		failed := make(chan error, 1)
		go func() {
			var err error
			for err == nil {
				_, err = app.Put(ctx, "k", "v")
			}
			failed <- err
		}()

		id := idOf(t, admin, removed)
		retryChange(t, "remove", func(ctx context.Context) error { return errorOf(app.MemberRemove(ctx, id)) })
		if err := <-failed; !errors.Is(err, rpctypes.ErrStopped) {
			t.Errorf("the write in progress failed with %v, want %v", err, rpctypes.ErrStopped)
		}
		if err := removed.AwaitExit(); err != nil {
			t.Fatal(err)
		}

		app.SetEndpoints(remaining.ClientURL)
		putThrough(t, admin, "after", "v")
		if resp := <-events; len(resp.Events) != 1 {
			t.Errorf("the watch did not resume: %v", resp.Err())
		}
	})
}

// A member that was down while it was removed learns it from its peers, and its start fails.
func TestMembership_removedWhileOff(t *testing.T) {
	for _, secure := range []bool{false, true} {
		t.Run(fmt.Sprintf("secure=%v", secure), func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				c := testcluster.Start(t, 3, testcluster.Options{Secure: secure})
				cl := dialer(t, c)(c.Members[0].ClientURL)
				stopped := c.Members[2]
				id := idOf(t, cl, stopped)

				stopped.Stop()
				retryChange(t, "remove", func(ctx context.Context) error { return errorOf(cl.MemberRemove(ctx, id)) })

				stopped.Launch()
				if err := stopped.AwaitExit(); err == nil || !strings.Contains(err.Error(), "permanently removed") {
					t.Fatalf("started: %v", err)
				}

				stopped.Launch()
				if err := stopped.AwaitExit(); err == nil || !strings.Contains(err.Error(), "(recorded at ") {
					t.Fatalf("started again: %v", err)
				}
			})
		})
	}
}

// A learner joins, serves serializable reads, and is promoted. Once wiped, it is refused with instructions for
// rejoining.
func TestMembership_learner(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{})
		cl := client(t, c.Members[0].ClientURL)
		m := c.Extend()
		added, err := cl.MemberAddAsLearner(testContext(t), []string{m.PeerURL})
		if err != nil {
			t.Fatal(err)
		}
		launchAll(m)

		learnerClient := client(t, m.ClientURL)
		if _, err := learnerClient.Get(testContext(t), "k", clientv3.WithSerializable()); err != nil {
			t.Errorf("serializable read: %v", err)
		}
		if _, err := learnerClient.Get(testContext(t), "k"); err == nil || !strings.Contains(err.Error(), "rpc not supported for learner") {
			t.Errorf("linearizable read: %v", err)
		}

		retryChange(t, "promote", func(ctx context.Context) error { return errorOf(cl.MemberPromote(ctx, added.Member.ID)) })
		retryChange(t, "write through the promoted one", func(ctx context.Context) error { // succeeds once it has applied the promotion
			_, err := learnerClient.Put(ctx, "k", "v")
			return err
		})

		m.Stop()
		if err := os.RemoveAll(m.Dir); err != nil {
			t.Fatal(err)
		}
		m.Launch()
		if err := m.AwaitExit(); err == nil || !strings.Contains(err.Error(), "was already started as \"m2\"") || !strings.Contains(err.Error(), "conclave member readmit m2") {
			t.Fatalf("a wiped member: %v", err)
		}
	})
}

// A member that cannot join says why in one line, with the remedy.
func TestMembership_refusedJoins(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{})
		cl := client(t, c.Members[0].ClientURL)

		m := c.Extend()
		m.Launch()
		err := m.AwaitExit()
		if err == nil || !strings.Contains(err.Error(), "run \"conclave member add m2 --peer-urls="+m.PeerURL) {
			t.Fatalf("not added: %v", err)
		}
		if _, err := os.Stat(m.Dir); !os.IsNotExist(err) {
			t.Errorf("a refused start left its directory: %v", err)
		}

		if _, err := cl.MemberAdd(testContext(t), []string{m.PeerURL}); err != nil {
			t.Fatal(err)
		}
		extra := c.Extend() // now in m's initial member list, but not in the cluster
		m.Launch()
		if err := m.AwaitExit(); err == nil || !strings.Contains(err.Error(), "member count is unequal") || strings.Contains(err.Error(), "\n") {
			t.Fatalf("with an extra member in the list: %v", err)
		}

		c.Drop(extra)
		launchAll(m)
	})
}

// A join that is interrupted repeatedly still completes with the same command.
func TestMembership_interruptedJoin(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{})
		cl := client(t, c.Members[0].ClientURL)
		for i := range 200 {
			putThrough(t, cl, fmt.Sprint(i), strings.Repeat("v", 1000))
		}

		m := c.Extend()
		if _, err := cl.MemberAdd(testContext(t), []string{m.PeerURL}); err != nil {
			t.Fatal(err)
		}

		for i := range 15 {
			m.Launch()
			time.Sleep(time.Duration(i*7) * time.Millisecond) // varies when the join is interrupted
			m.Stop()
		}

		launchAll(m)
		resp, err := client(t, m.ClientURL).Get(testContext(t), "", withAllKeys()...)
		if err != nil || resp.Count != 200 {
			t.Fatalf("got %v, %v", resp, err)
		}
	})
}

// A member that restarts at a new address updates its own peer URL. If all members have moved, they find each
// other through the member list passed at startup.
func TestMembership_moved(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		skipRaftAddressRace(t)
		c := testcluster.Start(t, 3, testcluster.Options{})
		cl := clientPerMember(t, c)

		moved := c.Members[2]
		moved.Stop()
		moved.ChangePeerURL()
		launchAll(moved)
		awaitURL(t, cl[0], moved)

		c.Stop()
		for _, m := range c.Members {
			m.ChangePeerURL()
		}
		launchAll(c.Members...)
		for _, m := range c.Members {
			awaitURL(t, cl[0], m)
		}

		c.Stop()
		moved.SwapPeerURLs(c.Members[1])
		launchAll(c.Members...)
		for _, m := range c.Members {
			awaitURL(t, cl[0], m)
		}
	})
}

// A member waits at the address of a stopped one, and then returns to its own.
func TestMembership_movedBack(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		skipRaftAddressRace(t)
		c := testcluster.Start(t, 3, testcluster.Options{})
		cl := clientPerMember(t, c)[0]
		moved := c.Members[1]
		neighbor := c.Members[2]

		moved.Stop()
		neighbor.Stop()
		moved.SwapPeerURLs(neighbor)
		launchAll(moved)
		testkit.Until(t, "a placeholder URL", func() bool {
			resp, err := cl.MemberList(testContext(t))
			return err == nil && strings.Contains(fmt.Sprint(resp.Members), ".invalid")
		})

		moved.Stop()
		moved.SwapPeerURLs(neighbor)
		launchAll(moved, neighbor)
		awaitURL(t, cl, moved)
	})
}

// A member gives up a new address while there is no quorum. The cluster applies the change in its absence.
func TestMembership_movedTooLate(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		skipRaftAddressRace(t)
		c := testcluster.Start(t, 3, testcluster.Options{})
		cl := clientPerMember(t, c)[0]
		moved := c.Members[1]
		neighbor := c.Members[2]
		id := idOf(t, cl, moved)

		c.Stop()
		moved.SwapPeerURLs(neighbor)
		moved.Launch()
		testkit.Until(t, "the record of the move", func() bool {
			identity, _ := os.ReadFile(filepath.Join(moved.Dir, "member", "identity.json"))
			return strings.Contains(string(identity), `"moving"`)
		})

		moved.Stop()
		moved.SwapPeerURLs(neighbor)
		launchAll(c.Members[0], neighbor)
		if _, err := cl.MemberUpdate(testContext(t), id, []string{"http://127.0.0.1:" + testkit.Ports(t, 1)[0]}); err != nil {
			t.Fatal(err)
		}

		launchAll(moved)
		awaitURL(t, cl, moved)
	})
}

// awaitURL waits until the cluster knows a member's peer URL.
func awaitURL(t *testing.T, cl *clientv3.Client, m *testcluster.Member) {
	t.Helper()
	var seen string
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		resp, err := cl.MemberList(testContext(t))
		if err != nil {
			continue
		}
		seen = fmt.Sprint(resp.Members)
		for _, e := range resp.Members {
			if e.Name == m.Name && e.PeerURLs[0] == m.PeerURL {
				return
			}
		}
	}
	t.Fatalf("%s is not known at %s: %s", m.Name, m.PeerURL, seen)
}

// A partitioned leader must not return "member not found", because its member list may be stale.
func TestMembership_cutOffLeaderRefusesNothing(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{})
		leader := c.AwaitLeader()
		cl := client(t, c.Members[leader].ClientURL)
		putThrough(t, cl, "k", "v")

		c.Isolate(leader)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := cl.MemberUpdate(ctx, 1234, []string{"http://127.0.0.1:1"})
		if err == nil || strings.Contains(err.Error(), "member not found") {
			t.Fatalf("the cut off leader says %v", err)
		}

		c.Heal()
		retryChange(t, "a response from the current leader", func(ctx context.Context) error {
			_, err := cl.MemberUpdate(ctx, 1234, []string{"http://127.0.0.1:1"})
			for err != nil && strings.Contains(err.Error(), "request timed out") && ctx.Err() == nil { // sent during the leader change
				_, err = cl.MemberUpdate(ctx, 1234, []string{"http://127.0.0.1:1"})
			}
			if err != nil && strings.Contains(err.Error(), "member not found") {
				return nil
			}
			return err
		})
	})
}

// skipRaftAddressRace is for tests that change the peer URL of a running follower. hashicorp/raft v1.8.0
// then writes the follower's address (raft.go:625) while replication copies the same struct without the
// lock (replication.go:660). The reader uses only the ID, so the race is harmless. It cannot be avoided,
// because released members read peer URLs from that address.
func skipRaftAddressRace(t *testing.T) {
	t.Helper()
	testkit.SkipUnderRace(t, "hashicorp/raft has a harmless race when a follower's address changes")
}

// A removed member accepts requests for a moment. A change that it receives then must not wait for its timeout.
func TestMembership_changeAtRemovedLeader(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{})
		c.SetLinks(memnet.Link{Latency: 5 * time.Millisecond})
		ctx := testContext(t)

		leader := c.AwaitLeader()
		first := c.Members[leader]
		atFirst := client(t, first.ClientURL)
		atOther := client(t, c.Members[(leader+1)%3].ClientURL)
		id := idOf(t, atFirst, first)
		retryChange(t, "remove", func(ctx context.Context) error { return errorOf(atOther.MemberRemove(ctx, id)) })
		status, err := atOther.Status(ctx, atOther.Endpoints()[0])
		testkit.Must(t, err)

		began := time.Now()
		_, err = atFirst.MemberRemove(ctx, status.Leader)
		if took := time.Since(began); !errors.Is(err, rpctypes.ErrStopped) || took > 3*time.Second {
			t.Fatalf("got %v after %v, want %v by the time the member stops", err, took, rpctypes.ErrStopped)
		}
		testkit.Must(t, errorOf(atOther.MemberRemove(ctx, status.Leader)))
	})
}
