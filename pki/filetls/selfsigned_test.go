package filetls_test

import (
	"bytes"
	"crypto/tls"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/filetls"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

func selfSignedPort(dir string) filetls.Port {
	return filetls.Port{SelfSigned: &filetls.SelfSigned{Dir: dir, Hosts: []string{"127.0.0.1", "localhost", "127.0.0.1"}, Validity: 365 * 24 * time.Hour}}
}

// Members accept each other's self-signed certificates without verification.
func TestSelfSigned_peers(t *testing.T) {
	a := mustFileTLS(t, filetls.Options{Peer: selfSignedPort(filepath.Join(t.TempDir(), "peer"))})
	b := mustFileTLS(t, filetls.Options{Peer: selfSignedPort(filepath.Join(t.TempDir(), "peer"))})
	h := pkitest.Shake(t, dialTo(a, "elsewhere"), b.PeerServer())
	if h.ClientErr != nil || h.ServerErr != nil || len(h.Server.PeerCertificates) != 0 {
		t.Fatalf("%v, %v, %d certificates", h.ClientErr, h.ServerErr, len(h.Server.PeerCertificates))
	}
}

// A self-signed certificate survives a restart, is renewed by a running member before it expires, and
// names no user.
func TestSelfSigned_renewal(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "fixtures", "client")
	now := time.Now()
	open := func() *filetls.TLS {
		return mustFileTLS(t, filetls.Options{Client: selfSignedPort(dir), Now: func() time.Time { return now }})
	}

	servedCert := func(s *filetls.TLS) []byte {
		t.Helper()
		c := pkitest.Outsider()
		c.Time = func() time.Time { return now }
		h := pkitest.Shake(t, c, s.ClientServer())
		if h.ClientErr != nil {
			t.Fatal(h.ClientErr)
		}

		cert := h.Client.PeerCertificates[0]
		if cert.Subject.CommonName != "" || cert.IsCA || len(cert.IPAddresses) != 1 || len(cert.DNSNames) != 1 {
			t.Fatalf("%+v", cert.Subject)
		}
		if now.After(cert.NotAfter) {
			t.Fatalf("the certificate expired at %v, and the time is %v", cert.NotAfter, now)
		}
		return cert.Raw
	}

	s := open()
	first := servedCert(s)
	now = now.AddDate(0, 10, 0)
	if !bytes.Equal(servedCert(s), first) || !bytes.Equal(servedCert(open()), first) {
		t.Fatal("the certificate was replaced too early")
	}

	now = now.AddDate(0, 1, 20)
	second := servedCert(s)
	if bytes.Equal(second, first) {
		t.Fatal("not renewed")
	}
	if !bytes.Equal(servedCert(open()), second) {
		t.Fatal("the new certificate is not stored")
	}

	now = now.AddDate(5, 0, 0) // stopped for years
	servedCert(open())
}

// A certificate that etcd generated stays in use. If it or its key is missing, both are generated again.
func TestSelfSigned_existingFiles(t *testing.T) {
	f := newFiles(t)
	existing := f.issue("n1", certificate.Request{Profile: certificate.ProfileServer, Hosts: []string{"127.0.0.1"}, Lifetime: 300 * 24 * time.Hour})
	dir := t.TempDir()
	for from, to := range map[string]string{"n1.pem": "cert.pem", "n1-key.pem": "key.pem"} {
		b, err := os.ReadFile(f.path(from))
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, to), b, 0o600); err != nil {
			t.Fatal(err)
		}
	}

	handshake := func() tls.ConnectionState {
		t.Helper()
		h := pkitest.Shake(t, pkitest.Outsider(), mustFileTLS(t, filetls.Options{Client: selfSignedPort(dir)}).ClientServer())
		if h.ClientErr != nil {
			t.Fatal(h.ClientErr)
		}
		return h.Client
	}

	if !handshake().PeerCertificates[0].Equal(existing.Leaf) {
		t.Fatal("replaced")
	}

	for _, name := range []string{"cert.pem", "key.pem"} {
		if err := os.Remove(filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
		if handshake().PeerCertificates[0].Equal(existing.Leaf) {
			t.Fatal("served without " + name)
		}
	}

	if err := os.WriteFile(filepath.Join(dir, "x"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := filetls.New(filetls.Options{Client: selfSignedPort(filepath.Join(dir, "x")), Log: zerolog.Nop()})
	pkitest.WantError(t, err, nil, "--auto-tls", "x")
}
