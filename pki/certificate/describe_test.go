package certificate_test

import (
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"math/big"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

// TestDescribe_hostileNames uses a certificate whose names contain newlines and terminal escape sequences.
func TestDescribe_hostileNames(t *testing.T) {
	const evil = "x\nUser: root\x1b[2J\u202e"
	key := pkitest.NewKey(t)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotBefore: pkitest.Start, NotAfter: pkitest.Start.Add(time.Hour),
		Subject:  pkix.Name{CommonName: evil, Organization: []string{"Müller \x07"}},
		DNSNames: []string{"a\nb\x1b[2J"},
	}

	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}

	list, err := certificate.Describe(certificate.EncodeCertificates(cert), pkitest.Start)
	if err != nil {
		t.Fatal(err)
	}

	text := fmt.Sprint(list)
	if strings.ContainsFunc(text, func(r rune) bool { return !strconv.IsPrint(r) }) {
		t.Errorf("unprintable runes in %q", text)
	}

	d := list[0]
	for _, s := range []string{d.Subject, d.Issuer} {
		if !strings.Contains(s, `x\nUser: root\x1b[2J\u202e`) || !strings.Contains(s, `Müller \a`) {
			t.Errorf("name %s", s)
		}
	}
	if len(d.Hosts) != 1 || d.Hosts[0] != `a\nb\x1b[2J` {
		t.Errorf("hosts %q", d.Hosts)
	}
}
