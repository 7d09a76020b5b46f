package cluster_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// A write in flight when the leader stops completes under the next leader, without an error, and is applied once.
func TestCluster_writesSurviveLeaderStop(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{})
		clients := clientPerMember(t, c)
		leader := c.AwaitLeader()

		ctx, stop := context.WithCancel(context.Background())
		defer stop()
		var wg sync.WaitGroup
		var mu sync.Mutex
		written := 0
		progress := make(chan struct{}, 1)
		for i := range clients {
			if i == leader {
				continue
			}
			wg.Go(func() {
				for n := 0; ctx.Err() == nil; n++ {
					if _, err := clients[i].Put(testContext(t), fmt.Sprintf("%d-%d", i, n), "v"); err != nil {
						t.Errorf("put through %s: %v", c.Members[i].Name, err)
						return
					}
					mu.Lock()
					written++
					mu.Unlock()
					select {
					case progress <- struct{}{}:
					default:
					}
				}
			})
		}

		c.Members[leader].Stop()
		awaitMore := func(more int) {
			mu.Lock()
			want := written + more
			mu.Unlock()
			timeout := time.After(time.Minute)
			for {
				mu.Lock()
				enough := written >= want
				mu.Unlock()
				if enough || t.Failed() {
					return
				}
				select {
				case <-progress:
				case <-timeout:
					t.Fatal("writes did not resume")
				}
			}
		}

		awaitMore(50)
		stop()
		wg.Wait()

		launchAll(c.Members[leader])
		resp, err := clients[leader].Get(testContext(t), "", withAllKeys()...)
		if err != nil {
			t.Fatal(err)
		}
		mu.Lock()
		defer mu.Unlock()
		if int(resp.Count) != written || resp.Header.Revision != int64(written)+1 {
			t.Fatalf("%d keys at revision %d after %d writes", resp.Count, resp.Header.Revision, written)
		}
	})
}

// All members stop and start again: the same keys at the same revisions.
func TestCluster_restartKeepsEverything(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{})
		clients := clientPerMember(t, c)
		for i := range 30 {
			putThrough(t, clients[i%3], fmt.Sprint(i%7), fmt.Sprint(i))
		}
		before, err := clients[0].Get(testContext(t), "", withAllKeys()...)
		if err != nil {
			t.Fatal(err)
		}

		c.Stop()
		for _, m := range c.Members {
			m.Launch()
		}
		for i, m := range c.Members {
			m.AwaitReady()
			after, err := clients[i].Get(testContext(t), "", withAllKeys()...)
			if err != nil {
				t.Fatal(err)
			}
			if fmt.Sprint(after.Kvs) != fmt.Sprint(before.Kvs) || after.Header.Revision != before.Header.Revision {
				t.Fatalf("%s after the restart: %v at %d, before: %v at %d", m.Name, after.Kvs, after.Header.Revision, before.Kvs, before.Header.Revision)
			}
		}
	})
}

// A member whose data directory was lost must not vote again under its ID.
func TestCluster_wipedMemberIsRefused(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{})
		wiped := c.Members[1]
		wiped.Stop()
		if err := os.RemoveAll(wiped.Dir); err != nil {
			t.Fatal(err)
		}

		wiped.Launch()
		err := wiped.AwaitExit()
		if err == nil || !strings.Contains(err.Error(), "with another data directory") || !strings.Contains(err.Error(), "conclave member readmit") {
			t.Fatalf("got %v", err)
		}
		if _, err := os.Stat(wiped.Dir); !os.IsNotExist(err) {
			t.Fatalf("a refused start left its directory: %v", err)
		}

		if _, err := client(t, c.Members[0].ClientURL).Put(testContext(t), "k", "v"); err != nil {
			t.Fatalf("the others: %v", err)
		}
	})
}

// A member that lost only its database and its log is refused too.
func TestCluster_lostStateIsRefused(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{})
		m := c.Members[1]
		m.Stop()
		for _, part := range []string{"wal", "snap"} {
			if err := os.RemoveAll(filepath.Join(m.Dir, "member", part)); err != nil {
				t.Fatal(err)
			}
		}
		if err := os.MkdirAll(filepath.Join(m.Dir, "member", "snap"), 0o700); err != nil {
			t.Fatal(err)
		}

		for _, empty := range []bool{false, true} {
			if empty { // an empty file counts as missing
				if err := os.WriteFile(filepath.Join(m.Dir, "member", "snap", "db"), nil, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			m.Launch()
			if err := m.AwaitExit(); err == nil || !strings.Contains(err.Error(), "has lost the database") || !strings.Contains(err.Error(), "--data-dir") {
				t.Fatalf("state file empty: %v; got %v", empty, err)
			}
		}

		if _, err := client(t, c.Members[0].ClientURL).Put(testContext(t), "k", "v"); err != nil {
			t.Fatalf("the others: %v", err)
		}
	})
}

// A member can restart if its first start failed while creating the state file, for example on a full disk.
func TestCluster_startThatMadeAnEmptyFile(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 1, testcluster.Options{})
		m := c.Members[0]
		launchAll(m)
		m.Stop()

		identity := filepath.Join(m.Dir, "member", "identity.json")
		raw, err := os.ReadFile(identity)
		if err != nil {
			t.Fatal(err)
		}
		fresh := strings.Replace(string(raw), `"started": true`, `"started": false`, 1)
		if fresh == string(raw) {
			t.Fatalf("the member is not marked as started: %s", raw)
		}

		for _, err := range []error{
			durable.WriteFile(identity, []byte(fresh), 0o600),
			os.RemoveAll(filepath.Join(m.Dir, "member", "wal")), os.Mkdir(filepath.Join(m.Dir, "member", "wal"), 0o700),
			os.WriteFile(filepath.Join(m.Dir, "member", "snap", "db"), nil, 0o600),
		} {
			if err != nil {
				t.Fatal(err)
			}
		}

		launchAll(m)
		putThrough(t, client(t, m.ClientURL), "k", "v")
	})
}

// A member that starts after the others have formed the cluster catches up.
func TestCluster_lateMember(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.Options{})
		c.Members[2].Launch()
		launchAll(c.Members[0])
		c.Members[2].AwaitReady()
		putThrough(t, client(t, c.Members[0].ClientURL), "k", "v")
		launchAll(c.Members[1])
		resp, err := client(t, c.Members[1].ClientURL).Get(testContext(t), "k")
		if err != nil || len(resp.Kvs) != 1 {
			t.Fatalf("the late member read %v, %v", resp, err)
		}
	})
}
