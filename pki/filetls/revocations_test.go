package filetls_test

import (
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"math/big"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/filetls"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

// revocationList returns a CA's revocation list in DER.
func revocationList(t *testing.T, ca *certificate.Authority, serials ...*big.Int) []byte {
	t.Helper()
	list := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: time.Now(), NextUpdate: time.Now().Add(time.Hour)}
	for _, s := range serials {
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, x509.RevocationListEntry{SerialNumber: s, RevocationTime: time.Now()})
	}
	issuer := *ca.Certificate()
	issuer.KeyUsage |= x509.KeyUsageCRLSign
	der, err := x509.CreateRevocationList(rand.Reader, list, &issuer, pkitest.KeyOf(t, ca))
	if err != nil {
		t.Fatal(err)
	}
	return der
}

// toCRLv1 converts a list to version 1, which has no version field and no extensions.
func toCRLv1(t *testing.T, der []byte) []byte {
	t.Helper()
	list, err := x509.ParseDERCRL(der) //nolint:staticcheck // the only parser of version 1
	if err != nil {
		t.Fatal(err)
	}
	list.TBSCertList.Raw = nil
	list.TBSCertList.Version = 0
	list.TBSCertList.Extensions = nil
	if der, err = asn1.Marshal(*list); err != nil {
		t.Fatal(err)
	}
	if _, err := x509.ParseRevocationList(der); err == nil {
		t.Fatal("not of version 1")
	}
	return der
}

func asCRL(lists ...[]byte) []byte {
	var out bytes.Buffer
	for _, der := range lists {
		_ = pem.Encode(&out, &pem.Block{Type: "X509 CRL", Bytes: der})
	}
	return out.Bytes()
}

func TestFileTLS_severalRevocationLists(t *testing.T) {
	f := newFiles(t)
	g := newFiles(t)
	f.issue("n1", certificate.Request{Profile: certificate.ProfileServer, Hosts: []string{"127.0.0.1"}})
	alice := f.issue("alice", certificate.Request{Profile: certificate.ProfileClient})
	bob := g.issue("bob", certificate.Request{Profile: certificate.ProfileClient})
	carol := g.issue("carol", certificate.Request{Profile: certificate.ProfileClient})
	f.write("ca.pem", certificate.EncodeCertificates(f.ca.Certificate(), g.ca.Certificate()))

	first := revocationList(t, f.ca, alice.Leaf.SerialNumber)
	second := revocationList(t, g.ca, bob.Leaf.SerialNumber)

	for name, content := range map[string][]byte{
		"two lists":         asCRL(first, second),
		"of version 1":      asCRL(toCRLv1(t, first), toCRLv1(t, second)),
		"beside their CA":   bytes.Join([][]byte{certificate.EncodeCertificates(f.ca.Certificate()), asCRL(first), certificate.EncodeCertificates(g.ca.Certificate()), asCRL(second)}, nil),
		"byte-order mark":   append([]byte("\xef\xbb\xbf"), asCRL(first, second)...),
		"an empty one too":  asCRL(revocationList(t, f.ca), first, second),
		"one CA, two lists": asCRL(revocationList(t, g.ca), revocationList(t, g.ca, alice.Leaf.SerialNumber), first, second),
	} {
		t.Run(name, func(t *testing.T) {
			f.write("crl", content)
			side := f.port("n1")
			side.CRLFile = f.path("crl")
			s := mustFileTLS(t, filetls.Options{Client: side})

			for user, err := range map[string]error{
				"alice": pkitest.Shake(t, pkitest.Outsider(alice), s.ClientServer()).ServerErr,
				"bob":   pkitest.Shake(t, pkitest.Outsider(bob), s.ClientServer()).ServerErr,
			} {
				if !errors.Is(err, certificate.ErrWrongHolder) {
					t.Errorf("%s, whose certificate is revoked: %v", user, err)
				}
			}
			if h := pkitest.Shake(t, pkitest.Outsider(carol), s.ClientServer()); h.ServerErr != nil {
				t.Errorf("carol: %v", h.ServerErr)
			}
		})
	}
}

// CAs that count their certificates from 1 have the same serial numbers.
func TestRevocations_sameSerial(t *testing.T) {
	a := pkitest.NewCA(t, certificate.AuthorityOptions{CN: "a", Now: time.Now()})
	b := pkitest.NewCA(t, certificate.AuthorityOptions{CN: "b", Now: time.Now()})
	c := pkitest.NewCA(t, certificate.AuthorityOptions{CN: "c", Now: time.Now()})
	one, two := big.NewInt(1), big.NewInt(2)
	r, err := certificate.ParseRevocations(asCRL(revocationList(t, a, one), revocationList(t, b, two)))
	if err != nil {
		t.Fatal(err)
	}

	for _, tt := range []struct {
		issuer  *certificate.Authority
		serial  *big.Int
		revoked bool
	}{{a, one, true}, {a, two, false}, {b, one, false}, {b, two, true}, {c, one, true}} {
		cert := &x509.Certificate{Issuer: tt.issuer.Certificate().Subject, SerialNumber: tt.serial}
		if r.Has(cert) != tt.revoked {
			t.Errorf("certificate %d of %s: revoked %t", tt.serial, cert.Issuer, !tt.revoked)
		}
	}
}

func TestRevocations_damaged(t *testing.T) {
	ca := pkitest.NewCA(t, certificate.AuthorityOptions{Now: time.Now()})
	good := asCRL(revocationList(t, ca))
	for name, content := range map[string][]byte{
		"cut off":        append(bytes.Clone(good), good[:len(good)/2]...),
		"not a list":     append(bytes.Clone(good), asCRL([]byte{1})...),
		"a CA alone":     certificate.EncodeCertificates(ca.Certificate()),
		"nothing":        nil,
		"something else": []byte("broken"),
	} {
		if _, err := certificate.ParseRevocations(content); err == nil {
			t.Errorf("%s: revokes nothing", name)
		}
	}
}
