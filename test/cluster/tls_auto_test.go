package cluster_test

import (
	"context"
	"crypto"
	"crypto/tls"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// Members with self-signed certificates form a cluster, serve clients that skip verification, and restart. One of
// them uses a user-provided certificate on its client port.
func TestAutoTLS_cluster(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		files := ownCertificate(t)
		c := testcluster.Start(t, 3, testcluster.Options{AutoTLS: true, Configure: func(i int, cfg *daemon.Config) {
			cfg.SelfSignedCertValidity = uint(i + 2)
			if i == 2 {
				cfg.ClientTLS = daemon.TLSFiles{AutoTLS: true, CertFile: files("s.pem"), KeyFile: files("s-key.pem")}
			}
		}})

		unverified := &tls.Config{InsecureSkipVerify: true} // there is no CA to verify against
		put := func(key string) {
			t.Helper()
			for _, m := range c.Members {
				kv, err := testcluster.NewClient(t, clientv3.Config{Endpoints: []string{m.ClientURL}, TLS: unverified})
				if err != nil {
					t.Fatal(err)
				}
				if _, err := kv.Put(testContext(t), key, m.Name); err != nil {
					t.Fatalf("%s: %v", m.Name, err)
				}
				_ = kv.Close()
			}
		}

		put("a")
		c.Stop()
		for _, m := range c.Members {
			m.Launch()
		}

		for _, m := range c.Members {
			m.AwaitReady()
			if _, err := os.Stat(filepath.Join(m.Dir, "pki")); err == nil {
				t.Errorf("%s has a directory pki", m.Name)
			}
			pair, err := tls.LoadX509KeyPair(filepath.Join(m.Dir, "fixtures", "peer", "cert.pem"), filepath.Join(m.Dir, "fixtures", "peer", "key.pem"))
			if err != nil {
				t.Fatal(err)
			}
			if years := time.Until(pair.Leaf.NotAfter).Hours() / 24 / 365; int(years+0.5) != m.Index+2 {
				t.Errorf("%s: the certificate is valid for %.1f years, not %d", m.Name, years, m.Index+2)
			}
			_, err = os.Stat(filepath.Join(m.Dir, "fixtures", "client", "key.pem"))
			if os.IsNotExist(err) != (m.Index == 2) {
				t.Errorf("%s: %v", m.Name, err)
			}
		}
		put("b")

		m := c.Extend()
		kv, err := testcluster.NewClient(t, clientv3.Config{Endpoints: []string{c.Members[0].ClientURL}, TLS: unverified})
		if err != nil {
			t.Fatal(err)
		}
		retryChange(t, "add "+m.Name, func(ctx context.Context) error { return errorOf(kv.MemberAdd(ctx, []string{m.PeerURL})) })
		launchAll(m)
		put("c")
	})
}

// As in etcd, --trusted-ca-file with --auto-tls requires no certificates. If --client-cert-auth
// is set too, clients need a certificate; etcd ignores that flag here.
func TestAutoTLS_clientCertificates(t *testing.T) {
	files := ownCertificate(t)
	for name, c := range map[string]struct {
		tls  daemon.TLSFiles
		open bool
	}{
		"trusted-ca-file": {daemon.TLSFiles{AutoTLS: true, TrustedCAFile: files("ca.pem")}, true},
		"both":            {daemon.TLSFiles{AutoTLS: true, ClientCertAuth: true, TrustedCAFile: files("ca.pem")}, false},
	} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				cluster := testcluster.Start(t, 1, testcluster.Options{AutoTLS: true, Configure: func(_ int, cfg *daemon.Config) { cfg.ClientTLS = c.tls }})
				url := cluster.Members[0].ClientURL
				if status, err := probeVersion(t, url, withClientCerts()); (status == http.StatusOK) != c.open {
					t.Errorf("without a certificate: %d, %v", status, err)
				}

				pair, err := tls.LoadX509KeyPair(files("s.pem"), files("s-key.pem"))
				if err != nil {
					t.Fatal(err)
				}
				if status, err := probeVersion(t, url, withClientCerts(pair)); status != http.StatusOK {
					t.Errorf("with a certificate: %d, %v", status, err)
				}
			})
		})
	}
}

// ownCertificate writes ca.pem, s.pem and s-key.pem, and returns where they are.
func ownCertificate(t *testing.T) func(name string) string {
	t.Helper()
	dir := t.TempDir()
	ca, err := certificate.CADir{Path: dir}.Init("own", 1000*time.Hour, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	cert := testcluster.IssueCert(t, ca, certificate.Request{Profile: certificate.ProfilePeer, CN: "s", Hosts: []string{"127.0.0.1"}})
	key, err := certificate.EncodeKey(cert.PrivateKey.(crypto.Signer))
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string][]byte{"s.pem": certificate.EncodeCertificates(cert.Leaf), "s-key.pem": key} {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return func(name string) string { return filepath.Join(dir, name) }
}

// withCertificates configures members to use TLS with externally issued certificates.
func withCertificates(t *testing.T) testcluster.Options {
	file := ownCertificate(t)
	return testcluster.Options{AutoTLS: true, Configure: func(_ int, cfg *daemon.Config) {
		cfg.ClientTLS = daemon.TLSFiles{CertFile: file("s.pem"), KeyFile: file("s-key.pem")}
		cfg.PeerTLS = daemon.TLSFiles{CertFile: file("s.pem"), KeyFile: file("s-key.pem"), TrustedCAFile: file("ca.pem"), ClientCertAuth: true}
	}}
}
