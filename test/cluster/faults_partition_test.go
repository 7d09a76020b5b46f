package cluster_test

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/memnet"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

var (
	rounds = flag.Int("rounds", 0, "rounds of the partition test; the default is 4, or 25 with TEST_LONG and without -short")
	seed   = flag.Uint64("seed", 1, "seed of the partition test's first round")
)

// register is one key with one writer, whose values only grow. Every read has
// to return at least what was acknowledged, or read by anybody, before it began.
type register struct {
	key       string
	acked     atomic.Int64 // newest value acknowledged or read
	attempted atomic.Int64 // newest value that may be in the store
}

// observe raises acked to v, unless it is already higher.
func (r *register) observe(v int64) {
	for {
		old := r.acked.Load()
		if v <= old || r.acked.CompareAndSwap(old, v) {
			return
		}
	}
}

// write tries the next value through one member. The comparison keeps a write
// of unknown outcome from taking effect after a later one.
func (r *register) write(ctx context.Context, c *clientv3.Client) {
	next := r.attempted.Add(1)
	value := fmt.Sprintf("%020d", next)
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	resp, err := c.Txn(ctx).If(clientv3.Compare(clientv3.Value(r.key), "<", value)).
		Then(clientv3.OpPut(r.key, value)).Commit()
	if err == nil && resp.Succeeded {
		r.observe(next)
	}
}

// read checks one linearizable read; it returns false if the read failed.
func (r *register) read(ctx context.Context, c *clientv3.Client) (ok bool, err error) {
	lowerBound := r.acked.Load()
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	resp, err := c.Get(ctx, r.key)
	if err != nil || len(resp.Kvs) == 0 {
		return false, nil
	}
	got, err := strconv.ParseInt(string(resp.Kvs[0].Value), 10, 64)
	if err != nil {
		return false, err
	}
	if upperBound := r.attempted.Load(); got < lowerBound || got > upperBound {
		return true, fmt.Errorf("stale read of %s: %d, after %d was acknowledged (newest tried %d)", r.key, got, lowerBound, upperBound)
	}
	r.observe(got)
	return true, nil
}

// compare checks one transaction that has only a compare; it returns false if the transaction failed.
func (r *register) compare(ctx context.Context, c *clientv3.Client) (ok bool, err error) {
	lowerBound := r.acked.Load()
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	isOlder := clientv3.Compare(clientv3.Value(r.key), "<", fmt.Sprintf("%020d", lowerBound))
	resp, err := c.Txn(ctx).If(isOlder).Commit()
	if err != nil {
		return false, nil
	}
	if resp.Succeeded {
		return true, fmt.Errorf("stale compare of %s: less than %d, which was acknowledged", r.key, lowerBound)
	}
	return true, nil
}

// Rounds of partition and heal under concurrent writes and reads: no read or compare is
// stale, nothing acknowledged is lost, and after each healing all members have
// the same history. A failing round is repeated with -seed.
func TestCluster_partitionRounds(t *testing.T) {
	n := cmp.Or(*rounds, testkit.Cases(4, 25))
	testcluster.Run(t, func(t *testing.T) { partitionRounds(t, *seed, *seed+uint64(n)) })
}

// partitionRounds runs one round for each seed in [first, end).
func partitionRounds(t *testing.T, first, end uint64) {
	c := testcluster.Start(t, 3, testcluster.Options{ElectionTimeout: 200 * time.Millisecond})
	c.SetLinks(memnet.Link{Latency: time.Millisecond})
	clients := clientPerMember(t, c)

	registers := make([]*register, 4)
	for i := range registers {
		registers[i] = &register{key: fmt.Sprintf("register-%d", i)}
		putThrough(t, clients[0], registers[i].key, fmt.Sprintf("%020d", 0))
	}

	for seed := first; seed < end; seed++ {
		reads, err := partitionRound(c, clients, registers, rand.New(rand.NewPCG(seed, 0)))
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		awaitEqual(t, c, clients, registers)
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
		t.Logf("seed %d: %d reads checked", seed, reads)
	}
}

func clientPerMember(t *testing.T, c *testcluster.Cluster) []*clientv3.Client {
	t.Helper()
	var out []*clientv3.Client
	for _, m := range c.Members {
		out = append(out, client(t, m.ClientURL))
	}
	return out
}

// partitionRound cuts links while writers and readers run, and heals them.
func partitionRound(c *testcluster.Cluster, clients []*clientv3.Client, registers []*register, rng *rand.Rand) (reads int64, err error) {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()

	var work sync.WaitGroup
	var checked atomic.Int64
	failed := make(chan error, 1)
	for i, r := range registers {
		memberRNG := rand.New(rand.NewPCG(rng.Uint64(), 1))
		work.Go(func() {
			for wait.For(ctx, time.Millisecond) {
				r.write(ctx, clients[memberRNG.IntN(len(clients))])
			}
		})

		reader := clients[i%len(clients)]
		for _, check := range []func(context.Context, *clientv3.Client) (bool, error){r.read, r.compare} {
			work.Go(func() {
				for wait.For(ctx, time.Millisecond) {
					ok, err := check(ctx, reader)
					if ok {
						checked.Add(1)
					}
					if err != nil {
						select {
						case failed <- err:
						default:
						}
					}
				}
			})
		}
	}

	for range 1 + rng.IntN(3) {
		cutRandomLinks(c, rng)
		time.Sleep(time.Duration(50+rng.IntN(400)) * time.Millisecond)
		c.Heal()
		time.Sleep(time.Duration(rng.IntN(150)) * time.Millisecond)
	}

	stop()
	work.Wait()
	select {
	case err = <-failed:
	default:
	}
	return checked.Load(), err
}

// cutRandomLinks takes down one link, or all links of one member, most often the leader's.
func cutRandomLinks(c *testcluster.Cluster, rng *rand.Rand) {
	n := len(c.Members)
	switch i := rng.IntN(n); rng.IntN(4) {
	case 0:
		c.Cut(i, (i+1)%n)
	case 1:
		c.Isolate(i)
	default:
		if leader := c.Leader(); leader >= 0 {
			i = leader
		}
		c.Isolate(i)
	}
}

// awaitEqual waits until every member reads every register's acknowledged
// value, then compares their histories.
func awaitEqual(t *testing.T, c *testcluster.Cluster, clients []*clientv3.Client, registers []*register) {
	t.Helper()
	ctx := testContext(t)
	for i := range clients {
		for _, r := range registers {
			for {
				ok, err := r.read(ctx, clients[i])
				if err != nil {
					t.Fatal(err)
				}
				if ok {
					break
				}
				if ctx.Err() != nil {
					t.Fatalf("member %d does not respond after healing", i)
				}
				time.Sleep(time.Millisecond)
			}
		}
	}

	awaitEqualHistory(t, c)
}

// A partitioned leader that has not stepped down yet must not serve linearizable reads, which could miss what the
// majority commits.
func TestCluster_cutOffLeaderConfirmsNothing(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{})
		clients := clientPerMember(t, c)
		putThrough(t, clients[0], "k", "old")

		oldLeader := c.AwaitLeader()
		c.Isolate(oldLeader)
		ctx, cancel := context.WithTimeout(context.Background(), 300*time.Millisecond)
		defer cancel()
		if resp, err := clients[oldLeader].Get(ctx, "k"); err == nil {
			t.Fatalf("a leader without a majority confirmed a read: %v", resp.Kvs)
		}
		if _, err := clients[oldLeader].Get(testContext(t), "k", clientv3.WithSerializable()); err != nil {
			t.Fatalf("serializable read without a majority: %v", err)
		}

		if _, err := clients[(oldLeader+1)%3].Put(testContext(t), "k", "new"); err != nil {
			t.Fatalf("write through the majority: %v", err)
		}

		read := make(chan string, 1)
		go func() {
			resp, err := clients[oldLeader].Get(testContext(t), "k")
			if err != nil {
				read <- err.Error()
				return
			}
			read <- string(resp.Kvs[0].Value)
		}()

		c.Heal()
		if got := <-read; got != "new" {
			t.Fatalf("the healed leader read %q", got)
		}
	})
}

// A partitioned follower answers a read-only transaction only if that has reads, and all of them are serializable.
func TestCluster_cutOffFollowerAnswersOnlySerializableTransactions(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{})
		follower := (c.AwaitLeader() + 1) % 3
		cl := client(t, c.Members[follower].ClientURL)
		putThrough(t, cl, "owner", "alice")
		c.Isolate(follower)

		isOwner := clientv3.Compare(clientv3.Value("owner"), "=", "alice")
		serializable := clientv3.OpGet("owner", clientv3.WithSerializable())
		for name, txn := range map[string]struct {
			then, otherwise []clientv3.Op
			answered        bool
		}{
			"no read":            {},
			"serializable reads": {then: []clientv3.Op{serializable}, answered: true},
			"only on failure":    {otherwise: []clientv3.Op{serializable}, answered: true},
			"mixed reads":        {then: []clientv3.Op{serializable}, otherwise: []clientv3.Op{clientv3.OpGet("owner")}},
		} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, err := cl.Txn(ctx).If(isOwner).Then(txn.then...).Else(txn.otherwise...).Commit()
			cancel()
			if answered := err == nil; answered != txn.answered {
				t.Errorf("%s: answered is %v, error %v", name, answered, err)
			}
		}
	})
}
