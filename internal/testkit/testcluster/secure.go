package testcluster

import (
	"crypto/tls"
	"crypto/x509"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/vault"
)

func newSecretFile(t testing.TB, path string) string {
	t.Helper()
	secret, err := vault.NewSecret(time.Now())
	if err == nil {
		err = secret.Write(path)
	}
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// Authorities returns the CAs of a Secure cluster that runs, opened with the secret and a
// member's data directory. The cluster must have formed.
func (c *Cluster) Authorities() (peer, client *certificate.Authority) {
	c.t.Helper()
	secret, err := vault.LoadSecret(c.SecretFile)
	if err != nil {
		c.t.Fatal(err)
	}
	if peer, err = pki.PeerAuthority(c.Members[0].Dir, vault.Keychain{Secret: secret}); err != nil {
		c.t.Fatal(err)
	}
	if client, err = pki.ClientAuthority(c.Members[0].Dir, vault.Keychain{Secret: secret}); err != nil {
		c.t.Fatal(err)
	}
	return peer, client
}

// ClientTLS returns the TLS settings of a client with a new certificate for that user.
func (c *Cluster) ClientTLS(user string) *tls.Config {
	c.t.Helper()
	_, ca := c.Authorities()
	roots := x509.NewCertPool()
	roots.AddCert(ca.Certificate())
	return &tls.Config{
		MinVersion:   tls.VersionTLS12,
		RootCAs:      roots,
		Certificates: []tls.Certificate{IssueCert(c.t, ca, certificate.Request{Profile: certificate.ProfileClient, CN: user})},
	}
}

// IssueCert generates a key, and returns it with a certificate that ca has signed.
func IssueCert(t testing.TB, ca *certificate.Authority, req certificate.Request) tls.Certificate {
	t.Helper()
	key, err := certificate.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	if req.CSR, err = certificate.NewRequest(key); err != nil {
		t.Fatal(err)
	}

	if req.Now.IsZero() {
		req.Now = time.Now()
	}
	cert, err := ca.Issue(req)
	if err != nil {
		t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key, Leaf: cert}
}
