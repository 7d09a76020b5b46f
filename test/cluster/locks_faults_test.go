package cluster_test

import (
	"context"
	"fmt"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/pb/lockpb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// A client that waits for a lock through a follower keeps its place while a new leader is
// elected. An observer keeps its view.
func TestLocks_leaderChange(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{})
		clients := clientPerMember(t, c)
		leader := leaderOf(t, c, clients)
		follower := (leader + 1) % 3
		cl := clients[follower]
		conn := clients[follower].ActiveConnection()
		locks := lockpb.NewLockClient(conn)
		elections := lockpb.NewElectionClient(conn)

		grantLease := func() int64 {
			granted, err := cl.Grant(testContext(t), 600)
			if err != nil {
				t.Fatal(err)
			}
			return int64(granted.ID)
		}

		holder, err := locks.Lock(testContext(t), &lockpb.LockRequest{Name: []byte("l"), Lease: grantLease()})
		if err != nil {
			t.Fatal(err)
		}
		observed, err := elections.Observe(testContext(t), &lockpb.LeaderRequest{Name: []byte("l")})
		if err != nil {
			t.Fatal(err)
		}
		if resp, err := observed.Recv(); err != nil || string(resp.Kv.Key) != string(holder.Key) {
			t.Fatalf("observed %v, %v", resp, err)
		}

		type answer struct {
			resp *lockpb.LockResponse
			err  error
		}
		waiterDone := make(chan answer, 1)
		waiterLease := grantLease()
		ctx := testContext(t)
		go func() {
			resp, err := locks.Lock(ctx, &lockpb.LockRequest{Name: []byte("l"), Lease: waiterLease})
			waiterDone <- answer{resp, err}
		}()
		testkit.Until(t, "two in the queue", func() bool { return countOf(ctx, cl, "l/") == 2 })

		c.Members[leader].Stop()
		if _, err := locks.Unlock(testContext(t), &lockpb.UnlockRequest{Key: holder.Key}); err != nil {
			t.Fatal(err)
		}
		waiter := <-waiterDone
		if want := fmt.Sprintf("l/%x", waiterLease); waiter.err != nil || string(waiter.resp.Key) != want {
			t.Fatalf("the waiter got %v, %v, want %s", waiter.resp, waiter.err, want)
		}
		if resp, err := observed.Recv(); err != nil || string(resp.Kv.Key) != string(waiter.resp.Key) {
			t.Errorf("observed %v, %v", resp, err)
		}
	})
}

// countOf returns the number of keys with a prefix, or -1 on error.
func countOf(ctx context.Context, cl *clientv3.Client, prefix string) int64 {
	resp, err := cl.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
	if err != nil {
		return -1
	}
	return resp.Count
}

// leaderOf returns the index of the member that leads.
func leaderOf(t *testing.T, c *testcluster.Cluster, clients []*clientv3.Client) (lead int) {
	t.Helper()
	testkit.Until(t, "a leader", func() bool {
		for i, m := range c.Members {
			status, err := clients[i].Status(testContext(t), m.ClientURL)
			if err == nil && status.Leader == status.Header.MemberId {
				lead = i
				return true
			}
		}
		return false
	})
	return lead
}

// An observer sees no value that is proclaimed after it loses read permission.
func TestLocks_observerLosesThePermission(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{})
		setUpUsers(t, client(t, c.Members[0].ClientURL))
		ctx := testContext(t)
		root := userClient(t, "root", c.Members[0].ClientURL)
		conn := dialGRPC(t, c.Members[0].ClientURL)
		elections := lockpb.NewElectionClient(conn)

		asRoot := withToken(ctx, login(t, conn, "root"))
		campaign, err := elections.Campaign(asRoot, &lockpb.CampaignRequest{Name: []byte("a"), Value: []byte("first")})
		if err != nil {
			t.Fatal(err)
		}
		observed, err := elections.Observe(withToken(ctx, login(t, conn, "alice")), &lockpb.LeaderRequest{Name: []byte("a")})
		if err != nil {
			t.Fatal(err)
		}
		if resp, err := observed.Recv(); err != nil || string(resp.Kv.Value) != "first" {
			t.Fatalf("%v, %v", resp, err)
		}

		if _, err := root.RoleRevokePermission(ctx, "a", "a/", "a0"); err != nil {
			t.Fatal(err)
		}
		if _, err := elections.Proclaim(asRoot, &lockpb.ProclaimRequest{Leader: campaign.Leader, Value: []byte("not to be seen")}); err != nil {
			t.Fatal(err)
		}

		resp, err := observed.Recv()
		if s := status.Convert(err); s.Code() != codes.PermissionDenied {
			t.Errorf("after the revocation: %v, %v", resp, err)
		}
	})
}

// A waiter that loses the permission leaves the queue, although it may no longer delete its key.
func TestLocks_waiterLosesThePermission(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{})
		setUpUsers(t, client(t, c.Members[0].ClientURL))
		ctx := testContext(t)
		conn := dialGRPC(t, c.Members[0].ClientURL)
		root := userClient(t, "root", c.Members[0].ClientURL)
		locks := lockpb.NewLockClient(conn)
		asRoot := withToken(ctx, login(t, conn, "root"))
		asAlice := withToken(ctx, login(t, conn, "alice"))

		queued := func() int64 {
			resp, err := root.Get(ctx, "a/", clientv3.WithPrefix(), clientv3.WithCountOnly())
			if err != nil {
				t.Fatal(err)
			}
			return resp.Count
		}

		held, err := locks.Lock(asRoot, &lockpb.LockRequest{Name: []byte("a")})
		if err != nil {
			t.Fatal(err)
		}
		lease, err := root.Grant(ctx, 600)
		if err != nil {
			t.Fatal(err)
		}
		results := make(chan error, 2)
		for _, id := range []int64{0, int64(lease.ID)} {
			go func() { results <- errorOf(locks.Lock(asAlice, &lockpb.LockRequest{Name: []byte("a"), Lease: id})) }()
		}
		testkit.Until(t, "two waiters", func() bool { return queued() == 3 })

		if _, err := root.RoleRevokePermission(ctx, "a", "a/", "a0"); err != nil {
			t.Fatal(err)
		}
		if _, err := locks.Unlock(asRoot, &lockpb.UnlockRequest{Key: held.Key}); err != nil {
			t.Fatal(err)
		}

		for range 2 {
			if err := <-results; status.Convert(err).Message() != "etcdserver: revision of auth store is old" {
				t.Fatalf("a waiter without the permission: %v", err)
			}
		}
		if n := queued(); n != 0 {
			t.Errorf("%d keys still block the lock", n)
		}
	})
}
