package certificate_test

import (
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

// dirWithCSR creates a CA directory with a pending certificate request, and returns it with its public key.
func dirWithCSR(t *testing.T) (certificate.CADir, crypto.PublicKey) {
	t.Helper()
	d := certificate.CADir{Path: filepath.Join(t.TempDir(), "ca")}
	path, err := d.Request("conclave at work")
	if err != nil {
		t.Fatal(err)
	}

	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	block, _ := pem.Decode(text)
	csr, err := x509.ParseCertificateRequest(block.Bytes)
	if err != nil || csr.CheckSignature() != nil || csr.Subject.CommonName != "conclave at work" {
		t.Fatal(csr, err)
	}
	return d, csr.PublicKey
}

func TestCADir_import(t *testing.T) {
	root := pkitest.NewCompany(t, "root")
	region := pkitest.Company{Key: pkitest.NewKey(t)}
	region.Cert = root.Sign(t, region.Key.Public(), func(c *x509.Certificate) {
		c.Subject.CommonName = "region"
		c.NotAfter = pkitest.Start.Add(48 * time.Hour)
	})

	d, key := dirWithCSR(t)
	_, err := d.Open()
	pkitest.WantError(t, err, nil, "ca.pem does not exist yet", "conclave cert ca import --dir "+d.Path)

	signed := region.Sign(t, key, func(c *x509.Certificate) { c.NotBefore = pkitest.Start })
	// The order does not matter, and unrelated content is ignored.
	files := []string{
		pkitest.WriteFile(t, "a.pem", certificate.EncodeCertificates(pkitest.NewCompany(t, "other").Cert, root.Cert)),
		pkitest.WriteFile(t, "b.pem", certificate.EncodeCertificates(region.Cert, signed)),
	}
	if _, err := d.Import(files, pkitest.Start); err != nil {
		t.Fatal(err)
	}

	ca, err := d.Open()
	if err != nil {
		t.Fatal(err)
	}
	if !ca.Root().Equal(root.Cert) || !ca.Intermediate() {
		t.Fatalf("the root is %q", ca.Root().Subject)
	}

	leaf := pkitest.Issue(t, ca, certificate.Request{Profile: certificate.ProfileServer, CN: "m1", Hosts: []string{"127.0.0.1"}})
	chain, err := ca.Chain(leaf.Leaf, certificate.ProfileServer)
	if err != nil {
		t.Fatal(err)
	}
	if !slices.EqualFunc(chain, []*x509.Certificate{leaf.Leaf, signed, region.Cert}, (*x509.Certificate).Equal) {
		t.Fatalf("the chain has %d certificates", len(chain))
	}
	if !leaf.Leaf.NotAfter.Equal(region.Cert.NotAfter) {
		t.Fatalf("valid until %v, and a CA above it until %v", leaf.Leaf.NotAfter, region.Cert.NotAfter)
	}
	pkitest.Strict(t, "sslserver", root.Cert, leaf.Leaf, chain[1:]...)

	short := pkitest.Issue(t, ca, certificate.Request{Profile: certificate.ProfileClient, CN: "alice", Lifetime: time.Second})
	if _, err := ca.Chain(short.Leaf, certificate.ProfileClient); err != nil {
		t.Fatal(err)
	}

	// A client that trusts only the root accepts it.
	leaf.Certificate = nil
	for _, c := range chain {
		leaf.Certificate = append(leaf.Certificate, c.Raw)
	}
	pool := x509.NewCertPool()
	pool.AddCert(root.Cert)
	clock := func() time.Time { return pkitest.Start }
	h := pkitest.Shake(t, &tls.Config{RootCAs: pool, ServerName: "127.0.0.1", Time: clock, MinVersion: tls.VersionTLS12},
		&tls.Config{Certificates: []tls.Certificate{leaf}, Time: clock, MinVersion: tls.VersionTLS12})
	if h.Client.PeerCertificates == nil {
		t.Fatal(h.ClientErr, h.ServerErr)
	}
}

// TestCADir_importAgain imports a renewed CA certificate, and then one with the wrong name.
func TestCADir_importAgain(t *testing.T) {
	root := pkitest.NewCompany(t, "root")
	d, key := dirWithCSR(t)
	first := pkitest.WriteFile(t, "first.pem", certificate.EncodeCertificates(root.Sign(t, key, nil), root.Cert))
	if _, err := d.Import([]string{first}, pkitest.Start); err != nil {
		t.Fatal(err)
	}

	longer := root.Sign(t, key, func(c *x509.Certificate) { c.NotBefore, c.NotAfter = pkitest.Start, pkitest.Start.Add(2000*time.Hour) })
	if _, err := d.Import([]string{first, pkitest.WriteFile(t, "longer.pem", certificate.EncodeCertificates(longer))}, pkitest.Start); err != nil {
		t.Fatal(err)
	}

	renamed := root.Sign(t, key, func(c *x509.Certificate) { c.Subject.CommonName = "other" })
	_, err := d.Import([]string{pkitest.WriteFile(t, "renamed.pem", certificate.EncodeCertificates(renamed, root.Cert))}, pkitest.Start)
	pkitest.WantError(t, err, fs.ErrExist, "CN=other", "would invalidate")
	if ca, err := d.Open(); err != nil || !ca.Certificate().Equal(longer) {
		t.Fatal(err)
	}

	_, err = d.Request("again")
	pkitest.WantError(t, err, fs.ErrExist, "choose another directory")
}

func TestCADir_importRefusals(t *testing.T) {
	root := pkitest.NewCompany(t, "root")
	_, foreignKey := dirWithCSR(t)
	pathLenZeroCA := pkitest.Company{Key: pkitest.NewKey(t)}
	pathLenZeroCA.Cert = root.Sign(t, pathLenZeroCA.Key.Public(), func(c *x509.Certificate) { c.Subject.CommonName, c.MaxPathLenZero = "no more CAs", true })

	for name, c := range map[string]struct {
		content func(key crypto.PublicKey) []byte
		want    string
	}{
		"empty":  {func(crypto.PublicKey) []byte { return nil }, "the file is empty"},
		"no PEM": {func(crypto.PublicKey) []byte { return []byte("hello") }, "neither PEM nor DER"},
		"cut off": {func(key crypto.PublicKey) []byte {
			return certificate.EncodeCertificates(root.Sign(t, key, nil), root.Cert)[:900]
		}, "damaged or cut off"},
		"another key": {func(crypto.PublicKey) []byte {
			return certificate.EncodeCertificates(root.Sign(t, foreignKey, nil), root.Cert)
		}, "does not match the key in --dir"},
		"root missing": {func(key crypto.PublicKey) []byte { return certificate.EncodeCertificates(root.Sign(t, key, nil)) }, `the CA "root", which has issued "conclave at work", is missing`},
		"a leaf": {func(key crypto.PublicKey) []byte {
			return certificate.EncodeCertificates(root.Sign(t, key, func(c *x509.Certificate) { c.IsCA, c.KeyUsage = false, x509.KeyUsageDigitalSignature }), root.Cert)
		}, "not that of a CA"},
		"expired": {func(key crypto.PublicKey) []byte {
			return certificate.EncodeCertificates(root.Sign(t, key, func(c *x509.Certificate) { c.NotAfter = pkitest.Start.Add(-time.Minute) }), root.Cert)
		}, "expired at 2030-05-01T11:59:00Z"},
		"not yet valid": {func(key crypto.PublicKey) []byte {
			return certificate.EncodeCertificates(root.Sign(t, key, func(c *x509.Certificate) { c.NotBefore = pkitest.Start.Add(time.Minute) }), root.Cert)
		}, "valid from 2030-05-01T12:01:00Z"},
		"path length": {func(key crypto.PublicKey) []byte {
			return certificate.EncodeCertificates(pathLenZeroCA.Sign(t, key, nil), pathLenZeroCA.Cert, root.Cert)
		}, "may have 0 CAs below it"},
		"its own root": {func(key crypto.PublicKey) []byte {
			return certificate.EncodeCertificates(root.Sign(t, key, func(c *x509.Certificate) { c.Subject = root.Cert.Subject }), root.Cert)
		}, "signed by its own key"},
	} {
		t.Run(name, func(t *testing.T) {
			d, key := dirWithCSR(t)
			path := pkitest.WriteFile(t, "signed.pem", c.content(key))

			_, err := d.Import([]string{path}, pkitest.Start)
			pkitest.WantError(t, err, nil, path, c.want)
			if written, _ := filepath.Glob(filepath.Join(d.Path, "*.pem")); len(written) != 1 { // the key
				t.Fatal("something was written")
			}
		})
	}
}

// TestAuthority_limits requests certificates that violate the CA's name and usage constraints.
func TestAuthority_limits(t *testing.T) {
	root := pkitest.NewCompany(t, "root")
	d, key := dirWithCSR(t)
	signed := root.Sign(t, key, func(c *x509.Certificate) {
		c.PermittedDNSDomains = []string{"example.com"}
		c.PermittedDNSDomainsCritical = true
		c.PermittedIPRanges = []*net.IPNet{{IP: net.IP{10, 0, 0, 0}, Mask: net.CIDRMask(8, 32)}}
		c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
	})

	ca, err := d.Import([]string{pkitest.WriteFile(t, "signed.pem", certificate.EncodeCertificates(signed, root.Cert))}, pkitest.Start)
	if err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		profile certificate.Profile
		host    string
		ok      bool
	}{
		{certificate.ProfileServer, "m1.example.com", true},
		{certificate.ProfileServer, "m1.example.net", false},
		{certificate.ProfileServer, "192.0.2.1", false},
		{certificate.ProfilePeer, "m1.example.com", false},
	} {
		leaf := pkitest.Issue(t, ca, certificate.Request{Profile: c.profile, CN: "m1", Hosts: []string{c.host}})
		if _, err := ca.Chain(leaf.Leaf, c.profile); (err == nil) != c.ok {
			t.Errorf("%s for %s: %v", c.profile, c.host, err)
		}
	}
}
