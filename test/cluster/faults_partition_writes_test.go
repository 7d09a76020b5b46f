package cluster_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit/memnet"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// A follower is cut off for longer than an election takes, and returns to the same leader in
// the same term. Writes that it accepted before are then answered.
func TestCluster_writesOfFollowerThatWasCutOff(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{})
		c.SetLinks(memnet.Link{Latency: 5 * time.Millisecond}) // so that time passes during the writes
		clients := clientPerMember(t, c)
		putThrough(t, clients[0], "k", "v")

		leader := c.AwaitLeader()
		follower := (leader + 1) % 3
		before, err := clients[leader].Status(testContext(t), clients[leader].Endpoints()[0])
		if err != nil {
			t.Fatal(err)
		}

		ctx, stop := context.WithCancel(context.Background())
		var work sync.WaitGroup
		var mu sync.Mutex
		failed := 0
		longest := time.Duration(0)
		completed := 0
		for w := range 16 {
			work.Go(func() {
				for n := 0; ctx.Err() == nil; n++ {
					began := time.Now()
					_, err := clients[follower].Put(testContext(t), fmt.Sprintf("%d-%d", w, n), "v")
					mu.Lock()
					completed++
					longest = max(longest, time.Since(began))
					if err != nil {
						failed++
						t.Logf("after %v: %v", time.Since(began), err)
					}
					mu.Unlock()
				}
			})
		}

		written := func() int {
			mu.Lock()
			defer mu.Unlock()
			return completed
		}

		// until does not end the test, because the writers still run.
		until := func(description string, condition func() bool) {
			t.Helper()
			for deadline := time.Now().Add(time.Minute); !condition(); time.Sleep(5 * time.Millisecond) {
				if time.Now().After(deadline) {
					t.Errorf("not within a minute: %s", description)
					return
				}
			}
		}

		until("writes", func() bool { return written() >= 100 })
		c.Isolate(follower)
		until("the follower knows no leader", func() bool {
			status, err := clients[follower].Status(testContext(t), clients[follower].Endpoints()[0])
			return err == nil && status.Leader == 0
		})

		c.Heal()
		writtenAtHeal := written()
		until("writes again", func() bool { return written() >= writtenAtHeal+100 })
		stop()
		work.Wait()

		after, err := clients[leader].Status(testContext(t), clients[leader].Endpoints()[0])
		if err != nil {
			t.Fatal(err)
		}
		t.Logf("%d writes, the longest took %v; term %d, then %d", completed, longest, before.RaftTerm, after.RaftTerm)
		if failed > 0 {
			t.Errorf("%d writes failed, although the partition healed long before their deadline", failed)
		}
	})
}
