package cluster_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// A token in use stays valid on all members. An idle token expires.
func TestAuth_idleTokensExpire(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		const ttl = 4 // seconds
		c := testcluster.Start(t, 3, testcluster.Options{Configure: func(_ int, cfg *daemon.Config) { cfg.AuthTokenTTL = ttl }})
		setUpUsersOn(t, c)
		conns := []*grpc.ClientConn{dialGRPC(t, c.Members[0].ClientURL), dialGRPC(t, c.Members[1].ClientURL), dialGRPC(t, c.Members[2].ClientURL)}
		token := login(t, conns[0], "alice")
		idle := login(t, conns[0], "poor")
		use := func(i int, token string) error {
			_, err := pb.NewKVClient(conns[i]).Range(withToken(testContext(t), token), &pb.RangeRequest{Key: []byte("a/1")})
			return err
		}

		for begun, n := time.Now(), 0; time.Since(begun) < 3*ttl*time.Second; n++ {
			if err := use(n%3, token); err != nil {
				t.Fatalf("after %v of use: %v", time.Since(begun), err)
			}
			time.Sleep(100 * time.Millisecond) // time must pass beyond the TTL
		}
		if err := use(1, idle); status.Code(err) != codes.Unauthenticated {
			t.Errorf("idle token: %v", err)
		}

		time.Sleep((ttl + 1) * time.Second)
		if err := use(2, token); status.Code(err) != codes.Unauthenticated {
			t.Errorf("a token that is no longer used: %v", err)
		}
	})
}

// A member with only the public key verifies JWTs that another member signed. A token becomes invalid when its
// user's permissions change, but not when another user's do.
func TestAuth_jwt(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			t.Fatal(err)
		}

		write := func(name, kind string, der []byte, err error) string {
			t.Helper()
			path := filepath.Join(t.TempDir(), name)
			if err == nil {
				err = os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
			return path
		}

		der, err := x509.MarshalPKCS8PrivateKey(key)
		private := write("key.pem", "PRIVATE KEY", der, err)
		der, err = x509.MarshalPKIXPublicKey(key.Public())
		public := write("pub.pem", "PUBLIC KEY", der, err)

		c := testcluster.Start(t, 3, testcluster.Options{Configure: func(i int, cfg *daemon.Config) {
			cfg.AuthToken = "jwt,sign-method=ES256,pub-key=" + public
			if i == 0 {
				cfg.AuthToken = "jwt,sign-method=ES256,priv-key=" + private
			}
		}})
		setUpUsersOn(t, c)
		signer := dialGRPC(t, c.Members[0].ClientURL)
		token := login(t, signer, "alice")

		put := func(i int) error {
			_, err := pb.NewKVClient(dialGRPC(t, c.Members[i].ClientURL)).Put(withToken(testContext(t), token), &pb.PutRequest{Key: []byte("a/1")})
			return err
		}
		for i := range c.Members {
			if err := put(i); err != nil {
				t.Fatal(err)
			}
		}

		if _, err := pb.NewAuthClient(dialGRPC(t, c.Members[1].ClientURL)).Authenticate(testContext(t), &pb.AuthenticateRequest{Name: "alice", Password: "alice"}); err == nil {
			t.Error("a member without a private key issued a token")
		}

		root := withToken(testContext(t), login(t, signer, "root"))
		auth := pb.NewAuthClient(signer)
		if _, err := auth.UserChangePassword(root, &pb.AuthUserChangePasswordRequest{Name: "poor", Password: "new"}); err != nil {
			t.Fatal(err)
		}
		for i := range c.Members {
			if err := put(i); err != nil {
				t.Errorf("after a change of another user: %v", err)
			}
		}

		if _, err := auth.UserChangePassword(root, &pb.AuthUserChangePasswordRequest{Name: "alice", Password: "alice"}); err != nil {
			t.Fatal(err)
		}
		for i := range c.Members {
			if err := put(i); status.Convert(err).Message() != "etcdserver: revision of auth store is old" {
				t.Errorf("after a change of the password: %v", err)
			}
		}

		if token = login(t, signer, "alice"); put(2) != nil {
			t.Error("the new token was rejected")
		}
	})
}

// Tokens are valid on every member, even after a full restart, until the user's password changes.
func TestAuth_tokensLast(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{})
		setUpUsersOn(t, c)

		token := login(t, dialGRPC(t, c.Members[0].ClientURL), "alice")
		if secondToken := login(t, dialGRPC(t, c.Members[0].ClientURL), "alice"); secondToken != token {
			t.Error("a second login did not return the existing token")
		}

		put := func(m *testcluster.Member) error {
			_, err := pb.NewKVClient(dialGRPC(t, m.ClientURL)).Put(withToken(testContext(t), token), &pb.PutRequest{Key: []byte("a/1")})
			return err
		}
		for _, m := range c.Members {
			if err := put(m); err != nil {
				t.Fatal(err)
			}
		}

		c.Stop()
		launchAll(c.Members...)
		for _, m := range c.Members {
			if err := put(m); err != nil {
				t.Errorf("after a restart: %v", err)
			}
		}

		root := userClient(t, "root", c.Members[1].ClientURL)
		if _, err := root.RoleAdd(testContext(t), "unrelated"); err != nil {
			t.Fatal(err)
		}
		if err := put(c.Members[2]); err != nil {
			t.Errorf("after an unrelated change: %v", err)
		}

		if _, err := root.UserChangePassword(testContext(t), "alice", "alice"); err != nil {
			t.Fatal(err)
		}
		for _, m := range c.Members {
			err := put(m)
			if status.Convert(err).Message() == rpctypes.ErrAuthOldRevision.Error() {
				continue // this member had not applied the change yet, but the put was checked when it was applied
			}
			if status.Code(err) != codes.Unauthenticated {
				t.Errorf("with a token of the old password: %v", err)
			}
		}
	})
}
