//go:build interop

package cluster_test

import (
	"fmt"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// The hash at each revision equals etcd's, before and after a compaction at that revision.
func TestHashKV_answersAsEtcdAroundCompactions(t *testing.T) {
	t.Parallel()
	ours, _, theirs, _ := startBesideEtcd(t)
	clients := []*clientv3.Client{ours.Client(), theirs.Client()}

	hash := func(c *clientv3.Client, rev int64) string {
		h, err := c.HashKV(t.Context(), c.Endpoints()[0], rev)
		if err != nil {
			return err.Error()
		}
		return fmt.Sprintf("%d at %d, compacted %d, of %d", h.Hash, h.HashRevision, h.CompactRevision, h.Header.Revision)
	}

	expectSameHashes := func(when string) {
		t.Helper()
		for rev := range int64(9) {
			if got, want := hash(clients[0], rev), hash(clients[1], rev); got != want {
				t.Errorf("%s, revision %d: %s, etcd %s", when, rev, got, want)
			}
		}
	}

	for _, c := range clients {
		for _, op := range []clientv3.Op{
			clientv3.OpPut("key0", "1"), clientv3.OpPut("key0", "2"), clientv3.OpDelete("key0"),
			clientv3.OpPut("key0", "3"), clientv3.OpPut("key0", "4"), clientv3.OpPut("key1", "5"),
		} {
			if _, err := c.Do(t.Context(), op); err != nil {
				t.Fatal(err)
			}
		}
	}

	before := hash(clients[0], 4)
	expectSameHashes("before")

	for _, rev := range []int64{4, 6} {
		for _, c := range clients {
			if _, err := c.Compact(t.Context(), rev, clientv3.WithCompactPhysical()); err != nil {
				t.Fatal(err)
			}
		}
		expectSameHashes(fmt.Sprintf("after a compaction at %d", rev))
		if got := hash(clients[0], 4); got != before {
			t.Errorf("after a compaction at %d: %s, before %s", rev, got, before)
		}
	}
}
