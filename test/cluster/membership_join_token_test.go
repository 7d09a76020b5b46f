package cluster_test

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// writeToken creates a join token and writes it to a file.
func writeToken(t *testing.T, client *clientv3.Client, path string, req *conclavepb.CreateJoinTokenRequest) {
	t.Helper()
	key, err := pki.NewJoinKey()
	if err != nil {
		t.Fatal(err)
	}
	req.Key, _ = key.Public().(ed25519.PublicKey)
	resp, err := conclavepb.NewPKIClient(client.ActiveConnection()).CreateJoinToken(testContext(t), req)
	if err != nil {
		t.Fatal(err)
	}
	if err := pki.NewJoinToken(key, resp).Write(path, time.Now()); err != nil {
		t.Fatal(err)
	}
}

// A fourth member joins with a token instead of the cluster secret, restarts without the token, and can redeem
// other tokens.
func TestJoinToken_fourthMember(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "m4.token")
		c, auditFile := startAudited(t, 3, "writes", testcluster.Options{Secure: true, Configure: func(i int, cfg *daemon.Config) {
			if i == 3 {
				cfg.ClusterSecretFile = ""
				cfg.JoinTokenFile = file
				cfg.InitialCluster = ""
				cfg.InitialClusterState = daemon.ClusterStateNew
			}
		}})

		cl := secureClient(t, c, "root")
		m := c.Extend()
		retryChange(t, "add "+m.Name, func(ctx context.Context) error { return errorOf(cl.MemberAdd(ctx, []string{m.PeerURL})) })
		writeToken(t, cl, file, &conclavepb.CreateJoinTokenRequest{Member: m.Name, PeerUrls: []string{m.PeerURL}})
		launchAll(m)
		joinerClient, err := testcluster.NewClient(t, clientv3.Config{Endpoints: []string{m.ClientURL}, TLS: c.ClientTLS("root"), DialTimeout: time.Minute})
		if err != nil {
			t.Fatal(err)
		}
		putThrough(t, joinerClient, "k", "v")

		// The used token is worthless if stolen.
		thiefDir := filepath.Join(t.TempDir(), "data")
		token, err := pki.LoadJoinToken(file)
		if err != nil {
			t.Fatal(err)
		}
		memberTokenID := token.ID()
		if _, err := (pki.JoinRequest{Dial: testcluster.Dialer(t), Token: token}).JoinAsMember(testContext(t), thiefDir); !errors.Is(err, pki.ErrJoin) {
			t.Errorf("a second use of the token: %v", err)
		}

		m.Stop()
		if err := os.Remove(file); err != nil {
			t.Fatal(err)
		}
		launchAll(m)
		if got, err := joinerClient.Get(testContext(t), "k"); err != nil || got.Count != 1 {
			t.Fatalf("after a restart: %v, %v", got, err)
		}

		// The member renews its own certificates, like members that have the secret.
		authority := conclavepb.NewPKIClient(joinerClient.ActiveConnection())
		id := m.Daemon.ID()
		validSerials := func() (serials []string) {
			list, err := authority.List(testContext(t), &conclavepb.ListRequest{})
			if err != nil {
				t.Fatal(err)
			}
			for _, r := range list.GetCertificates() {
				if r.GetMember() == id && r.GetProfile() == "peer" && r.GetRevoked() == 0 {
					serials = append(serials, r.GetSerial())
				}
			}
			return serials
		}

		oldSerials := validSerials()
		if _, err := authority.Revoke(testContext(t), &conclavepb.RevokeRequest{Member: id}); err != nil {
			t.Fatal(err)
		}
		testkit.Until(t, fmt.Sprint("a certificate that replaces ", oldSerials), func() bool { return len(validSerials()) > 0 })
		putThrough(t, joinerClient, "k", "v2")

		file = filepath.Join(t.TempDir(), "alice.token")
		writeToken(t, joinerClient, file, &conclavepb.CreateJoinTokenRequest{User: "alice"})
		if token, err = pki.LoadJoinToken(file); err != nil {
			t.Fatal(err)
		}
		// Redeem the token at the new member only.
		text, err := os.ReadFile(file)
		if err != nil || !strings.Contains(string(text), m.ClientURL) {
			t.Fatalf("the token does not name %s: %v", m.ClientURL, err)
		}
		out := certificate.OutputPaths(t.TempDir(), "alice")
		if _, err := (pki.JoinRequest{Dial: testcluster.Dialer(t), Token: token, URLs: []string{m.ClientURL}}).JoinAsClient(testContext(t), out, false); err != nil {
			t.Fatal(err)
		}

		c.Stop()
		var allRecords []map[string]any
		for i := range c.Members {
			records, _ := readAuditLog(t, auditFile(i))
			allRecords = append(allRecords, records...)
		}
		for _, want := range [][]string{
			{"decision", "allowed", "proof", "join-token", "id", memberTokenID, "name", m.Name},
			{"decision", "denied", "proof", "none", "id", memberTokenID},
			{"decision", "allowed", "proof", "join-token", "id", token.ID(), "cn", "alice"},
		} {
			if !hasRecord(allRecords, append(want, "rpc", pki.JoinProtocol)...) {
				t.Errorf("no record has %q", want)
			}
		}
	})
}

// An interrupted join resumes from its stored state, even if the token is no longer valid.
func TestJoinToken_interrupted(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "m2.token")
		c := testcluster.Start(t, 1, testcluster.Options{Secure: true, Configure: func(i int, cfg *daemon.Config) {
			cfg.StrictReconfigCheck = false
			if i == 1 {
				cfg.ClusterSecretFile = ""
				cfg.JoinTokenFile = file
				cfg.InitialCluster = ""
				cfg.InitialClusterState = daemon.ClusterStateNew
			}
		}})

		cl := secureClient(t, c, "root")
		m := c.Extend()
		retryChange(t, "add "+m.Name, func(ctx context.Context) error { return errorOf(cl.MemberAdd(ctx, []string{m.PeerURL})) })
		writeToken(t, cl, file, &conclavepb.CreateJoinTokenRequest{Member: m.Name, PeerUrls: []string{m.PeerURL}})

		token, err := pki.LoadJoinToken(file)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := (pki.JoinRequest{Dial: testcluster.Dialer(t), Token: token}).JoinAsMember(testContext(t), m.Dir); err != nil {
			t.Fatal(err)
		}

		if err := os.Remove(file); err != nil {
			t.Fatal(err)
		}
		launchAll(m)
	})
}
