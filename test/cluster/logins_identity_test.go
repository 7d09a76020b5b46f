package cluster_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	oidclogin "github.com/conclave-kv/conclave/client/login"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/test/testissuer"
)

// The certificate of a login identifies the user of its rule, whichever field names the users of other certificates.
func TestLogin_ignoresClientCertUser(t *testing.T) {
	testcluster.RealTime(t, "needs an OIDC issuer")
	t.Parallel()

	file := func(text string) string {
		path := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}

	issuer := testissuer.New(t)
	users := file(fmt.Sprintf(`version: 1
authentication: on
users: [{name: root, certificate: true, roles: [root]}, {name: app, certificate: true}]
login-rules: [{name: web, user: app, issuer: %q, ca: %q, audience: conclave, claims: {sub: web}}]
`, issuer.URL, issuer.CA))
	c := testcluster.Start(t, 1, testcluster.Options{Secure: true, Configure: func(_ int, cfg *daemon.Config) {
		cfg.FirstState = users
		cfg.ClientCertUser = "uri"
	}})

	_, ca := c.Authorities()
	var cluster oidclogin.Cluster
	cluster.Endpoints = []string{c.Members[0].ClientURL}
	cluster.TLS.Cacert = file(string(certificate.EncodeCertificates(ca.Certificate())))
	cluster.CommandTimeout = time.Minute
	login, err := cluster.Login(testContext(t), oidclogin.Source{File: file(issuer.Token(map[string]any{"sub": "web"}))})
	if err != nil {
		t.Fatal(err)
	}

	pair, err := tls.X509KeyPair(login.CertPEM, login.KeyPEM)
	if err != nil {
		t.Fatal(err)
	}
	config := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{pair}}
	config.RootCAs.AddCert(ca.Certificate())
	access := conclavepb.NewAccessClient(clientWith(t, config, c.Members[0].ClientURL).ActiveConnection())
	if resp, err := access.Check(testContext(t), &conclavepb.AccessCheckRequest{}); err != nil || resp.GetUser() != "app" {
		t.Errorf("the caller is %q, error %v; want app", resp.GetUser(), err)
	}
}
