package cluster_test

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/host/recovery"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/vault"
)

// acceptsClient reports whether a port accepts a client with the given certificate.
func acceptsClient(t *testing.T, url string, config *tls.Config) bool {
	client := testcluster.HTTPClient(t, config)
	client.Timeout = time.Minute
	resp, err := client.Get(url + "/version")
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	return resp.StatusCode == http.StatusOK
}

// Copies of an evicted host's disk, host key and secret file give no access to any port of any member.
func TestTrust_evictedDiskGrantsNoAccess(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{Secure: true})
		admin := secureClient(t, c, "root")
		evicted := c.Members[(c.AwaitLeader()+1)%3]
		ids := make([]uint64, 0, 3)
		for _, m := range c.Members {
			ids = append(ids, m.Daemon.ID())
		}

		ca := conclavepb.NewPKIClient(admin.ActiveConnection())
		keys := vault.Keychain{}
		testkit.Until(t, "the host key to decrypt the CA keys", func() (ok bool) {
			if host, err := vault.LoadHostKey(evicted.HostKeyFile()); err == nil {
				keys.Host = host
				_, err = pki.ClientAuthority(evicted.Dir, keys)
				ok = err == nil
			}
			return ok
		})

		// Recover both CAs from a copy of the disk, as a thief could.
		copied := filepath.Join(t.TempDir(), "disk")
		evicted.Stop()
		if err := os.CopyFS(copied, os.DirFS(evicted.Dir)); err != nil {
			t.Fatal(err)
		}
		clientCA, err := pki.ClientAuthority(copied, keys)
		if err != nil {
			t.Fatal(err)
		}
		peerCA, err := pki.PeerAuthority(copied, keys)
		if err != nil {
			t.Fatal(err)
		}

		stolen := map[string]*tls.Config{}
		addStolen := func(name string, certs ...tls.Certificate) {
			stolen[name] = &tls.Config{InsecureSkipVerify: true, Certificates: certs}
		}
		addStolen("root, by the stolen CA", testcluster.IssueCert(t, clientCA, certificate.Request{Profile: certificate.ProfileClient, CN: "root"}))
		for _, id := range ids {
			addStolen(fmt.Sprintf("member %x, by the stolen CA", id), testcluster.IssueCert(t, peerCA, certificate.Request{Profile: certificate.ProfilePeer, Member: id, Hosts: []string{"127.0.0.1"}}))
		}
		peerCert, err := tls.LoadX509KeyPair(filepath.Join(copied, "pki", "peer.pem"), filepath.Join(copied, "pki", "peer.pem"))
		if err != nil {
			t.Fatal(err)
		}
		addStolen("its own certificate", peerCert)

		remaining := slices.DeleteFunc(slices.Clone(c.Members), func(m *testcluster.Member) bool { return m == evicted })
		if !acceptsClient(t, remaining[0].ClientURL, stolen["root, by the stolen CA"]) || !acceptsClient(t, remaining[0].PeerURL, stolen["its own certificate"]) {
			t.Fatal("the stolen credentials do not work even before the eviction")
		}
		// The eviction revokes the caller's certificate too, so its connection may close before the response.
		_, err = ca.Evict(testContext(t), &conclavepb.EvictRequest{Member: ids[evicted.Index], Confirmed: true, RevokeOwn: true})
		if err != nil && status.Code(err) != codes.Unavailable {
			t.Fatal(err)
		}

		for _, m := range remaining {
			for name, config := range stolen {
				for port, u := range map[string]string{"client": m.ClientURL, "peer": m.PeerURL} {
					testkit.Until(t, fmt.Sprintf("%s is refused on the %s port of %s", name, port, m.Name), func() bool {
						return !acceptsClient(t, u, config)
					})
				}
			}
		}
	})
}

// A member that is stopped does not get the new CAs, so the quorum would be lost permanently.
func TestTrust_evictionKeepsTheQuorum(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{Secure: true})
		leader := c.AwaitLeader()
		leaderMember := c.Members[leader]
		stolen := c.Members[(leader+1)%3]
		down := c.Members[(leader+2)%3]

		admin := secureClient(t, c, "root")
		admin.SetEndpoints(leaderMember.ClientURL)
		ca := conclavepb.NewPKIClient(admin.ActiveConnection())
		downID := down.Daemon.ID()
		evictFailsWith := func(confirmed bool, want string) bool {
			_, err := ca.Evict(testContext(t), &conclavepb.EvictRequest{Member: stolen.Daemon.ID(), Confirmed: confirmed, RevokeOwn: true})
			return err != nil && strings.Contains(err.Error(), want)
		}

		down.Stop()
		testkit.Until(t, "a refusal with one of three members down", func() bool { return evictFailsWith(false, "would lose the quorum") })
		if !evictFailsWith(true, down.Name) {
			t.Fatal("a confirmed eviction was not refused with the name of the stopped member")
		}

		testkit.Until(t, "the removal of the stopped member", func() bool {
			_, err := admin.MemberRemove(testContext(t), downID)
			return err == nil
		})
		if !evictFailsWith(true, "run conclave member remove") {
			t.Fatal("one of two voters was evicted before its removal")
		}

		if _, err := admin.Put(testContext(t), "k", "v"); err != nil {
			t.Error(err)
		}
	})
}

// A crash can leave a member's copy of the CAs behind its log.
func TestRecover_takesTheCAsFromTheLog(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 2, testcluster.Options{Secure: true})
		m := c.Members[c.AwaitLeader()]
		key, err := vault.NewRecoveryKey(filepath.Join(t.TempDir(), "recovery.key"), time.Now())
		if err != nil {
			t.Fatal(err)
		}

		ca := conclavepb.NewPKIClient(secureClient(t, c, "root").ActiveConnection())
		mirror := filepath.Join(m.Dir, "pki", "mirror.pb")
		outdated, err := os.ReadFile(mirror)
		if err != nil {
			t.Fatal(err)
		}

		testkit.Until(t, "a recovery key", func() bool {
			_, err := ca.SetRecoveryKey(testContext(t), &conclavepb.SetRecoveryKeyRequest{Recipient: key.Recipient()})
			return err == nil
		})

		c.Stop()
		if err := os.WriteFile(mirror, outdated, 0o600); err != nil {
			t.Fatal(err)
		}

		mustRecover(t, m, recovery.Options{})
		if _, err := pki.ClientAuthority(m.Dir, vault.Keychain{Recovery: key}); err != nil {
			t.Error(err)
		}
	})
}
