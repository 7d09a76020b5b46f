package cluster_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// companyCA generates a cluster CA and the company root that signed it.
func companyCA(t *testing.T) (*conclavepb.OwnCA, *x509.Certificate) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "company"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(certificate.CALifetime),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}

	sign := func(template, parent *x509.Certificate, public any) *x509.Certificate {
		der, err := x509.CreateCertificate(rand.Reader, template, parent, public, key)
		if err != nil {
			t.Fatal(err)
		}
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			t.Fatal(err)
		}
		return cert
	}
	root := sign(template, template, key.Public())

	dir := certificate.CADir{Path: filepath.Join(t.TempDir(), "ca")}
	path, err := dir.Request("conclave at the company")
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	block, _ := pem.Decode(text)
	caRequest, err := x509.ParseCertificateRequest(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}

	template.SerialNumber = big.NewInt(2)
	template.Subject = caRequest.Subject
	signed := filepath.Join(t.TempDir(), "signed.pem")
	if err := os.WriteFile(signed, certificate.EncodeCertificates(sign(template, root, caRequest.PublicKey), root), 0o600); err != nil {
		t.Fatal(err)
	}

	ca, err := dir.Import([]string{signed}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	own, err := pki.OwnCA(ca)
	if err != nil {
		t.Fatal(err)
	}
	return own, root
}

// Clients that trust only their company's root can use every member, including one that joined with a token and
// one that was restarted.
func TestTrust_companyRoot(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "m4.token")
		c := testcluster.Start(t, 3, testcluster.Options{Secure: true, Configure: func(i int, cfg *daemon.Config) {
			if i == 3 {
				cfg.ClusterSecretFile = ""
				cfg.JoinTokenFile = file
				cfg.InitialCluster = ""
				cfg.InitialClusterState = daemon.ClusterStateNew
			}
		}})

		// Rotate to a client CA that the company root has signed.
		own, root := companyCA(t)
		cl := clientWith(t, c.ClientTLS("root"), c.Endpoints()...)
		ca := func() conclavepb.PKIClient { return conclavepb.NewPKIClient(cl.ActiveConnection()) }
		if _, err := ca().RotateCA(testContext(t), &conclavepb.RotateCARequest{ClientCa: own}); err != nil {
			t.Fatal(err)
		}

		// Issue a client certificate from the new CA.
		key, err := certificate.NewKey()
		if err != nil {
			t.Fatal(err)
		}
		csr, err := certificate.NewRequest(key)
		if err != nil {
			t.Fatal(err)
		}
		issued, err := ca().Issue(testContext(t), &conclavepb.IssueRequest{Profile: "client", Cn: "root", Csr: csr})
		if err != nil {
			t.Fatal(err)
		}
		keyPEM, err := certificate.EncodeKey(key)
		if err != nil {
			t.Fatal(err)
		}
		pair, err := tls.X509KeyPair(issued.GetCertificatePem(), keyPEM)
		if err != nil {
			t.Fatal(err)
		}

		// Retire the old CA, and connect with only the company root as trust anchor.
		if _, err := ca().RetireCA(testContext(t), &conclavepb.RetireCARequest{Confirmed: true}); err != nil {
			t.Fatal(err)
		}
		rootPool := x509.NewCertPool()
		rootPool.AddCert(root)
		config := &tls.Config{RootCAs: rootPool, Certificates: []tls.Certificate{pair}}
		awaitServing := func(m *testcluster.Member) {
			t.Helper()
			testkit.Until(t, m.Name+" serves a client that trusts only the root", func() bool { return acceptsClient(t, m.ClientURL, config) })
		}
		for _, m := range c.Members {
			awaitServing(m)
		}

		// Add a member with a join token.
		cl = clientWith(t, config, c.Endpoints()...)
		m := c.Extend()
		retryChange(t, "add "+m.Name, func(ctx context.Context) error { return errorOf(cl.MemberAdd(ctx, []string{m.PeerURL})) })
		writeToken(t, cl, file, &conclavepb.CreateJoinTokenRequest{Member: m.Name, PeerUrls: []string{m.PeerURL}})
		launchAll(m)
		awaitServing(m)

		// Restart a member.
		c.Members[0].Stop()
		launchAll(c.Members[0])
		awaitServing(c.Members[0])
		putThrough(t, cl, "k", "v")
	})
}
