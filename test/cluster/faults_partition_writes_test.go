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
		clients := perMember(t, c)
		putThrough(t, clients[0], "k", "v")

		lead := c.AwaitLeader()
		f := (lead + 1) % 3
		before, err := clients[lead].Status(testContext(t), clients[lead].Endpoints()[0])
		if err != nil {
			t.Fatal(err)
		}

		ctx, stop := context.WithCancel(context.Background())
		var work sync.WaitGroup
		var mu sync.Mutex
		failed := 0
		longest := time.Duration(0)
		done := 0
		for w := range 16 {
			work.Go(func() {
				for n := 0; ctx.Err() == nil; n++ {
					began := time.Now()
					_, err := clients[f].Put(testContext(t), fmt.Sprintf("%d-%d", w, n), "v")
					mu.Lock()
					done++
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
			return done
		}

		// until does not end the test, because the writers still run.
		until := func(what string, is func() bool) {
			t.Helper()
			for limit := time.Now().Add(time.Minute); !is(); time.Sleep(5 * time.Millisecond) {
				if time.Now().After(limit) {
					t.Errorf("not within a minute: %s", what)
					return
				}
			}
		}

		until("writes", func() bool { return written() >= 100 })
		c.Isolate(f)
		until("the follower knows no leader", func() bool {
			status, err := clients[f].Status(testContext(t), clients[f].Endpoints()[0])
			return err == nil && status.Leader == 0
		})

		c.Heal()
		cut := written()
		until("writes again", func() bool { return written() >= cut+100 })
		stop()
		work.Wait()

		after, err := clients[lead].Status(testContext(t), clients[lead].Endpoints()[0])
		if err != nil {
			t.Fatal(err)
		}
		t.Logf("%d writes, the longest took %v; term %d, then %d", done, longest, before.RaftTerm, after.RaftTerm)
		if failed > 0 {
			t.Errorf("%d writes failed, although the partition healed long before their deadline", failed)
		}
	})
}
