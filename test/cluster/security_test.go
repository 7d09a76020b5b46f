package cluster_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// secureClient returns a client with a certificate of its own.
func secureClient(t *testing.T, c *testcluster.Cluster, user string) *clientv3.Client {
	t.Helper()
	return clientWith(t, c.ClientTLS(user), c.Endpoints()...)
}

// forger signs certificates that conclave itself never would, with a CA key read from a file or newly generated.
type forger struct {
	ca  *x509.Certificate
	key any
}

// admissionForger signs with the admission CA of a cluster secret, like someone who has the secret file but no
// member's disk.
func admissionForger(t *testing.T, secretFile string) forger {
	t.Helper()
	rest, err := os.ReadFile(secretFile)
	if err != nil {
		t.Fatal(err)
	}

	var f forger
	for {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			return f
		}

		switch block.Type {
		case "CERTIFICATE":
			f.ca, err = x509.ParseCertificate(block.Bytes)
		case "PRIVATE KEY":
			f.key, err = x509.ParsePKCS8PrivateKey(block.Bytes)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// untrustedForger has a CA of its own that looks like the given one.
func untrustedForger(t *testing.T, original *x509.Certificate) forger {
	t.Helper()
	key := freshKey(t)
	template := &x509.Certificate{
		SerialNumber: original.SerialNumber, Subject: original.Subject, IsCA: true, BasicConstraintsValid: true,
		NotBefore: original.NotBefore, NotAfter: original.NotAfter, KeyUsage: x509.KeyUsageCertSign, SubjectKeyId: original.SubjectKeyId,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	ca, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return forger{ca, key}
}

func freshKey(t *testing.T) *ecdsa.PrivateKey {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// sign issues a client and server certificate with that common name and URI.
func (f forger) sign(t *testing.T, cn, uri string) tls.Certificate {
	t.Helper()
	key := freshKey(t)
	name, err := url.Parse(uri)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		SerialNumber: big.NewInt(time.Now().UnixNano()), Subject: pkix.Name{CommonName: cn},
		NotBefore: time.Now().Add(-time.Minute), NotAfter: time.Now().Add(time.Hour),
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, URIs: []*url.URL{name},
	}, f.ca, key.Public(), f.key)
	if err != nil {
		t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der, f.ca.Raw}, PrivateKey: key}
}

// probeVersion requests /version at an https URL and returns the status, or 0 if the connection fails. It does not verify
// the server: the tests are about what the server accepts.
func probeVersion(t *testing.T, base string, cfg *tls.Config) (status int, reason error) {
	t.Helper()
	cfg = cfg.Clone()
	cfg.InsecureSkipVerify = true
	client := testcluster.HTTPClient(t, cfg)
	client.Timeout = time.Minute
	resp, err := client.Get(base + "/version")
	if err != nil {
		var timeout net.Error
		if errors.As(err, &timeout) && timeout.Timeout() {
			t.Errorf("%s neither serves nor refuses", base)
		}
		return 0, err
	}
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, resp.Body)
	return resp.StatusCode, nil
}

func withClientCerts(certs ...tls.Certificate) *tls.Config {
	return &tls.Config{Certificates: certs, MaxVersion: tls.VersionTLS13}
}

func withMaxVersion(cfg *tls.Config, version uint16) *tls.Config {
	cfg = cfg.Clone()
	cfg.MinVersion = tls.VersionTLS10
	cfg.MaxVersion = version
	return cfg
}

func memberURI(domain string, id uint64) string {
	return fmt.Sprintf("conclave://%s/member/%016x", domain, id)
}

// The client port is for users: the handshake refuses every other certificate, wherever it came
// from.
func TestSecure_clientPortRefuses(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{Secure: true})
		peerCA, clientCA := c.Authorities()
		domain := peerCA.TrustDomain()
		m := c.Members[0]
		user := c.ClientTLS("root")
		if status, err := probeVersion(t, m.ClientURL, user); status != http.StatusOK {
			t.Fatalf("a user's certificate: %d, %v", status, err)
		}

		expired := testcluster.IssueCert(t, clientCA, certificate.Request{Profile: certificate.ProfileClient, CN: "root", Lifetime: time.Second})
		time.Sleep(time.Until(expired.Leaf.NotAfter.Add(time.Second)))
		admission := admissionForger(t, c.SecretFile)
		rootURI := "conclave://" + domain + "/user/root"

		for name, cfg := range map[string]*tls.Config{
			"no certificate":       withClientCerts(),
			"TLS 1.0":              withMaxVersion(user, tls.VersionTLS10),
			"TLS 1.1":              withMaxVersion(user, tls.VersionTLS11),
			"member":               withClientCerts(testcluster.IssueCert(t, peerCA, certificate.Request{Profile: certificate.ProfilePeer, Member: m.Daemon.ID(), Hosts: []string{"127.0.0.1"}})),
			"server":               withClientCerts(testcluster.IssueCert(t, clientCA, certificate.Request{Profile: certificate.ProfileServer, CN: "root", Hosts: []string{"root"}})),
			"user by the peer CA":  withClientCerts(testcluster.IssueCert(t, peerCA, certificate.Request{Profile: certificate.ProfileClient, CN: "root"})),
			"member by client CA":  withClientCerts(testcluster.IssueCert(t, clientCA, certificate.Request{Profile: certificate.ProfilePeer, Member: m.Daemon.ID(), Hosts: []string{"127.0.0.1"}})),
			"expired":              withClientCerts(expired),
			"admission":            withClientCerts(admission.sign(t, "member", memberURI(domain, m.Daemon.ID()))),
			"user by admission CA": withClientCerts(admission.sign(t, "root", rootURI)),
			"another trust domain": withClientCerts(admissionForger(t, otherSecret(t)).sign(t, "root", rootURI)),
			"a CA of that name":    withClientCerts(untrustedForger(t, clientCA.Certificate()).sign(t, "root", rootURI)),
		} {
			if status, err := probeVersion(t, m.ClientURL, cfg); err == nil {
				t.Errorf("%s: served with status %d", name, status)
			}
		}
	})
}

// The peer port accepts only current members with a certificate from the peer CA.
func TestSecure_peerPortRefuses(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{Secure: true})
		peerCA, clientCA := c.Authorities()
		domain := peerCA.TrustDomain()
		m := c.Members[0]
		peerID := c.Members[1].Daemon.ID()

		member := func(ca *certificate.Authority, id uint64) *tls.Config {
			return withClientCerts(testcluster.IssueCert(t, ca, certificate.Request{Profile: certificate.ProfilePeer, Member: id, Hosts: []string{"127.0.0.1"}}))
		}
		if status, err := probeVersion(t, m.PeerURL, member(peerCA, peerID)); status != http.StatusOK {
			t.Fatalf("a member's certificate: %d, %v", status, err)
		}

		admission := admissionForger(t, c.SecretFile)
		grpc := member(peerCA, peerID)
		grpc.NextProtos = []string{"h2"}
		for name, cfg := range map[string]*tls.Config{
			"no certificate":       withClientCerts(),
			"TLS 1.2":              withMaxVersion(member(peerCA, peerID), tls.VersionTLS12),
			"gRPC":                 grpc,
			"user":                 c.ClientTLS("root"),
			"member by client CA":  member(clientCA, peerID),
			"user by the peer CA":  withClientCerts(testcluster.IssueCert(t, peerCA, certificate.Request{Profile: certificate.ProfileClient, CN: "root"})),
			"server":               withClientCerts(testcluster.IssueCert(t, clientCA, certificate.Request{Profile: certificate.ProfileServer, Member: peerID, Hosts: []string{"127.0.0.1"}})),
			"user, admission":      withClientCerts(admission.sign(t, "root", "conclave://"+domain+"/user/root")),
			"another trust domain": withClientCerts(admissionForger(t, otherSecret(t)).sign(t, "member", memberURI(domain, peerID))),
			"a CA of that name":    withClientCerts(untrustedForger(t, peerCA.Certificate()).sign(t, "member", memberURI(domain, peerID))),
			"two names in one":     withClientCerts(admission.sign(t, "member", memberURI(domain, peerID)+"?"+domain)),
		} {
			if status, err := probeVersion(t, m.PeerURL, cfg); err == nil {
				t.Errorf("%s: served with status %d", name, status)
			}
		}

		// The secret file alone can sign an admission certificate for an already certified or unknown member. It passes
		// the handshake, but only gets an error that explains the refusal.
		for name, id := range map[string]uint64{"certified member, admission": peerID, "unknown, admission": 0xbad} {
			status, err := probeVersion(t, m.PeerURL, withClientCerts(admission.sign(t, "member", memberURI(domain, id))))
			if status != http.StatusForbidden {
				t.Errorf("%s: status %d, %v", name, status, err)
			}
		}

		if _, err := secureClient(t, c, "root").Put(testContext(t), "still", "here"); err != nil {
			t.Error(err)
		}
	})
}

// Only the user that a member runs as can read its files.
func TestSecure_filesArePrivate(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{Secure: true})

		// The log library sets the mode of its own files, but their directory is private.
		inLog := filepath.Join(c.Members[0].Dir, "member", "wal") + string(filepath.Separator)
		err := filepath.WalkDir(c.Members[0].Dir, func(path string, d os.DirEntry, err error) error {
			if err != nil {
				return err
			}

			info, err := d.Info()
			if errors.Is(err, os.ErrNotExist) { // a temporary file of the running member
				return nil
			}
			if err == nil && info.Mode().Perm()&0o077 != 0 && !strings.HasPrefix(path, inLog) {
				t.Errorf("%s has mode %v", path, info.Mode())
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	})
}

// keyMaterial lists the base64 lines of every private key and seal key in a
// file.
func keyMaterial(t *testing.T, path string) []string {
	t.Helper()
	rest, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	var out []string
	for {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			return out
		}
		if block.Type == "CERTIFICATE" {
			continue
		}

		text := string(pem.EncodeToMemory(&pem.Block{Type: "X", Bytes: block.Bytes}))
		lines := strings.Split(strings.TrimSpace(text), "\n")
		// Not the first line of a key: all keys of a kind begin alike.
		out = append(out, slices.DeleteFunc(lines[1:len(lines)-1], func(l string) bool { return strings.HasPrefix(l, "MIGHAgEAMBMGByqGSM49") })...)
	}
}

// No secret is logged at any level while a cluster forms, rejects unknown clients, issues a certificate, and
// restarts.
func TestSecure_noSecretInLogs(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		var log testkit.Buffer
		c := testcluster.Start(t, 1, testcluster.Options{Secure: true, Log: &log})
		m := c.Members[0]

		if _, err := secureClient(t, c, "root").Put(testContext(t), "secret-key", "secret-value"); err != nil {
			t.Fatal(err)
		}
		_, _ = probeVersion(t, m.ClientURL, withClientCerts())
		_, _ = probeVersion(t, m.PeerURL, withClientCerts())
		m.Stop()
		launchAll(m)

		secrets := []string{"secret-value"}
		for _, path := range []string{c.SecretFile, filepath.Join(m.Dir, "pki", "peer.pem"), filepath.Join(m.Dir, "pki", "server.pem")} {
			lines := keyMaterial(t, path)
			if len(lines) == 0 {
				t.Errorf("%s holds no key", path)
			}
			secrets = append(secrets, lines...)
		}

		text := log.String()
		if !strings.Contains(text, "issued this member's certificates") {
			t.Fatal("the log lacks expected messages")
		}
		for _, s := range secrets {
			if strings.Contains(text, s) {
				t.Errorf("the log holds %.8s...", s)
			}
		}
	})
}

// Connections that stall in the TLS handshake delay no other client, however many there are.
func TestSecure_halfOpenConnections(t *testing.T) {
	testcluster.RealTime(t, "uses up real descriptors")
	t.Parallel()

	c := testcluster.Start(t, 1, testcluster.Options{Secure: true})
	m := c.Members[0]

	var dialer net.Dialer
	for _, base := range []string{m.ClientURL, m.PeerURL} {
		for range 1500 {
			conn, err := dialer.DialContext(testContext(t), "tcp", strings.TrimPrefix(base, "https://"))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { conn.Close() })
			_, _ = conn.Write([]byte("\x16\x03\x01\x02\x00\x01")) // the first bytes of a TLS ClientHello
		}
	}

	peerCA, _ := c.Authorities()
	member := testcluster.IssueCert(t, peerCA, certificate.Request{Profile: certificate.ProfilePeer, Member: m.Daemon.ID(), Hosts: []string{"127.0.0.1"}})
	for base, cfg := range map[string]*tls.Config{m.ClientURL: c.ClientTLS("root"), m.PeerURL: withClientCerts(member)} {
		begin := time.Now()
		status, err := probeVersion(t, base, cfg)
		if took := time.Since(begin); status != http.StatusOK || took > 20*time.Second {
			t.Errorf("%s: status %d after %v, %v", base, status, took, err)
		}
	}

	if _, err := secureClient(t, c, "root").Put(testContext(t), "a", "b"); err != nil {
		t.Error(err)
	}
}
