package filetls

import (
	"context"
	"crypto/x509"
	"os"
	"time"

	"github.com/conclave-kv/conclave/internal/base/outage"
	"github.com/conclave-kv/conclave/internal/base/pemfile"
)

// Expiry returns when this member's own certificates expire, the zero time for one that it does not
// have.
func (f *TLS) Expiry() (peer, server time.Time) {
	return expiryOf(f.peer.leaf()), expiryOf(f.client.leaf())
}

// CAExpiry returns for each port when the last of its trusted CAs expires, the zero time if it has no CA
// file.
func (f *TLS) CAExpiry() (peer, client time.Time) {
	return expiryOf(f.peer.lastCA()), expiryOf(f.client.lastCA())
}

func expiryOf(cert *x509.Certificate) time.Time {
	if cert == nil {
		return time.Time{}
	}
	return cert.NotAfter
}

// leaf returns the port's own certificate, nil for none.
func (s *portFiles) leaf() *x509.Certificate {
	if s == nil {
		return nil
	}
	pair, err := s.pair()
	if err != nil {
		return nil
	}
	return pair.Leaf
}

// lastCA returns the CA that expires last among those that the port trusts, nil for none.
func (s *portFiles) lastCA() (last *x509.Certificate) {
	if s == nil || s.o.TrustedCAFile == "" {
		return nil
	}
	path := s.o.TrustedCAFile
	text, err := outage.Within(context.Background(), reloadTimeout, path, func() ([]byte, error) { return os.ReadFile(path) })
	if err != nil {
		return nil
	}

	blocks, _ := pemfile.Blocks(text) // damaged blocks are not trusted, so they are skipped
	for _, b := range blocks {
		if cert, err := x509.ParseCertificate(b.Bytes); err == nil && (last == nil || cert.NotAfter.After(last.NotAfter)) {
			last = cert
		}
	}
	return last
}

// InUse returns this member's own certificates, and the CAs that it trusts.
func (f *TLS) InUse() (out []*x509.Certificate) {
	for _, cert := range []*x509.Certificate{f.peer.leaf(), f.peer.lastCA(), f.client.leaf(), f.client.lastCA()} {
		if cert != nil {
			out = append(out, cert)
		}
	}
	return out
}
