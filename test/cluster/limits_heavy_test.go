package cluster_test

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// heavyBatches is the number of batches of 4096 keys. The default makes per-key costs noticeable.
var heavyBatches = flag.Int("heavybatches", 12, "batches of 4096 keys that TestCluster_heavyRequests writes, three times")

// fillHeavy puts the keys heavy/0000000 and so on, 64 times 64 in a transaction, which is the most that
// --max-txn-ops allows.
func fillHeavy(t *testing.T, c *clientv3.Client, n int) {
	t.Helper()
	for i := 0; i < n; i += 64 * 64 {
		var outer []clientv3.Op
		for j := i; j < i+64*64; j += 64 {
			var inner []clientv3.Op
			for k := j; k < j+64; k++ {
				inner = append(inner, clientv3.OpPut(fmt.Sprintf("heavy/%07d", k), "value"))
			}
			outer = append(outer, clientv3.OpTxn(nil, inner, nil))
		}
		if _, err := c.Txn(testContext(t)).Then(outer...).Commit(); err != nil {
			t.Fatal(err)
		}
	}
}

// However expensive some clients' requests are to apply, no member stands for election, and other clients' puts
// continue. The timeout is long because three members in one process, on few busy processors, starve each other.
func TestCluster_heavyRequests(t *testing.T) {
	testcluster.RealTime(t, "checks that computation causes no election, and fake time stands still during computation")
	testkit.SkipUnlessLong(t)
	testkit.SkipIfShort(t, "writes many records on each member")

	heavyKeys := *heavyBatches * 64 * 64
	c := testcluster.Start(t, 3, testcluster.Options{ElectionTimeout: 5 * time.Second})
	leader := c.AwaitLeader()
	leaderClient := client(t, c.Members[leader].ClientURL)
	followerClient := client(t, c.Members[(leader+1)%3].ClientURL)

	terms := func() (out []uint64) {
		for _, m := range c.Members {
			status, err := leaderClient.Status(testContext(t), m.ClientURL)
			if err != nil {
				t.Fatal(err)
			}
			out = append(out, status.RaftTerm)
		}
		return out
	}

	fillHeavy(t, leaderClient, heavyKeys)
	before := terms()
	l := startLoad(t, followerClient, 4)
	compareAll := clientv3.Compare(clientv3.ModRevision("heavy/"), ">", 0).WithPrefix()
	rate, maxLatency := l.measure(func() {
		_, err := followerClient.Txn(testContext(t)).If(slices.Repeat([]clientv3.Cmp{compareAll}, 128)...).Then(clientv3.OpPut("x", "")).Commit()
		if !errors.Is(err, rpctypes.ErrTooManyOps) {
			t.Errorf("128 compares with all keys: %v", err)
		}

		resp, err := leaderClient.Txn(testContext(t)).If(compareAll).Then(clientv3.OpPut("x", ""), clientv3.OpGet("heavy/", clientv3.WithPrefix(),
			clientv3.WithSort(clientv3.SortByValue, clientv3.SortDescend))).Commit()
		if err != nil || len(resp.Responses[1].GetResponseRange().Kvs) != heavyKeys {
			t.Errorf("a read of all keys in a transaction: %v", err)
		}

		for _, opts := range [][]clientv3.OpOption{{clientv3.WithPrefix()}, {clientv3.WithPrefix(), clientv3.WithPrevKV()}} {
			rev := resp.Header.Revision
			deleted, err := followerClient.Delete(testContext(t), "heavy/", opts...)
			if err != nil || deleted.Deleted != int64(heavyKeys) || deleted.Header.Revision <= rev {
				t.Errorf("a deletion of all keys: %v", err)
			}
			fillHeavy(t, leaderClient, heavyKeys)
		}
	})

	if after := terms(); !slices.Equal(after, before) {
		t.Errorf("terms %v, before %v", after, before)
	}
	// Longer than anything above takes, and far less than 128 compares would.
	if t.Logf("%.0f puts/s concurrently, the longest %v", rate, maxLatency); maxLatency > 5*time.Second {
		t.Errorf("the longest put took %v", maxLatency)
	}

	l.stopAndWait()
	awaitEqualHistory(t, c)
}
