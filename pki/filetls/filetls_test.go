package filetls_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"math/big"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/filetls"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

// files is a directory with a CA's certificates as files.
type files struct {
	t   *testing.T
	ca  *certificate.Authority
	dir string
}

func newFiles(t *testing.T) *files {
	f := &files{t: t, ca: pkitest.NewCA(t, certificate.AuthorityOptions{Now: time.Now()}), dir: t.TempDir()}
	f.write("ca.pem", certificate.EncodeCertificates(f.ca.Certificate()))
	return f
}

func (f *files) path(name string) string { return filepath.Join(f.dir, name) }

func (f *files) write(name string, data []byte) string {
	f.t.Helper()
	if err := os.WriteFile(f.path(name), data, 0o600); err != nil {
		f.t.Fatal(err)
	}
	return f.path(name)
}

// issue writes name.pem and name-key.pem.
func (f *files) issue(name string, req certificate.Request) tls.Certificate {
	f.t.Helper()
	req.Now = time.Now()
	if req.CN == "" {
		req.CN = name
	}
	cert := pkitest.Issue(f.t, f.ca, req)

	key, err := x509.MarshalPKCS8PrivateKey(cert.PrivateKey)
	if err != nil {
		f.t.Fatal(err)
	}
	signer, err := certificate.ParseKeyDER(key)
	if err != nil {
		f.t.Fatal(err)
	}
	text, err := certificate.EncodeKey(signer)
	if err != nil {
		f.t.Fatal(err)
	}

	f.write(name+".pem", certificate.EncodeCertificates(cert.Leaf))
	f.write(name+"-key.pem", text)
	return cert
}

// port returns the settings of a port that serves the named certificate and requires client certificates.
func (f *files) port(name string) filetls.Port {
	return filetls.Port{
		CertFile: f.path(name + ".pem"), KeyFile: f.path(name + "-key.pem"), TrustedCAFile: f.path("ca.pem"), ClientCertAuth: true,
	}
}

func mustFileTLS(t *testing.T, o filetls.Options) *filetls.TLS {
	t.Helper()
	o.Log = zerolog.Nop()
	s, err := filetls.New(o)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// dialTo completes PeerClient's configuration as a dialer does.
func dialTo(s pki.Settings, host string) *tls.Config {
	c := s.PeerClient(1)
	if c.ServerName == "" {
		c.ServerName = host
	}
	c.NextProtos = []string{"peer/1"}
	return c
}

func TestFileTLS_plaintext(t *testing.T) {
	s := mustFileTLS(t, filetls.Options{})
	if s.PeerServer() != nil || s.ClientServer() != nil || s.PeerClient(1) != nil {
		t.Fatal("TLS without certificates")
	}
}

func TestFileTLS_peers(t *testing.T) {
	f := newFiles(t)
	f.issue("n1", certificate.Request{Profile: certificate.ProfilePeer, Hosts: []string{"n1.example.com", "127.0.0.1"}})
	s := mustFileTLS(t, filetls.Options{Peer: f.port("n1"), SkipPeerSANCheck: true})

	h := pkitest.Shake(t, dialTo(s, "127.0.0.1"), s.PeerServer())
	if h.ClientErr != nil || h.ServerErr != nil || h.Server.NegotiatedProtocol != "peer/1" {
		t.Fatalf("%v, %v, %q", h.ClientErr, h.ServerErr, h.Server.NegotiatedProtocol)
	}
	if _, err := s.PeerID(h.Server); !errors.Is(err, certificate.ErrUnnamed) {
		t.Fatalf("PeerID returned %v, want ErrUnnamed", err)
	}
	if err := s.Refusal(h.Server); err != nil {
		t.Fatal(err)
	}

	web := dialTo(s, "127.0.0.1")
	web.NextProtos = []string{"h2", "http/1.1"}
	if h = pkitest.Shake(t, web, s.PeerServer()); h.Server.NegotiatedProtocol != "http/1.1" {
		t.Fatalf("a browser on the peer port gets %q", h.Server.NegotiatedProtocol)
	}

	h = pkitest.Shake(t, dialTo(s, "elsewhere"), s.PeerServer())
	pkitest.WantError(t, s.Explain(h.ClientErr), certificate.ErrWrongHolder, "elsewhere")
	h = pkitest.Shake(t, pkitest.Outsider(), s.PeerServer())
	if h.ServerErr == nil {
		t.Fatal("a peer without a certificate was accepted")
	}

	foreignFiles := newFiles(t)
	foreignFiles.issue("n1", certificate.Request{Profile: certificate.ProfilePeer, Hosts: []string{"127.0.0.1"}})
	foreign := mustFileTLS(t, filetls.Options{Peer: foreignFiles.port("n1")})
	h = pkitest.Shake(t, dialTo(foreign, "127.0.0.1"), s.PeerServer())
	pkitest.WantError(t, s.Explain(h.ClientErr), certificate.ErrForeign, "--trusted-ca-file")
}

func TestFileTLS_addressOfThePeer(t *testing.T) {
	f := newFiles(t)
	for name, c := range map[string]struct {
		hosts []string
		ok    bool
	}{
		"its address":      {[]string{"127.0.0.1"}, true},
		"name leading to":  {[]string{"here.example.com"}, true},
		"second name":      {[]string{"there.example.com", "here.example.com"}, true},
		"wildcard":         {[]string{"*.rev.example.com"}, true},
		"another address":  {[]string{"10.1.1.1"}, false},
		"another name":     {[]string{"there.example.com"}, false},
		"another wildcard": {[]string{"*.example.org"}, false},
		"unknown name":     {[]string{"unknown.example.com"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			f.issue("n1", certificate.Request{Profile: certificate.ProfilePeer, Hosts: c.hosts})
			s := mustFileTLS(t, filetls.Options{
				Peer: f.port("n1"),
				LookupHost: func(_ context.Context, name string) ([]string, error) {
					switch name {
					case "here.example.com":
						return []string{"10.0.0.9", "127.0.0.1"}, nil
					case "there.example.com":
						return []string{"10.0.0.8"}, nil
					}
					return nil, errors.New("no such host")
				},
				LookupAddr: func(context.Context, string) ([]string, error) { return []string{"n1.rev.example.com."}, nil },
			})

			dial := dialTo(s, "x")
			dial.InsecureSkipVerify = true
			dial.VerifyConnection = nil
			h := pkitest.Shake(t, dial, s.PeerServer())

			if c.ok && h.ServerErr != nil {
				t.Fatal(h.ServerErr)
			}
			if !c.ok {
				if h.ServerErr == nil {
					t.Fatal("the connection was accepted")
				}
				message := h.ServerErr.Error()
				if !errors.Is(h.ServerErr, certificate.ErrWrongHolder) || !bytes.Contains([]byte(message), []byte("--peer-skip-client-san-verification")) {
					t.Fatal(message)
				}
			}
		})
	}
}

func TestFileTLS_rotation(t *testing.T) {
	f := newFiles(t)
	first := f.issue("n1", certificate.Request{Profile: certificate.ProfilePeer, Hosts: []string{"127.0.0.1"}})
	s := mustFileTLS(t, filetls.Options{Client: f.port("n1"), Peer: f.port("n1")})
	port := s.ClientServer()

	servedCert := func(client tls.Certificate) (*x509.Certificate, error) {
		h := pkitest.Shake(t, pkitest.Outsider(client), port)
		if h.ServerErr != nil {
			return nil, h.ServerErr
		}
		return h.Client.PeerCertificates[0], nil
	}

	if got, err := servedCert(first); err != nil || !got.Equal(first.Leaf) {
		t.Fatal(err)
	}

	second := f.issue("n1", certificate.Request{Profile: certificate.ProfilePeer, Hosts: []string{"127.0.0.1", "more.example.com"}})
	touch(t, f.path("n1.pem"))
	if got, err := servedCert(first); err != nil || !got.Equal(second.Leaf) {
		t.Fatalf("a new certificate is not served: %v", err)
	}

	// Halfway through a rotation, the key does not match the certificate. The previous pair stays in use.
	f.issue("n2", certificate.Request{Profile: certificate.ProfilePeer, Hosts: []string{"127.0.0.1"}})
	b, err := os.ReadFile(f.path("n2-key.pem"))
	if err != nil {
		t.Fatal(err)
	}
	f.write("n1-key.pem", b)
	touch(t, f.path("n1-key.pem"))
	if got, err := servedCert(first); err != nil || !got.Equal(second.Leaf) {
		t.Fatalf("in the middle of a rotation: %v", err)
	}

	// The CA file is never served from memory once it is broken.
	f.write("ca.pem", []byte("broken"))
	touch(t, f.path("ca.pem"))
	_, err = servedCert(first)
	pkitest.WantError(t, err, nil, "--trusted-ca-file "+f.path("ca.pem"))

	dial := dialTo(s, "127.0.0.1")
	validServer := tls.Config{Certificates: []tls.Certificate{second}}
	h := pkitest.Shake(t, dial, &validServer)
	pkitest.WantError(t, h.ClientErr, nil, "--peer-trusted-ca-file "+f.path("ca.pem"))
}

// touch gives a file a distinct modification time.
func touch(t *testing.T, path string) {
	t.Helper()
	info, err := os.Stat(path)
	if err == nil {
		err = os.Chtimes(path, time.Time{}, info.ModTime().Add(time.Second))
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestCVE202659818_revokedCertificate(t *testing.T) {
	f := newFiles(t)
	good := f.issue("n1", certificate.Request{Profile: certificate.ProfilePeer, Hosts: []string{"127.0.0.1"}})
	revoked := f.issue("n2", certificate.Request{Profile: certificate.ProfileClient})

	crl := func(serials ...*big.Int) []byte {
		list := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: time.Now(), NextUpdate: time.Now().Add(time.Hour)}
		for _, s := range serials {
			list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, x509.RevocationListEntry{SerialNumber: s, RevocationTime: time.Now()})
		}
		issuer := *f.ca.Certificate()
		issuer.KeyUsage |= x509.KeyUsageCRLSign
		der, err := x509.CreateRevocationList(rand.Reader, list, &issuer, pkitest.KeyOf(t, f.ca))
		if err != nil {
			t.Fatal(err)
		}
		return der
	}

	f.write("crl", crl())
	for _, port := range []string{"client", "peer"} {
		f.write("crl", crl())
		o := f.port("n1")
		o.CRLFile = f.path("crl")
		s := mustFileTLS(t, filetls.Options{Client: o, Peer: o, SkipPeerSANCheck: true})
		listen := s.ClientServer()
		if port == "peer" {
			listen = s.PeerServer()
		}

		if h := pkitest.Shake(t, pkitest.Outsider(revoked), listen); h.ServerErr != nil {
			t.Fatal(h.ServerErr)
		}

		f.write("crl", crl(revoked.Leaf.SerialNumber))
		touch(t, f.path("crl"))
		h := pkitest.Shake(t, pkitest.Outsider(revoked), listen)
		pkitest.WantError(t, h.ServerErr, certificate.ErrWrongHolder, "revoked", f.path("crl"))
		if h := pkitest.Shake(t, pkitest.Outsider(good), listen); h.ServerErr != nil {
			t.Fatal(h.ServerErr)
		}

		if port == "peer" { // outgoing connections are checked too
			f.issue("dialer", certificate.Request{Profile: certificate.ProfilePeer, Hosts: []string{"127.0.0.1"}})
			o := f.port("dialer")
			o.CRLFile = f.path("crl")
			f.write("crl", crl(good.Leaf.SerialNumber))
			h := pkitest.Shake(t, dialTo(mustFileTLS(t, filetls.Options{Peer: o}), "127.0.0.1"), listen)
			pkitest.WantError(t, h.ClientErr, certificate.ErrWrongHolder, "revoked", f.path("crl"))
		}

		f.write("crl", []byte("broken"))
		touch(t, f.path("crl"))
		if h := pkitest.Shake(t, pkitest.Outsider(good), listen); h.ServerErr == nil {
			t.Fatal("a broken revocation list revokes nothing")
		}
	}
}

func TestFileTLS_allowedNames(t *testing.T) {
	f := newFiles(t)
	n1 := f.issue("n1", certificate.Request{Profile: certificate.ProfilePeer, Hosts: []string{"a.example.com"}})
	n2 := f.issue("n2", certificate.Request{Profile: certificate.ProfilePeer, Hosts: []string{"b.example.org"}})

	byCN := f.port("n1")
	byHostname := f.port("n1")
	byCN.AllowedCNs = []string{"other", "n1"}
	byHostname.AllowedHostnames = []string{"a.example.com"}

	for _, side := range []filetls.Port{byCN, byHostname} {
		s := mustFileTLS(t, filetls.Options{Peer: side, SkipPeerSANCheck: true})
		if h := pkitest.Shake(t, pkitest.Outsider(n1), s.PeerServer()); h.ServerErr != nil {
			t.Fatal(h.ServerErr)
		}
		if h := pkitest.Shake(t, pkitest.Outsider(n2), s.PeerServer()); !errors.Is(h.ServerErr, certificate.ErrWrongHolder) {
			t.Fatalf("the connection was not rejected as expected: %v", h.ServerErr)
		}
		if h := pkitest.Shake(t, dialTo(s, "a.example.com"), s.PeerServer()); h.ClientErr != nil {
			t.Fatal(h.ClientErr)
		}

		unlisted := mustFileTLS(t, filetls.Options{Peer: f.port("n2"), SkipPeerSANCheck: true})
		if h := pkitest.Shake(t, dialTo(s, "b.example.org"), unlisted.PeerServer()); !errors.Is(h.ClientErr, certificate.ErrWrongHolder) {
			t.Fatalf("dialled: %v", h.ClientErr)
		}
	}
}

func TestFileTLS_withoutClientAuth(t *testing.T) {
	f := newFiles(t)
	f.issue("n1", certificate.Request{Profile: certificate.ProfileServer, Hosts: []string{"localhost"}})
	side := f.port("n1")
	side.TrustedCAFile = ""
	side.ClientCertAuth = false
	s := mustFileTLS(t, filetls.Options{Client: side})

	roots := x509.NewCertPool()
	roots.AddCert(f.ca.Certificate())
	h := pkitest.Shake(t, &tls.Config{RootCAs: roots, ServerName: "localhost"}, s.ClientServer())
	if h.ClientErr != nil || len(h.Server.PeerCertificates) != 0 {
		t.Fatal(h.ClientErr)
	}
}

func TestFileTLS_otherCertificateWhenDialling(t *testing.T) {
	f := newFiles(t)
	f.issue("n1", certificate.Request{Profile: certificate.ProfileServer, Hosts: []string{"127.0.0.1"}})
	out := f.issue("out", certificate.Request{Profile: certificate.ProfileClient})
	side := f.port("n1")
	side.ClientCertFile = f.path("out.pem")
	side.ClientKeyFile = f.path("out-key.pem")
	s := mustFileTLS(t, filetls.Options{Peer: side})

	h := pkitest.Shake(t, dialTo(s, "127.0.0.1"), s.PeerServer())
	if h.ClientErr != nil || !h.Server.PeerCertificates[0].Equal(out.Leaf) {
		t.Fatal(h.ClientErr, h.ServerErr)
	}
}

func TestFileTLS_serverNameOfTheDomain(t *testing.T) {
	f := newFiles(t)
	f.issue("n1", certificate.Request{Profile: certificate.ProfilePeer, Hosts: []string{"127.0.0.1"}})
	side := f.port("n1")
	if c := mustFileTLS(t, filetls.Options{Peer: side, PeerServerName: "example.com"}).PeerClient(1); c.ServerName != "" {
		t.Error("with a trusted CA file, the host name must be verified")
	}
	side.TrustedCAFile = ""
	if c := mustFileTLS(t, filetls.Options{Peer: side, PeerServerName: "example.com"}).PeerClient(1); c.ServerName != "example.com" {
		t.Error("without a trusted CA file, the domain must be verified")
	}
}

func TestNewFileTLS_refusals(t *testing.T) {
	f := newFiles(t)
	f.issue("n1", certificate.Request{Profile: certificate.ProfilePeer, Hosts: []string{"h"}})
	f.issue("n2", certificate.Request{Profile: certificate.ProfilePeer, Hosts: []string{"h"}})
	garbage := f.write("garbage", []byte("garbage"))

	for name, c := range map[string]struct {
		change func(*filetls.Port)
		words  []string
	}{
		"no such file": {func(s *filetls.Port) { s.CertFile = f.path("none") }, []string{"--peer-cert-file", f.path("none"), "no such file"}},
		"key missing":  {func(s *filetls.Port) { s.KeyFile = "" }, []string{"--peer-key-file", "both are required"}},
		"other's key":  {func(s *filetls.Port) { s.KeyFile = f.path("n2-key.pem") }, []string{"--peer-key-file", "does not match"}},
		"garbage CA":   {func(s *filetls.Port) { s.TrustedCAFile = garbage }, []string{"--peer-trusted-ca-file " + garbage}},
		"garbage CRL":  {func(s *filetls.Port) { s.CRLFile = garbage }, []string{"--peer-crl-file " + garbage}},
		"client key":   {func(s *filetls.Port) { s.ClientCertFile = f.path("n1.pem") }, []string{"--peer-client-key-file", "both are required"}},
		"both lists":   {func(s *filetls.Port) { s.AllowedCNs, s.AllowedHostnames = []string{"a"}, []string{"b"} }, []string{"--peer-cert-allowed-cn", "mutually exclusive"}},
		"only a CA":    {func(s *filetls.Port) { s.CertFile, s.KeyFile = "", "" }, []string{"--peer-cert-file"}},
	} {
		t.Run(name, func(t *testing.T) {
			side := f.port("n1")
			c.change(&side)
			_, err := filetls.New(filetls.Options{Peer: side})
			pkitest.WantError(t, err, nil, c.words...)
		})
	}

	_, err := filetls.New(filetls.Options{Client: filetls.Port{CertFile: garbage, KeyFile: garbage}})
	pkitest.WantError(t, err, nil, "--cert-file, --key-file", garbage)
}
