package certificate

import (
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"io/fs"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestAuthority_cfsslDoesNotCopy(t *testing.T) {
	// Even if request validation is bypassed, the signing policy must copy nothing but the key.
	now := time.Date(2030, 5, 1, 12, 0, 0, 0, time.UTC)
	a, err := NewAuthority(AuthorityOptions{CN: "test CA", TrustDomain: "td", Now: now})
	if err != nil {
		t.Fatal(err)
	}

	key, err := NewKey()
	if err != nil {
		t.Fatal(err)
	}
	plain, err := NewRequest(key)
	if err != nil {
		t.Fatal(err)
	}

	uri, err := url.Parse("conclave://td/user/root")
	if err != nil {
		t.Fatal(err)
	}
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{
		Subject: pkix.Name{CommonName: "root", Organization: []string{"o"}, OrganizationalUnit: []string{"ou"}},
		URIs:    []*url.URL{uri}, EmailAddresses: []string{"a@b.c"}, DNSNames: []string{"x"}, IPAddresses: []net.IP{net.IPv4(1, 2, 3, 4)},
	}, key)
	if err != nil {
		t.Fatal(err)
	}

	p, err := a.plan(Request{Profile: ProfileClient, CN: "bob", CSR: plain, Now: now})
	if err != nil {
		t.Fatal(err)
	}

	p.csr = csr
	cert, err := a.sign(p, string(ProfileClient))
	if err != nil {
		t.Fatal(err)
	}
	if err := p.verify(cert); err != nil {
		t.Fatalf("%v: subject %q, names %v %v %v %v", err, cert.Subject, cert.DNSNames, cert.IPAddresses, cert.EmailAddresses, cert.URIs)
	}

	// Negative control: verify detects a wrong subject.
	p.cn = "alice"
	if p.verify(cert) == nil {
		t.Fatal("verify accepts another subject")
	}
}

// TestWriteCA_half makes writing the certificate fail after the key was written.
func TestWriteCA_half(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, caCertFile), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := writeCA(dir, caCertFile, []byte("cert"), []byte("key")); !errors.Is(err, fs.ErrExist) {
		t.Fatal(err)
	}
	if exists(filepath.Join(dir, caKeyFile)) {
		t.Fatal("a CA that could not be written left its key")
	}
}
