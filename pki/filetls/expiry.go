package filetls

import (
	"crypto/x509"
	"os"
	"time"

	"github.com/conclave-kv/conclave/internal/base/pemfile"
)

// Expiry returns when this member's own certificates expire, the zero time for one that it does not
// have.
func (f *TLS) Expiry() (peer, server time.Time) {
	end := func(s *side) time.Time {
		if s == nil {
			return time.Time{}
		}
		cert, err := s.pair.get()
		if err != nil || cert.Leaf == nil {
			return time.Time{}
		}
		return cert.Leaf.NotAfter
	}
	return end(f.peer), end(f.client)
}

// CAExpiry returns for each port when the last of its trusted CAs expires, the zero time if it has no CA
// file.
func (f *TLS) CAExpiry() (peer, client time.Time) {
	end := func(ca *x509.Certificate) time.Time {
		if ca == nil {
			return time.Time{}
		}
		return ca.NotAfter
	}
	return end(f.peer.lastCA()), end(f.client.lastCA())
}

// lastCA returns the CA that expires last among those that the port trusts, nil for none.
func (s *side) lastCA() (last *x509.Certificate) {
	if s == nil || s.o.TrustedCAFile == "" {
		return nil
	}
	text, err := os.ReadFile(s.o.TrustedCAFile)
	if err != nil {
		return nil
	}
	blocks, _ := pemfile.Blocks(text) // what is damaged is not trusted
	for _, b := range blocks {
		if cert, err := x509.ParseCertificate(b.Bytes); err == nil && (last == nil || cert.NotAfter.After(last.NotAfter)) {
			last = cert
		}
	}
	return last
}

// InUse returns this member's own certificates, and the CAs that it trusts.
func (f *TLS) InUse() (out []*x509.Certificate) {
	for _, s := range []*side{f.peer, f.client} {
		if s == nil {
			continue
		}
		if pair, err := s.pair.get(); err == nil && pair.Leaf != nil {
			out = append(out, pair.Leaf)
		}
		if ca := s.lastCA(); ca != nil {
			out = append(out, ca)
		}
	}
	return out
}
