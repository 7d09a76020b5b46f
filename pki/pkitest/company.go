package pkitest

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"math/big"
	"testing"
	"time"
)

// Company is the root CA of a company. It signs every request.
type Company struct {
	Cert *x509.Certificate
	Key  crypto.Signer
}

// NewCompany returns a company with a new root.
func NewCompany(t *testing.T, cn string) Company {
	t.Helper()
	c := Company{Key: NewKey(t)}
	c.Cert = c.Sign(t, c.Key.Public(), func(cert *x509.Certificate) { cert.Subject.CommonName = cn })
	return c
}

// Sign certifies a CA, changed by edit. Without a certificate of its own it signs itself.
func (c Company) Sign(t *testing.T, key crypto.PublicKey, edit func(*x509.Certificate)) *x509.Certificate {
	t.Helper()
	template := &x509.Certificate{
		SerialNumber: big.NewInt(time.Now().UnixNano()), Subject: pkix.Name{CommonName: "conclave at work", Organization: []string{"Example"}},
		NotBefore: Start.Add(-time.Hour), NotAfter: Start.Add(1000 * time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	if edit != nil {
		edit(template)
	}

	parent := c.Cert
	if parent == nil {
		parent = template
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key, c.Key)
	if err != nil {
		t.Fatal(err)
	}

	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return cert
}
