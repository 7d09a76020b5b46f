package cluster_test

import (
	"errors"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// checkPermissionsEnforced checks a client of alice that knows only the replica, before and after she
// loses her role. She gets the role back.
func checkPermissionsEnforced(t *testing.T, root, alice *clientv3.Client) {
	t.Helper()
	ctx := testContext(t)
	wantLatestReads(t, root, alice, "a/1")
	for kind, read := range linearizableReads {
		if _, err := read(ctx, alice, "b"); !errors.Is(err, rpctypes.ErrPermissionDenied) {
			t.Errorf("%s without a permission: %v", kind, err)
		}
	}
	watch := createdWatch(ctx, t, alice, "a/1")
	putThrough(t, root, "a/1", "allowed")
	wantEvent(t, watch, "allowed")

	if _, err := root.UserRevokeRole(ctx, "alice", "a"); err != nil {
		t.Fatal(err)
	}
	for kind, read := range linearizableReads {
		if _, err := read(ctx, alice, "a/1"); !errors.Is(err, rpctypes.ErrPermissionDenied) {
			t.Errorf("%s after the role was revoked: %v", kind, err)
		}
	}
	putThrough(t, root, "a/1", "secret")
	if resp, open := <-watch; open || ctx.Err() != nil { // etcd's client closes the channel of a canceled watch
		t.Errorf("the watch was not canceled with the role: %v, %v", resp.Events, ctx.Err())
	}
	if _, err := root.UserGrantRole(ctx, "alice", "a"); err != nil {
		t.Fatal(err)
	}
	wantLatestReads(t, root, alice, "a/1")
}

func TestReplica_password(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{Configure: serveAsLearner})
		m := addLearner(t, c)
		setUpUsers(t, client(t, c.Members[0].ClientURL))
		root := userClient(t, "root", c.Members[0].ClientURL)
		alice := userClient(t, "alice", m.ClientURL)
		if _, err := client(t, m.ClientURL).Get(testContext(t), "a/1"); !errors.Is(err, rpctypes.ErrUserEmpty) {
			t.Errorf("a read without a user: %v", err)
		}
		checkPermissionsEnforced(t, root, alice)

		if _, err := root.UserChangePassword(testContext(t), "alice", "another password"); err != nil {
			t.Fatal(err)
		}
		if _, err := alice.Get(testContext(t), "a/1"); err == nil {
			t.Error("the previous password and its token are still accepted")
		}

		// A partitioned replica cannot learn of revocations, so it stops serving serializable reads too.
		conn := dialGRPC(t, m.ClientURL)
		token := login(t, conn, "root")
		awaitReadCode(t, conn, token, codes.OK)
		c.Isolate(m.Index)
		awaitReadCode(t, conn, token, codes.Unavailable)
	})
}

func TestReplica_certificate(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{Secure: true, Configure: serveAsLearner})
		m := addLearner(t, c)
		root := clientWith(t, c.ClientTLS("root"), c.Members[0].ClientURL)
		setUpUsers(t, root)
		time.Sleep(time.Second) // the replica identifies callers only once it has applied that; see setUpUsersOn
		settings := c.ClientTLS("alice")
		checkPermissionsEnforced(t, root, clientWith(t, settings, m.ClientURL))

		addr := daemon.MustParseURLs(m.ClientURL)[0].Host
		conn := openConnection(t, addr, settings)
		revoke := &conclavepb.RevokeRequest{Certificate: settings.Certificates[0].Certificate[0]}
		if _, err := conclavepb.NewPKIClient(root.ActiveConnection()).Revoke(testContext(t), revoke); err != nil {
			t.Fatal(err)
		}
		if staysOpen(conn, time.Minute) || handshakeAgain(t, addr, settings) == nil {
			t.Error("the replica still accepts the revoked certificate")
		}
	})
}
