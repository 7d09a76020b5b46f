package cluster_test

import (
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/memnet"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// wantPutTime writes a value at the leader, and fails unless that takes between want and 10 % more.
func wantPutTime(t *testing.T, c *testcluster.Cluster, value string, want time.Duration) {
	t.Helper()
	cl := dialer(t, c)(c.Members[c.AwaitLeader()].ClientURL)

	start := time.Now()
	putThrough(t, cl, "k", value)
	if took := time.Since(start); took < want || took > want+want/10 {
		t.Errorf("the put took %v, want %v", took, want)
	}
}

func TestSlowLinks_putTakesOneRoundTripToTheNearestFollower(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{Secure: true})
		leader := c.AwaitLeader()
		c.SetLinks(memnet.Link{Latency: 75 * time.Millisecond})
		c.SetLink(c.Members[leader], c.Members[(leader+1)%3], memnet.Link{Latency: 20 * time.Millisecond})

		wantPutTime(t, c, "v", 40*time.Millisecond)
	})
}

func TestSlowLinks_largePutIsSentOnce(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{Secure: true})
		c.SetLinks(memnet.Link{BytesPerSecond: 10_000_000})

		wantPutTime(t, c, strings.Repeat("x", 1_000_000), 100*time.Millisecond)
	})
}

func TestSlowLinks_clusterFormsAndFailsOver(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.Options{Secure: true})
		c.SetLinks(memnet.Link{Latency: 20 * time.Millisecond, BytesPerSecond: 1_250_000})
		for _, m := range c.Members {
			m.SlowSyncs(10 * time.Millisecond)
		}
		launchAll(c.Members...)
		awaitDoctorHealthy(t, c.Members[0].Config(), false)

		leader := c.AwaitLeader()
		c.Isolate(leader)
		testkit.Until(t, "a new leader", func() bool { return c.AwaitLeader() != leader })
		putThrough(t, dialer(t, c)(c.Members[(leader+1)%3].ClientURL), "k", "v")

		c.Heal()
		awaitEqualHistory(t, c)
	})
}

// The leader and the followers sync an entry at the same time.
func TestSlowSyncs_putTakesOneSync(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{Secure: true})
		for _, m := range c.Members {
			m.SlowSyncs(100 * time.Millisecond)
		}

		wantPutTime(t, c, "v", 100*time.Millisecond)
	})
}

func TestSlowSyncs_oneFollowerDelaysNoPut(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{Secure: true})
		follower := c.Members[(c.AwaitLeader()+1)%3]
		follower.SlowSyncs(400 * time.Millisecond)

		wantPutTime(t, c, "v", 0)
	})
}

// The large entry carries the commit index of the small one, which the read needs.
func TestSlowLinks_readDoesNotWaitForALargePut(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{Secure: true})
		leader := c.AwaitLeader()
		writer := dialer(t, c)(c.Members[leader].ClientURL)
		reader := dialer(t, c)(c.Members[(leader+1)%3].ClientURL)
		c.SetLinks(memnet.Link{Latency: time.Millisecond, BytesPerSecond: 250_000})

		putThrough(t, writer, "small", "v")
		written := make(chan error, 1)
		go func() {
			_, err := writer.Put(testContext(t), "large", strings.Repeat("x", 1_000_000))
			written <- err
		}()
		time.Sleep(5 * time.Millisecond)

		start := time.Now()
		_, err := reader.Get(testContext(t), "small")
		if took := time.Since(start); err != nil || took > time.Second {
			t.Errorf("the read took %v: %v", took, err)
		}
		if err := <-written; err != nil {
			t.Error(err)
		}
	})
}

// A put waits for the sync in progress and for its own, however many entries arrive after it.
func TestSlowSyncs_steadyPutsTakeTwoSyncs(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		const syncTime = 400 * time.Millisecond
		c := testcluster.Start(t, 3, testcluster.Options{Secure: true})
		var puts sync.WaitGroup
		defer puts.Wait()

		var clients []*clientv3.Client
		for _, m := range c.Members {
			clients = append(clients, dialer(t, c)(m.ClientURL))
			m.SlowSyncs(syncTime)
		}
		for i := range 60 {
			puts.Go(func() {
				start := time.Now()
				_, err := clients[i%3].Put(testContext(t), "k", "v")
				if took := time.Since(start); err != nil || took > 2*syncTime+100*time.Millisecond {
					t.Errorf("put %d took %v: %v", i, took, err)
				}
			})
			// No put arrives at the instant when a sync ends. A member that just misses that sync would delay the
			// entries that it applies together with this one.
			time.Sleep(131 * time.Millisecond)
		}
	})
}
