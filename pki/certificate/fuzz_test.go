package certificate_test

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"math/big"
	"net/url"
	"strings"
	"testing"

	"github.com/youmark/pkcs8"

	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

// An accepted key, plain or encrypted, can be written and read again, and signs a valid request.
func FuzzParseKey(tf *testing.F) {
	f := testfuzz.New(tf, 200)
	key, _ := pkitest.NewKey(f).(*ecdsa.PrivateKey)
	phrases := certificate.Passphrases(pkitest.WriteFile(f, "passphrase", []byte("open\n")))
	sec1, err1 := x509.MarshalECPrivateKey(key)
	ed, err2 := x509.MarshalPKCS8PrivateKey(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
	encrypted, err3 := pkcs8.MarshalPrivateKey(key, []byte("open"),
		&pkcs8.Opts{Cipher: pkcs8.AES256CBC, KDFOpts: pkcs8.PBKDF2Opts{SaltSize: 8, IterationCount: 1, HMACHash: crypto.SHA256}})
	if err := errors.Join(err1, err2, err3); err != nil {
		f.Fatal(err)
	}

	f.Add(sec1, "EC PRIVATE KEY")
	f.Add(ed, "PRIVATE KEY")
	f.Add(encrypted, "ENCRYPTED PRIVATE KEY")

	f.Fuzz(func(t *testing.T, der []byte, kind string) {
		for _, file := range [][]byte{der, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})} {
			key, err := phrases.ParseKey(file)
			if err != nil {
				if strings.Contains(err.Error(), "\n") {
					t.Errorf("error %q", err)
				}
				continue
			}

			text, err := certificate.EncodeKey(key)
			reparsed, errReparse := certificate.ParseKey(text)
			if err := errors.Join(err, errReparse); err != nil {
				t.Fatal(err)
			}

			block, _ := pem.Decode(pkitest.NewRequest(t, reparsed))
			request, err := x509.ParseCertificateRequest(block.Bytes)
			if err != nil || request.CheckSignature() != nil || !certificate.Matches(&x509.Certificate{PublicKey: request.PublicKey}, key) {
				t.Errorf("the key does not sign a valid request: %v", err)
			}
		}
	})
}

// A file is accepted only if all its lists are read: a damaged one must not hide the revocations of another.
func FuzzParseRevocations(tf *testing.F) {
	f := testfuzz.New(tf, 200)
	ca := pkitest.NewCA(f, certificate.AuthorityOptions{})
	list := func(serial int64) []byte {
		der, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{
			Number: big.NewInt(1), RevokedCertificateEntries: []x509.RevocationListEntry{{SerialNumber: big.NewInt(serial), RevocationTime: pkitest.Start}},
		}, ca.Certificate(), pkitest.KeyOf(f, ca))
		if err != nil {
			f.Fatal(err)
		}
		return der
	}

	intact := pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: list(7)})
	f.Add(list(8))

	f.Fuzz(func(t *testing.T, der []byte) {
		r, err := certificate.ParseRevocations(append(pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: der}), intact...))
		parsed, errParse := x509.ParseRevocationList(der)
		if err != nil {
			if errParse == nil {
				t.Error(err)
			}
			return
		}

		if !r.Has(&x509.Certificate{Issuer: ca.Certificate().Subject, SerialNumber: big.NewInt(7)}) {
			t.Error("the intact list is ignored")
		}
		for i := 0; errParse == nil && i < len(parsed.RevokedCertificateEntries); i++ {
			if serial := parsed.RevokedCertificateEntries[i].SerialNumber; !r.Has(&x509.Certificate{Issuer: parsed.Issuer, SerialNumber: serial}) {
				t.Errorf("serial %v is not revoked", serial)
			}
		}
	})
}

// A name in a certificate is of one member or one valid user, and has one spelling.
func FuzzNameOf(tf *testing.F) {
	f := testfuzz.New(tf, 300)
	f.Add("conclave://d.internal/member/00000000000000ab")
	f.Add("conclave://d.internal/user/alice")
	f.Add("conclave://d.internal/user/a%2Fb%20%C3%A9")
	f.Fuzz(func(t *testing.T, text string) {
		u, err := url.Parse(text)
		if err != nil {
			return
		}
		n, err := certificate.NameOf(&x509.Certificate{URIs: []*url.URL{u}})
		if err != nil {
			return
		}

		isMember := n.Member != 0
		isUser := certificate.CheckUser(n.User) == nil
		if n.URI().String() != u.String() || !certificate.IsTrustDomain(n.TrustDomain) || isMember == isUser {
			t.Errorf("accepted as %#v", n)
		}
	})
}
