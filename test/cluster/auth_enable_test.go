package cluster_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/testkit/memnet"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// A follower learns that authentication is enabled only while it serves the request. The request must be
// authorized for the user of its certificate, and take effect once.
func TestAuth_certificateOnFollowerJustAfterEnable(t *testing.T) {
	get := func(ctx context.Context, c *clientv3.Client) error {
		_, err := c.Get(ctx, "a/1")
		return err
	}
	create := func(ctx context.Context, c *clientv3.Client) error {
		isNew := clientv3.Compare(clientv3.Version("a/1"), "=", 0)
		resp, err := c.Txn(ctx).If(isNew).Then(clientv3.OpPut("a/1", "v")).Commit()
		if err == nil && !resp.Succeeded {
			return errors.New("the transaction took effect twice")
		}
		return err
	}
	grant := func(ctx context.Context, c *clientv3.Client) error {
		_, err := c.Grant(ctx, 60)
		return err
	}
	listUsers := func(ctx context.Context, c *clientv3.Client) error {
		_, err := c.UserList(ctx)
		return err
	}
	addUser := func(ctx context.Context, c *clientv3.Client) error {
		if _, err := c.UserAdd(ctx, "bob", "secret"); err != nil {
			return err
		}
		_, err := c.Authenticate(ctx, "bob", "secret")
		return err
	}
	changePassword := func(ctx context.Context, c *clientv3.Client) error {
		if _, err := c.UserChangePassword(ctx, "alice", "secret"); err != nil {
			return err
		}
		_, err := c.Authenticate(ctx, "alice", "secret")
		return err
	}

	for _, tc := range []struct {
		name, user string
		request    func(context.Context, *clientv3.Client) error
		want       error
	}{
		{"read", "alice", get, nil},
		{"write", "alice", create, nil},
		{"lease", "alice", grant, nil},
		{"list of users", "root", listUsers, nil},
		{"new user", "root", addUser, nil},
		{"new password", "root", changePassword, nil},
		{"forbidden read", "poor", get, rpctypes.ErrPermissionDenied},
		{"forbidden write", "poor", create, rpctypes.ErrPermissionDenied},
		{"forbidden list of users", "alice", listUsers, rpctypes.ErrPermissionDenied},
		{"forbidden new user", "alice", addUser, rpctypes.ErrPermissionDenied},
	} {
		t.Run(tc.name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				client := clientOfLaggingFollower(t, tc.user)
				if err := tc.request(testContext(t), client); !errors.Is(err, tc.want) {
					t.Errorf("got %v, want %v", err, tc.want)
				}
			})
		})
	}
}

// clientOfLaggingFollower enables authentication in a new cluster, and returns a client of a follower that does not
// know that yet.
func clientOfLaggingFollower(t *testing.T, user string) *clientv3.Client {
	t.Helper()
	c := testcluster.Start(t, 3, testcluster.Options{Secure: true})
	leader := c.Members[c.AwaitLeader()]
	follower := c.Members[(leader.Index+1)%3]

	client := clientWith(t, c.ClientTLS(user), follower.ClientURL)
	if _, err := client.Get(testContext(t), "connect"); err != nil {
		t.Fatal(err)
	}

	c.SetLink(leader, follower, memnet.Link{Latency: 200 * time.Millisecond})
	setUpUsers(t, clientWith(t, c.ClientTLS("root"), leader.ClientURL))
	if _, err := client.Get(testContext(t), "forbidden", clientv3.WithSerializable()); err != nil {
		t.Fatalf("the follower is not behind: %v", err)
	}
	return client
}
