package oldclients

import (
	"crypto/tls"
	"crypto/x509"
	"time"

	"github.com/conclave-kv/conclave/pki"
)

// Settings returns r with the client port replaced by p. The old certificates do not renew themselves, so the
// result also reports their expiry.
func (p *Port) Settings(r *pki.Renewer) pki.Settings {
	if p.o.Files == nil {
		return r
	}
	return settings{r, p}
}

type settings struct {
	*pki.Renewer
	port *Port
}

func (s settings) ClientServer() *tls.Config { return s.port.tls() }

func (s settings) ClientRevoked(presented []*x509.Certificate) error {
	return s.port.Revoked(presented)
}

func (s settings) InUse() []*x509.Certificate {
	return append(s.Renewer.InUse(), s.port.o.Files.InUse()...)
}

func (s settings) Expiry() (peer, server time.Time) {
	peer, server = s.Renewer.Expiry()
	_, old := s.port.o.Files.Expiry()
	return peer, earlier(server, old)
}

func (s settings) CAExpiry() (peer, client time.Time) {
	peer, client = s.Renewer.CAExpiry()
	_, old := s.port.o.Files.CAExpiry()
	return peer, earlier(client, old)
}

// earlier ignores a zero time.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}
