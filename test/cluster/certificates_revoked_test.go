package cluster_test

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"os"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// openConnection opens a connection and reads one response from it.
func openConnection(t *testing.T, addr string, cfg *tls.Config) *tls.Conn {
	t.Helper()
	conn, err := testcluster.DialTLS(t, addr, cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	request := "GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n"
	if cfg.NextProtos != nil {
		request = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00" // the HTTP/2 preface and an empty SETTINGS frame
	}
	if _, err := io.WriteString(conn, request); err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Read(make([]byte, 4096)); err != nil {
		t.Fatalf("%s: %v", addr, err)
	}
	return conn
}

// staysOpen reports whether a connection stays open until the timeout.
func staysOpen(conn *tls.Conn, timeout time.Duration) bool {
	_ = conn.SetReadDeadline(time.Now().Add(timeout))
	_, err := io.Copy(io.Discard, conn)
	return errors.Is(err, os.ErrDeadlineExceeded)
}

// Revoking a certificate closes its connections on every listener of every member, and new ones are rejected.
func TestRevoked_rejectedByEveryListener(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		metrics := testkit.Ports(t, 3)
		httpPort := testkit.Ports(t, 1)
		c := testcluster.Start(t, 3, testcluster.Options{Secure: true, Configure: func(i int, cfg *daemon.Config) {
			cfg.ListenMetricsURLs = daemon.MustParseURLs("https://127.0.0.1:" + metrics[i])
			if i == 2 { // gRPC alone on the client port
				cfg.ListenClientHTTPURLs = daemon.MustParseURLs("https://127.0.0.1:" + httpPort[0])
			}
		}})
		alice := c.ClientTLS("alice")
		bob := c.ClientTLS("bob")

		h2 := func(cfg *tls.Config) *tls.Config {
			cfg = cfg.Clone()
			cfg.NextProtos = []string{"h2"}
			return cfg
		}

		type port struct {
			addr string
			form func(*tls.Config) *tls.Config
		}
		http1 := func(cfg *tls.Config) *tls.Config { return cfg }
		ports := []port{{"127.0.0.1:" + httpPort[0], http1}}
		for i, m := range c.Members {
			addr := daemon.MustParseURLs(m.ClientURL)[0].Host
			ports = append(ports, port{"127.0.0.1:" + metrics[i], http1}, port{addr, h2})
			if i != 2 {
				ports = append(ports, port{addr, http1})
			}
		}

		var aliceConns, bobConns []*tls.Conn
		for _, p := range ports {
			aliceConns = append(aliceConns, openConnection(t, p.addr, p.form(alice)))
			bobConns = append(bobConns, openConnection(t, p.addr, p.form(bob)))
		}

		admin := conclavepb.NewPKIClient(secureClient(t, c, "root").ActiveConnection())
		began := time.Now()
		if _, err := admin.Revoke(testContext(t), &conclavepb.RevokeRequest{Certificate: alice.Certificates[0].Certificate[0]}); err != nil {
			t.Fatal(err)
		}
		for i, conn := range aliceConns {
			if staysOpen(conn, time.Minute) {
				t.Errorf("%s kept the connection open", ports[i].addr)
			}
		}
		t.Logf("all connections closed after %v", time.Since(began).Round(time.Millisecond))

		for i, conn := range bobConns {
			if !staysOpen(conn, 10*time.Millisecond) {
				t.Errorf("%s: the connection of another user was closed", ports[i].addr)
			}
			if err := handshakeAgain(t, ports[i].addr, alice); err == nil {
				t.Errorf("%s accepts the revoked certificate", ports[i].addr)
			}
		}
	})
}

// handshakeAgain opens a connection and waits for a response: with TLS 1.3 a refusal comes after the handshake.
func handshakeAgain(t *testing.T, addr string, cfg *tls.Config) error {
	conn, err := testcluster.DialTLS(t, addr, cfg)
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = fmt.Fprint(conn, "GET /version HTTP/1.0\r\n\r\n")
	if err == nil {
		_, err = conn.Read(make([]byte, 1))
	}
	return err
}

// A member whose certificate is revoked issues itself a new one and stays in the cluster, even if it was down at
// the time.
func TestRevoked_memberRejoins(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{Secure: true})
		admin := secureClient(t, c, "root")
		admin.SetEndpoints(c.Members[0].ClientURL) // this member keeps running
		authority := conclavepb.NewPKIClient(admin.ActiveConnection())

		for i, m := range c.Members[1:] {
			id := m.Daemon.ID()
			isDown := i == 1
			testkit.Until(t, "the certificate of "+m.Name+" to be in the inventory", func() bool {
				list, err := authority.List(testContext(t), &conclavepb.ListRequest{})
				if err != nil {
					t.Fatal(err)
				}
				for _, r := range list.GetCertificates() {
					if r.GetMember() == id && r.GetProfile() == "peer" {
						return true
					}
				}
				return false
			})

			if isDown {
				m.Stop()
			}
			if _, err := authority.Revoke(testContext(t), &conclavepb.RevokeRequest{Member: id}); err != nil {
				t.Fatal(err)
			}
			if isDown {
				launchAll(m)
			}

			putThrough(t, admin, m.Name, "after")
			// The member serves the read once it has applied the write.
			direct := dialer(t, c)(m.ClientURL)
			if resp, err := direct.Get(testContext(t), m.Name); err != nil || len(resp.Kvs) != 1 {
				t.Fatalf("%s after its certificate was revoked: %v, %v", m.Name, resp, err)
			}
		}
	})
}

// The certificate of a deleted user is useless for a new user with the same name.
func TestRevoked_nameOfADeletedUser(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{Secure: true})
		root := secureClient(t, c, "root")
		alice := secureClient(t, c, "alice")
		ctx := testContext(t)
		must := func(_ any, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		addUser := func(name string) {
			t.Helper()
			must(root.UserAdd(ctx, name, "secret"))
			must(root.UserGrantRole(ctx, name, "root"))
		}

		must(root.RoleAdd(ctx, "root"))
		must(root.UserAdd(ctx, "root", "secret"))
		must(root.UserGrantRole(ctx, "root", "root"))
		addUser("alice")
		must(root.AuthEnable(ctx))
		must(alice.Get(ctx, "x"))

		must(root.UserDelete(ctx, "alice"))
		addUser("alice")
		if _, err := alice.Get(ctx, "x"); !errors.Is(err, rpctypes.ErrUserEmpty) {
			t.Errorf("the certificate of the deleted user: %v", err)
		}

		// A watch is canceled too, although it never sees a state in which authentication is on and the user is missing.
		addUser("bob")
		events := secureClient(t, c, "bob").Watch(ctx, "x", clientv3.WithCreatedNotify())
		must(nil, new(<-events).Err())
		must(root.AuthDisable(ctx))
		must(root.UserDelete(ctx, "bob"))
		addUser("bob")
		must(root.AuthEnable(ctx))
		must(root.Put(ctx, "x", "secret"))
		if got := <-events; len(got.Events) > 0 || ctx.Err() != nil { // the client closes the channel
			t.Errorf("the watch of the deleted user: %+v", got)
		}
	})
}
