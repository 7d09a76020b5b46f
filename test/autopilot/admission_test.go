//go:build linux

package autopilot_test

import (
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/daemon"
	peerport "github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// The cluster is below its target size. m2 is not listed, and m3 has another secret.
func TestAdmission_needsListingAndProof(t *testing.T) {
	g := newGroup(t, 4, 1)
	g.form("m1")
	g.run("m1", "member", "resize", "2")
	g.configureHost["m2"], g.configureHost["m3"] = g.discoverAllHosts, g.useNewSecret()
	g.setDiscovered("m1 m3 m4")
	g.start("m2 m3")
	g.awaitLog("m3", "authentication failed with "+g.host("m1").PeerURL)
	g.awaitLog("m1", "m2 ")
	g.expectNotLogged("automatically added")
	g.awaitLog("m2", "the leader's discovery does not list "+g.host("m2").PeerURL)

	// A certificate that the peer port accepts does not admit a host either, unless it derives from the secret.
	certFile := filepath.Join(g.host("m1").Dir, "pki", "peer.pem")
	pair, err := tls.LoadX509KeyPair(certFile, certFile)
	must(t, err)
	peerPort, err := peerport.New(g.host("m1").Config(), zerolog.Nop())
	must(t, err)
	client := peerPort.ClientWith(&tls.Config{Certificates: []tls.Certificate{pair}, InsecureSkipVerify: true})
	defer client.Close()

	var resp start.Peer
	g.await("a response", func() error {
		join := &peerport.Join{Name: "m3", PeerURLs: []string{g.host("m3").PeerURL}, Level: fsm.NewestLevel}
		if resp = client.Query(t.Context(), g.host("m1").PeerURL, peerport.Request{Join: join}); resp.Reach != start.Responding {
			return errors.New(resp.Failure)
		}
		return nil
	})
	if !strings.Contains(resp.Waiting, "does not admit this host") {
		t.Fatalf("a request with a member's certificate gets %q", resp.Waiting)
	}

	// Autopilot prefers lower names, so the others would be added before this one.
	g.start("m4")
	g.awaitAllMembers("m1 m4")
	g.expectNeverJoined("m2 m3")
}

// useOwnCA gives each host a peer certificate of the operator's CA, and revokes that of one host.
func (g *group) useOwnCA(revoked string) {
	g.t.Helper()
	ca, err := certificate.CADir{Path: g.dir}.Init("own", 1000*time.Hour, time.Now())
	must(g.t, err)

	for _, m := range g.Members {
		// Connections between loopback addresses come from 127.0.0.1.
		cert := testcluster.IssueCert(g.t, ca, certificate.Request{Profile: certificate.ProfilePeer, CN: m.Name, Hosts: []string{address(m).String(), "127.0.0.1"}})
		key, err := certificate.EncodeKey(cert.PrivateKey.(crypto.Signer))
		must(g.t, err)
		must(g.t, os.WriteFile(g.path(m.Name+".pem"), certificate.EncodeCertificates(cert.Leaf), 0o600))
		must(g.t, os.WriteFile(g.path(m.Name+"-key.pem"), key, 0o600))

		if m.PeerURL = strings.Replace(m.PeerURL, "http:", "https:", 1); m.Name == revoked {
			list, err := ca.RevocationList([]x509.RevocationListEntry{{SerialNumber: cert.Leaf.SerialNumber, RevocationTime: time.Now()}}, time.Now())
			must(g.t, err)
			must(g.t, os.WriteFile(g.path("crl.pem"), list, 0o600))
		}
	}

	g.configure = func(cfg *daemon.Config) {
		cfg.Autopilot = true
		cfg.PeerTLS = daemon.TLSFiles{CertFile: g.path(cfg.Name + ".pem"), KeyFile: g.path(cfg.Name + "-key.pem"), TrustedCAFile: g.path("ca.pem"), ClientCertAuth: true}
		if cfg.Name != revoked {
			cfg.PeerTLS.CRLFile = g.path("crl.pem")
		}
	}
}

func TestAdmission_ownCertificates(t *testing.T) {
	skipUnlessAll(t)
	g := newGroupWith(t, 5, 3, false)
	g.useOwnCA("m4")
	g.form("m1 m2 m3")
	g.setDiscovered("m1 m2 m3 m4 m5")
	g.run("m1", "member", "resize", "5")
	g.start("m4")
	g.awaitLog("m4", "authentication failed with")
	g.start("m5")
	g.awaitData("m1 m2 m3 m5")

	g.wipe("m2")
	g.start("m2")
	g.awaitData("m1 m2 m3 m5")
	g.expectNotLogged("automatically added m4")
	g.expectNeverJoined("m4")
}

// useToken creates a join token for a host, which then has no cluster secret.
func (g *group) useToken(name string) {
	g.t.Helper()
	file := g.path(name + "/join.token")
	g.run("m1", "join-token", "create", "--member", name, "--peer-urls", g.host(name).PeerURL, "--out", file)
	g.configureHost[name] = func(cfg *daemon.Config) {
		cfg.ClusterSecretFile = ""
		cfg.JoinTokenFile = file
	}
}

func TestAdmission_joinToken(t *testing.T) {
	skipUnlessAll(t)
	g := newGroup(t, 3, 2)
	g.form("m1 m2")
	g.run("m1", "cluster-secret", "forget")
	g.run("m1", "member", "resize", "3")
	g.useToken("m3")
	g.start("m3")
	g.awaitLog("", "m3 asks to join, but the leader's discovery does not list")
	g.setDiscovered("m1 m2 m3")
	g.awaitData("m1 m2 m3")

	// The token is used up. A new one replaces the member.
	g.wipe("m3")
	g.start("m3")
	if err := g.host("m3").AwaitExit(); err == nil || !strings.Contains(err.Error(), "already used") {
		t.Fatalf("the second use of a token: %v", err)
	}
	g.expectNotLogged("automatically removed")
	g.useToken("m3")
	g.start("m3")
	g.awaitData("m1 m2 m3")
}

func TestAdmission_afterEviction(t *testing.T) {
	skipUnlessAll(t)
	g := newGroup(t, 5, 3)
	g.form("m1 m2 m3")
	g.awaitTarget("m1", 3)
	g.runUnless("member not found", "m1", "member", "evict", g.id("m3", "m1"), "--yes")
	g.admin = g.newUser("root", g.host("m1"))
	g.awaitAllMembers("m1 m2")
	g.awaitReport("m1", func(r report) bool { return r.NoSecret })

	// The evicted host keeps running and stays listed. m4 has a copy of its secret.
	g.setDiscovered("m1 m2 m3 m4 m5")
	g.start("m4")
	g.awaitLog("m4", "authentication failed with")

	secret := g.path("new.secret")
	g.run("m1", "cluster-secret", "rotate", "--out", secret)
	g.awaitReport("m1", func(r report) bool { return !r.NoSecret })
	g.configureHost["m5"] = useSecret(secret)
	g.start("m5")
	g.awaitData("m1 m2 m5")

	// The host is still refused without its host key, which records the eviction.
	_ = g.host("m3").Shutdown() // it may have exited
	g.wipe("m3")
	must(t, os.Remove(g.hostKey("m3")))
	g.stop("m4")
	refusals := len(g.logLines("m3", "authentication failed with"))
	g.start("m3")
	g.await("another refusal", func() error {
		if len(g.logLines("m3", "authentication failed with")) == refusals {
			return errors.New("m3 has logged none")
		}
		return nil
	})
	g.awaitAllMembers("m1 m2 m5")
	g.expectNotLogged("automatically added m3")
	g.expectNotLogged("automatically added m4")
}

// m2 waits as a candidate during the rotation, and m3 starts after the old CAs are retired.
func TestAdmission_afterCARotation(t *testing.T) {
	skipUnlessAll(t)
	g := newGroup(t, 3, 1)
	g.form("m1")
	g.configureHost["m2"] = g.discoverAllHosts
	g.start("m2")
	g.awaitLog("m2", "this host is a standby")
	g.run("m1", "cert", "ca", "rotate")
	g.admin = g.newUser("root", g.host("m1"))
	g.runUnless("nothing to retire", "m1", "cert", "ca", "retire", "--yes")
	g.setDiscovered("m1 m2 m3")
	g.start("m3")
	g.run("m1", "member", "resize", "3")
	g.awaitData("m1 m2 m3")
	g.run("m3", "get", key)
}

// A standby may wait for months. It must not need a restart after the secret is rotated.
func TestAdmission_standbyReloadsTheSecret(t *testing.T) {
	skipUnlessAll(t)
	g := newGroup(t, 2, 1)
	g.form("m1")
	g.configureHost["m2"] = g.discoverAllHosts
	g.start("m2")
	g.awaitLog("m2", "this host is a standby")
	g.run("m1", "cluster-secret", "rotate", "--out", g.path("new.secret"))
	must(t, os.Rename(g.path("new.secret"), g.SecretFile))
	g.setDiscovered("m1 m2")
	g.run("m1", "member", "resize", "2")
	g.awaitData("m1 m2")
}

// A removed host rejoins with its secret. The eviction of its old ID would leave it a member.
func TestAdmission_evictionOfARejoinedHost(t *testing.T) {
	skipUnlessAll(t)
	g := newGroup(t, 3, 3)
	g.form("m1 m2 m3")
	g.awaitTarget("m1", 3)
	old := g.id("m3", "m1")
	g.runUnless("member not found", "m1", "member", "remove", old)
	g.awaitLog("", "automatically promoted m3")
	g.awaitData("m1 m2 m3")
	current := g.id("m3", "m1")
	if _, err := g.try(g.admin, "m1", "member", "evict", old, "--yes"); err == nil || !strings.Contains(err.Error(), current) {
		t.Fatalf("the eviction of the old ID must name the new one, %s: %v", current, err)
	}
	g.run("m1", "member", "evict", current, "--yes")
	g.run("m1", "member", "evict", old, "--yes")
	g.awaitAllMembers("m1 m2")
	_ = g.host("m3").Shutdown() // it may have exited
}
