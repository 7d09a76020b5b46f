package cluster_test

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/host/recovery"
	"github.com/conclave-kv/conclave/host/reset"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/memnet"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
	"github.com/conclave-kv/conclave/test/testproc"
)

var recoveries = flag.Int("recoveries", 2, "rounds of the test that destroys two disks of three")

func destroy(t *testing.T, m *testcluster.Member) {
	t.Helper()
	m.Stop()
	if err := os.RemoveAll(m.Dir); err != nil {
		t.Fatal(err)
	}
}

func mustRecover(t *testing.T, m *testcluster.Member, o recovery.Options) recovery.Result {
	t.Helper()
	r, err := recovery.Recover(t.Context(), m.Config(), o, zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// Two of three disks are destroyed under load, while the third member may lag. After recovery it accepts writes,
// and any lost write is newer than the reported revision and time.
func TestRecover_twoOfThreeDisks(t *testing.T) {
	const writeLimit = 10 * time.Second
	for seed := range *recoveries {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				rng := rand.New(rand.NewPCG(uint64(seed), 16))
				c := testcluster.Start(t, 3, testcluster.Options{})
				c.SetLinks(memnet.Link{Latency: time.Millisecond}) // so that writes are in flight when members stop

				var writers []testproc.Writer
				for _, cl := range clientPerMember(t, c) {
					writers = append(writers, testproc.Put(cl, time.Second))
				}
				load := testproc.StartLoad(time.Millisecond, writers...)
				defer load.Stop()
				load.AwaitWrites(t, writeLimit, 1+rng.IntN(500))

				survivor := rng.IntN(3)
				if seed%2 == 0 {
					c.Isolate(survivor)
					load.AwaitWrites(t, writeLimit, 1+rng.IntN(500))
				}

				for i, m := range c.Members {
					if i != survivor {
						destroy(t, m)
					}
				}
				c.Members[survivor].Stop()
				load.Stop()
				c.Heal()

				checkRecovered(t, c.Members[survivor], load.Acknowledged())
			})
		})
	}
}

func checkRecovered(t *testing.T, m *testcluster.Member, written testproc.Writes) {
	r := mustRecover(t, m, recovery.Options{})
	launchAll(m)
	cl := client(t, m.ClientURL)
	put, err := cl.Put(testContext(t), "after", "")
	if err != nil {
		t.Fatal(err)
	}

	got, err := cl.Get(testContext(t), "", clientv3.WithPrefix(), clientv3.WithKeysOnly())
	if err != nil {
		t.Fatal(err)
	}
	present := map[string]bool{}
	for _, kv := range got.Kvs {
		present[string(kv.Key)] = true
	}

	missing := 0
	for _, w := range written {
		if w.Revision >= put.Header.Revision {
			t.Errorf("revision %d was seen, and the new cluster is at %d", w.Revision, put.Header.Revision)
		}
		if present[w.Key] {
			continue
		}
		missing++
		if w.Revision <= r.Agreed {
			t.Errorf("%s of revision %d is missing, and nothing up to %d should be", w.Key, w.Revision, r.Agreed)
		}
		if r.AgreedAt.IsZero() || w.Ended.Before(r.AgreedAt) {
			t.Errorf("%s was acknowledged at %v and is missing; only writes from %v on may be", w.Key, w.Ended, r.AgreedAt)
		}
	}

	t.Logf("%d writes, %d missing; complete to %d, kept to %d", len(written), missing, r.Agreed, r.Last)
	if len(written) == 0 || r.Agreed < 2 || r.Last < r.Agreed {
		t.Errorf("%d writes, recovered %+v", len(written), r)
	}
}

// Recovery is refused, and changes nothing, while a majority responds.
func TestRecover_refusedWithQuorum(t *testing.T) {
	for name, options := range map[string]testcluster.Options{"secret": {Secure: true}, "self-signed": {AutoTLS: true}} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				c := testcluster.Start(t, 3, options)
				m := c.Members[0]
				for _, available := range []string{"3 of 3", "2 of 3"} {
					c.Members[0].Stop()
					_, err := recovery.Recover(t.Context(), m.Config(), recovery.Options{}, zerolog.Nop())
					if err == nil || !strings.Contains(err.Error(), "has not lost its quorum: including this member, "+available) {
						t.Errorf("%s there: %v", available, err)
					}
					c.Members[1].Stop()
				}
				launchAll(m)
			})
		})
	}
}

// If the other members' names do not resolve, recovery cannot tell whether they are running.
func TestRecover_namesUnknown(t *testing.T) {
	testcluster.RealTime(t, "needs a DNS server")
	t.Parallel()

	var server string
	c := testcluster.New(t, 3, testcluster.Options{Configure: func(_ int, cfg *daemon.Config) {
		cfg.InitialCluster = ""
		cfg.Dial = nil
		cfg.DiscoverySRV = "conclave.test"
		cfg.DiscoverySRVServer = server
	}})
	server = publishInDNS(t, c.Members)
	launchAll(c.Members...)

	m := c.Members[0]
	m.Stop()
	withoutDNSFlags := m.Config() // the data directory has the domain and the server
	withoutDNSFlags.DiscoverySRV = ""
	withoutDNSFlags.DiscoverySRVServer = ""
	server = publishInDNS(t, nil)

	for _, step := range []struct {
		cfg  daemon.Config
		skip bool
		want string
	}{
		{m.Config(), false, "run conclave recover with --skip-discovery"},
		{m.Config(), true, "cannot tell whether member"},
		{withoutDNSFlags, false, "has not lost its quorum: including this member, 3 of 3"},
	} {
		_, err := recovery.Recover(t.Context(), step.cfg, recovery.Options{SkipDiscovery: step.skip}, zerolog.Nop())
		if err == nil || !strings.Contains(err.Error(), step.want) {
			t.Errorf("got %v, want %q", err, step.want)
		}
	}
}

// Recovery must use the most recent survivor. On an older one, the error names the newer one, whether or not it is
// running.
func TestRecover_newerSurvivor(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 5, testcluster.Options{})
		c.Members[0].Stop()
		putThrough(t, client(t, c.Members[1].ClientURL), "k", "v")
		for _, m := range c.Members[2:] {
			destroy(t, m)
		}

		older := c.Members[0]
		newer := c.Members[1]
		refusal := func(o recovery.Options, want ...string) {
			t.Helper()
			_, err := recovery.Recover(t.Context(), older.Config(), o, zerolog.Nop())
			for _, w := range append(want, "has a newer log") {
				if err == nil || !strings.Contains(err.Error(), w) {
					t.Errorf("got %v, want %q", err, w)
				}
			}
		}

		refusal(recovery.Options{}, newer.PeerURL, `stop it, and recover on its host instead: run "conclave recover"`)
		newer.Stop()
		refusal(recovery.Options{Survivors: []string{newer.Dir}}, newer.Dir)

		r := mustRecover(t, newer, recovery.Options{Survivors: []string{older.Dir}})
		if r.Whole {
			t.Error("a recovery from two of five logs is reported as complete")
		}
		launchAll(newer)
		if got, err := client(t, newer.ClientURL).Get(testContext(t), "k"); err != nil || len(got.Kvs) != 1 {
			t.Errorf("got %v, %v", got, err)
		}
	})
}

// Old members that restart after a recovery exit with an explanation, and can join with an empty directory. Client
// certificates stay valid.
func TestRecover_oldMembersStop(t *testing.T) {
	for name, o := range map[string]testcluster.Options{"plaintext": {}, "cluster secret": {Secure: true}, "self-signed": {AutoTLS: true}, "certificates": withCertificates(t)} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				c := testcluster.Start(t, 3, o)
				m := c.Members[0]
				old := c.Members[1]
				last := c.Members[2]
				cl := memberClient(t, c, m)
				putThrough(t, cl, "k", "v")

				c.Stop()
				r := mustRecover(t, m, recovery.Options{})
				if r.ClusterID == r.OldCluster || r.MemberID == r.OldMember {
					t.Errorf("old IDs: %+v", r)
				}
				launchAll(m)

				old.Launch()
				if err := old.AwaitExit(); err == nil || !strings.Contains(err.Error(), "was recovered without it") || !strings.Contains(err.Error(), "member add m2") {
					t.Errorf("the old member said %v", err)
				}
				if got, err := cl.Get(testContext(t), "k"); err != nil || len(got.Kvs) != 1 {
					t.Fatalf("got %v, %v", got, err)
				}

				if _, err := cl.MemberAdd(testContext(t), []string{old.PeerURL}); err != nil {
					t.Fatal(err)
				}
				c.Members = c.Members[:2]
				old.Dir += "-anew"
				old.Launch() // by the command it was first started with
				old.AwaitReady()

				m.Stop()
				last.Launch()
				defer last.Stop()
				if err := last.AwaitExit(); err == nil || !strings.Contains(err.Error(), "was recovered without it") || !strings.Contains(err.Error(), old.PeerURL) {
					t.Errorf("the last member said %v", err)
				}
			})
		})
	}
}

// Recovery preserves users, roles and leases. The downtime does not count against any lease.
func TestRecover_usersAndLeases(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{})
		setUpUsersOn(t, c)
		m := c.Members[0]

		const ttl = 600
		grant := func(key string) clientv3.LeaseID {
			t.Helper()
			alice := userClient(t, "alice", m.ClientURL)
			lease, err := alice.Grant(testContext(t), ttl)
			if err == nil {
				_, err = alice.Put(testContext(t), key, "v", clientv3.WithLease(lease.ID))
			}
			if err != nil {
				t.Fatal(err)
			}
			return lease.ID
		}

		remainingTTL := func(id clientv3.LeaseID) int64 {
			t.Helper()
			r, err := userClient(t, "root", m.ClientURL).TimeToLive(testContext(t), id, clientv3.WithAttachedKeys())
			if err != nil || len(r.Keys) != 1 || r.GrantedTTL != ttl {
				t.Fatalf("the lease has %+v, %v", r, err)
			}
			return r.TTL
		}

		kept := grant("a/kept")
		renewed := grant("a/renewed")
		time.Sleep(10 * time.Second) // cheaper than polling, which logs in each time
		testkit.Until(t, "time of the leases to pass", func() bool { return remainingTTL(kept) <= ttl-10 })
		if _, err := userClient(t, "alice", m.ClientURL).KeepAliveOnce(testContext(t), renewed); err != nil {
			t.Fatal(err)
		}
		// A majority has the renewal. After a linearizable read, the survivor has it too.
		if _, err := userClient(t, "alice", m.ClientURL).Get(testContext(t), "a/renewed"); err != nil {
			t.Fatal(err)
		}

		c.Stop()
		mustRecover(t, m, recovery.Options{})
		launchAll(m)
		// A new leader adds two seconds, which others may have promised. The renewal has replicated the clock.
		if keptTTL, renewedTTL := remainingTTL(kept), remainingTTL(renewed); keptTTL > ttl-6 || renewedTTL <= ttl-6 {
			t.Errorf("the leases have %d and %d seconds left", keptTTL, renewedTTL)
		}

		alice := userClient(t, "alice", m.ClientURL)
		if got, err := alice.Get(testContext(t), "a/kept"); err != nil || len(got.Kvs) != 1 {
			t.Errorf("alice got %v, %v", got, err)
		}
		if _, err := alice.Put(testContext(t), "shared", "v"); !errors.Is(err, rpctypes.ErrPermissionDenied) {
			t.Errorf("alice's write to a read-only key: %v", err)
		}
		if _, err := client(t, m.ClientURL).Get(testContext(t), "a/kept"); err == nil {
			t.Error("authentication is off")
		}
		if r, err := userClient(t, "root", m.ClientURL).UserList(testContext(t)); err != nil || !slices.Equal(r.Users, []string{"alice", "poor", "root"}) {
			t.Errorf("the users are %v, %v", r, err)
		}
	})
}

// A member that was only partitioned is recovered by mistake. The others never lost their quorum, so they keep
// running and log which cluster must be stopped, even if they learn of it during an election.
func TestRecover_byMistake(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		twoClustersLog := newLogWaiter("but this cluster has had a quorum since")
		awaitingElectionLog := newLogWaiter("this member stops unless a leader is elected")
		c := testcluster.Start(t, 3, testcluster.Options{Log: io.MultiWriter(twoClustersLog, awaitingElectionLog)})

		c.Isolate(0)
		c.Members[0].Stop()
		mustRecover(t, c.Members[0], recovery.Options{})
		launchAll(c.Members[0])

		// Separate the two remaining members, and wait until neither has a leader.
		c.Cut(1, 2)
		for _, m := range c.Members[1:] {
			cl := client(t, m.ClientURL)
			for ctx := testContext(t); ; time.Sleep(10 * time.Millisecond) {
				status, err := cl.Status(ctx, m.ClientURL)
				if err != nil {
					t.Fatalf("%s still knows a leader: %v", m.Name, err)
				}
				if status.Leader == 0 {
					break
				}
			}
		}

		// Reconnect the recovered member while they still cannot elect one.
		c.Heal()
		c.Cut(1, 2)
		select {
		case <-awaitingElectionLog.found:
		case <-twoClustersLog.found: // an earlier election has proved that the cluster continued
		case <-time.After(time.Minute):
			t.Fatal("no member waited for the election to finish")
		}

		c.Heal()
		select {
		case <-twoClustersLog.found:
		case <-time.After(time.Minute):
			t.Fatal("no member logged that there are two clusters")
		}

		for _, m := range c.Members[1:] {
			if _, err := client(t, m.ClientURL).Put(testContext(t), "k", "v"); err != nil {
				t.Errorf("%s: %v", m.Name, err)
			}
		}
	})
}

// logWaiter is a log writer that signals when a text appears.
type logWaiter struct {
	text  string
	found chan struct{}
	once  sync.Once
}

func newLogWaiter(text string) *logWaiter { return &logWaiter{text: text, found: make(chan struct{})} }

func (w *logWaiter) Write(line []byte) (int, error) {
	if strings.Contains(string(line), w.text) {
		w.once.Do(func() { close(w.found) })
	}
	return len(line), nil
}

// recover keeps the old data directory intact: a member can start from it.
func TestRecover_wayBack(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{Secure: true})
		c.Stop()
		m := c.Members[0]

		errDeclined := errors.New("no")
		if _, err := recovery.Recover(t.Context(), m.Config(), recovery.Options{Confirm: func(recovery.Result) error { return errDeclined }}, zerolog.Nop()); !errors.Is(err, errDeclined) {
			t.Fatal(err)
		}

		r := mustRecover(t, m, recovery.Options{})
		m.Dir = r.Kept
		launchAll(c.Members...)
	})
}

// A supervisor restarts the old members while the new cluster is down. They must not form a quorum again.
func TestRecover_oldMembersStayStopped(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{Secure: true})
		c.Stop()
		survivor := c.Members[0]
		old := c.Members[1]
		unaware := c.Members[2]
		file := filepath.Join(old.Dir, "member", "superseded")

		expect := func(err error, want string) {
			t.Helper()
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Fatalf("got %v, want %q", err, want)
			}
		}

		mustRecover(t, survivor, recovery.Options{})
		launchAll(survivor)
		old.Launch()
		expect(old.AwaitExit(), "was recovered without it")

		survivor.Stop()
		old.Launch()
		expect(old.AwaitExit(), file)
		expect(errorOf(recovery.Recover(t.Context(), old.Config(), recovery.Options{}, zerolog.Nop())), file)
		expect(errorOf(recovery.Recover(t.Context(), unaware.Config(), recovery.Options{Survivors: []string{old.Dir}}, zerolog.Nop())), file)
		if text, err := os.ReadFile(file); !strings.Contains(string(text), survivor.PeerURL) {
			t.Errorf("the file does not name the new cluster: %q, %v", text, err)
		}

		resetHost(t, old, reset.Options{ForgetSuccessor: true, KeepData: true})
		launchAll(old, unaware)
	})
}

// The survivor has a new address, which the old members know only from --initial-cluster.
func TestRecover_survivorHasMoved(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		force := false
		c := testcluster.Start(t, 3, testcluster.Options{Configure: func(_ int, cfg *daemon.Config) { cfg.ForceNewCluster = force }})
		c.Stop()

		refused := func(m *testcluster.Member, want string) {
			t.Helper()
			m.Launch()
			if err := m.AwaitExit(); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want %q", m.Name, err, want)
			}
		}

		survivor := c.Members[0]
		r := mustRecover(t, survivor, recovery.Options{})
		survivor.PeerURL = "http://127.0.0.1:" + testkit.Ports(t, 1)[0]
		launchAll(survivor)
		refused(c.Members[1], "was recovered without it")

		force = true
		refused(c.Members[2], "has already been recovered")
		survivor.Stop()
		refused(c.Members[2], "superseded")
		survivor.Dir = r.Kept
		refused(survivor, "remove the flag to undo the recovery")
	})
}

// --force-new-cluster acts once for a data directory.
func TestForceNewCluster_once(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		force := false
		c := testcluster.New(t, 3, testcluster.Options{Configure: func(_ int, cfg *daemon.Config) { cfg.ForceNewCluster = force }})
		launchAll(c.Members...)
		before := c.Members[0].Daemon.ID()

		force = true
		m := c.Members[0]
		m.Stop()
		m.Launch()
		if err := m.AwaitExit(); err == nil || !strings.Contains(err.Error(), "has not lost its quorum") {
			t.Errorf("with a majority: %v", err)
		}

		c.Stop()
		var ids []uint64
		for range 2 {
			launchAll(m)
			ids = append(ids, m.Daemon.ID())
			m.Stop()
		}
		if ids[0] == before || ids[1] != ids[0] {
			t.Errorf("ids %x, then %x", before, ids)
		}

		empty := c.Members[1]
		empty.Dir += "-empty"
		empty.Launch()
		if err := empty.AwaitExit(); err == nil || !strings.Contains(err.Error(), "contains none") {
			t.Errorf("without a member: %v", err)
		}
	})
}
