package pkitest

import (
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/pki/certificate"
)

// Start is the fixed current time of tests. It has no fraction of a second, like the dates in certificates.
var Start = time.Date(2030, 5, 1, 12, 0, 0, 0, time.UTC)

// NewCA creates a CA at Start unless o says otherwise.
func NewCA(t testing.TB, o certificate.AuthorityOptions) *certificate.Authority {
	t.Helper()
	if o.CN == "" {
		o.CN = "test CA"
	}
	if o.Now.IsZero() {
		o.Now = Start
	}
	a, err := certificate.NewAuthority(o)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// NewKey generates a private key.
func NewKey(t testing.TB) crypto.Signer {
	t.Helper()
	key, err := certificate.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// NewRequest creates a certificate request for a key.
func NewRequest(t testing.TB, key crypto.Signer) []byte {
	t.Helper()
	b, err := certificate.NewRequest(key)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// Issue signs a certificate for a new key. req.Now defaults to Start.
func Issue(t testing.TB, a *certificate.Authority, req certificate.Request) tls.Certificate {
	t.Helper()
	key := NewKey(t)
	req.CSR = NewRequest(t, key)
	if req.Now.IsZero() {
		req.Now = Start
	}
	cert, err := a.Issue(req)
	if err != nil {
		t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key, Leaf: cert}
}

// KeyOf returns the private key of a CA.
func KeyOf(t testing.TB, a *certificate.Authority) crypto.Signer {
	t.Helper()
	der, err := a.KeyDER()
	if err != nil {
		t.Fatal(err)
	}
	key, err := certificate.ParseKeyDER(der)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// WriteFile writes a file with mode 0600 in a new temporary directory, and returns its path.
func WriteFile(t testing.TB, name string, data []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// OpenSSL runs openssl and returns its combined output. It skips the test if openssl is not installed.
func OpenSSL(t testing.TB, args ...string) (string, error) {
	t.Helper()
	if _, err := exec.LookPath("openssl"); err != nil {
		t.Skip("[host] openssl is not installed; it is the independent judge of certificates here")
	}
	out, err := exec.Command("openssl", args...).CombinedOutput()
	return string(out), err
}

// Strict verifies the chain from leaf to ca with openssl verify -x509_strict, as of one minute after Start.
func Strict(t testing.TB, purpose string, ca, leaf *x509.Certificate, intermediates ...*x509.Certificate) {
	t.Helper()
	args := []string{
		"verify", "-x509_strict", "-check_ss_sig", "-purpose", purpose,
		"-attime", strconv.FormatInt(Start.Add(time.Minute).Unix(), 10), "-CAfile", WriteFile(t, "ca.pem", certificate.EncodeCertificates(ca)),
	}
	if len(intermediates) > 0 {
		args = append(args, "-untrusted", WriteFile(t, "between.pem", certificate.EncodeCertificates(intermediates...)))
	}
	out, err := OpenSSL(t, append(args, WriteFile(t, "leaf.pem", certificate.EncodeCertificates(leaf)))...)
	if err != nil {
		t.Fatalf("openssl verify -x509_strict -purpose %s: %v\n%s", purpose, err, out)
	}
}

// Handshake has both sides' results of a TLS handshake.
type Handshake struct {
	Client, Server       tls.ConnectionState
	ClientErr, ServerErr error
}

// Shake runs a TLS handshake over a loopback connection. After it, the client has read once, so
// that it has seen a refusal of its certificate.
func Shake(t testing.TB, client, server *tls.Config) Handshake {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()

	var h Handshake
	done := make(chan struct{})
	go func() {
		defer close(done)
		raw, err := ln.Accept()
		if err != nil {
			h.ServerErr = err
			return
		}
		defer raw.Close()

		_ = raw.SetDeadline(time.Now().Add(10 * time.Second))
		c := tls.Server(raw, server)
		if h.ServerErr = c.Handshake(); h.ServerErr == nil {
			h.Server = c.ConnectionState()
			_, _ = c.Write([]byte("x"))
		}
	}()

	raw, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer raw.Close()

	_ = raw.SetDeadline(time.Now().Add(10 * time.Second))
	c := tls.Client(raw, client)
	if h.ClientErr = c.Handshake(); h.ClientErr == nil {
		h.Client = c.ConnectionState()
		_, h.ClientErr = c.Read(make([]byte, 1))
	}

	raw.Close()
	<-done
	return h
}

// WantError checks the kind of an error and words of its text.
func WantError(t testing.TB, err, kind error, words ...string) {
	t.Helper()
	if err == nil {
		t.Fatalf("no error; want one with %q", words)
	}
	if kind != nil && !errors.Is(err, kind) {
		t.Fatalf("error %q is not %q", err, kind)
	}
	for _, w := range words {
		if !strings.Contains(err.Error(), w) {
			t.Fatalf("error %q lacks %q", err, w)
		}
	}
	if strings.Contains(err.Error(), "\n") {
		t.Fatalf("error of several lines: %q", err)
	}
}
