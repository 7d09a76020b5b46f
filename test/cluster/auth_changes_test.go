package cluster_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// A watch is canceled when its user loses read permission or gets a new password, and delivers no later events.
// Other auth changes do not affect it.
func TestAuth_watchCanceledByRevocation(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{})
		setUpUsersOn(t, c)
		ctx := testContext(t)
		root := userClient(t, "root", c.Members[0].ClientURL)
		otherURL := c.Members[2].ClientURL

		for reason, revokeAccess := range map[string]func() error{
			"permission denied":  func() error { return errorOf(root.RoleRevokePermission(ctx, "a", "a/", "a0")) },
			"invalid auth token": func() error { return errorOf(root.UserChangePassword(ctx, "alice", "alice")) },
		} {
			_, err := root.RoleGrantPermission(ctx, "a", "a/", "a0", clientv3.PermissionType(clientv3.PermReadWrite))
			if err != nil {
				t.Fatal(err)
			}

			alice := userClient(t, "alice", otherURL)
			if r := <-alice.Watch(ctx, "a/", clientv3.WithFromKey()); !strings.Contains(fmt.Sprint(r.Err()), "permission denied") {
				t.Fatalf("watch outside the permitted range: %v", r.Err())
			}

			conn := dialGRPC(t, otherURL)
			watch, err := pb.NewWatchClient(conn).Watch(withToken(ctx, login(t, conn, "alice")))
			if err != nil {
				t.Fatal(err)
			}
			next := func() *pb.WatchResponse {
				t.Helper()
				r, err := watch.Recv()
				if err != nil {
					t.Fatal(err)
				}
				return r
			}

			if err := watch.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("a/"), RangeEnd: []byte("a0")}}}); err != nil {
				t.Fatal(err)
			}
			if r := next(); !r.Created || r.Canceled {
				t.Fatal(r)
			}

			if _, err := root.RoleGrantPermission(ctx, "a", "more", "", clientv3.PermissionType(clientv3.PermRead)); err != nil {
				t.Fatal(err)
			}
			if _, err := root.Put(ctx, "a/1", "seen"); err != nil {
				t.Fatal(err)
			}
			if r := next(); len(r.Events) != 1 {
				t.Fatal(r)
			}

			if err := revokeAccess(); err != nil {
				t.Fatal(err)
			}
			if _, err := root.Put(ctx, "a/1", "not to be seen"); err != nil {
				t.Fatal(err)
			}
			if r := next(); !r.Canceled || len(r.Events) != 0 || !strings.Contains(r.CancelReason, reason) {
				t.Errorf("after losing access: %v; want %s", r, reason)
			}
		}
	})
}

// Writes race with permission changes. Every member must store exactly the writes that were acknowledged.
func TestAuth_membersDecideAlike(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{})
		setUpUsersOn(t, c)
		root := userClient(t, "root", c.Members[0].ClientURL)

		done := make(chan struct{})
		var work sync.WaitGroup
		var mu sync.Mutex
		written := map[string]bool{}
		denied := 0
		for i, m := range c.Members {
			conn := dialGRPC(t, m.ClientURL)
			token := login(t, conn, "alice")
			work.Go(func() {
				for n := 0; ; n++ {
					select {
					case <-done:
						return
					default:
					}

					key := fmt.Sprintf("a/%d-%d", i, n)
					_, err := pb.NewKVClient(conn).Put(withToken(t.Context(), token), &pb.PutRequest{Key: []byte(key)})
					mu.Lock()
					switch text := status.Convert(err).Message(); {
					case err == nil:
						written[key] = true
					case strings.HasSuffix(text, "permission denied"), strings.HasSuffix(text, "revision of auth store is old"):
						denied++
					default:
						t.Errorf("%s: %v", key, err)
					}
					mu.Unlock()
				}
			})
		}

		for range 30 {
			if _, err := root.UserRevokeRole(testContext(t), "alice", "a"); err != nil {
				t.Error(err)
			}
			if _, err := root.UserGrantRole(testContext(t), "alice", "a"); err != nil {
				t.Error(err)
			}
		}
		close(done)
		work.Wait()

		for _, m := range c.Members {
			r, err := userClient(t, "root", m.ClientURL).Get(testContext(t), "a/", clientv3.WithPrefix(), clientv3.WithKeysOnly())
			if err != nil {
				t.Fatal(err)
			}
			for _, kv := range r.Kvs {
				if !written[string(kv.Key)] {
					t.Errorf("%s has %s, which was denied", m.Name, kv.Key)
				}
			}
			if len(r.Kvs) != len(written) {
				t.Errorf("%s has %d keys of %d that were written", m.Name, len(r.Kvs), len(written))
			}
		}
		if equal, state := c.Equal(); !equal {
			t.Error(state)
		}

		if len(written) == 0 || denied == 0 {
			t.Errorf("%d writes, %d denied: the test needs some of each", len(written), denied)
		}
		t.Logf("%d writes, %d denied", len(written), denied)
	})
}
