package listener

import (
	"context"
	"crypto/x509"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/conclave-kv/conclave/internal/base/loglimit"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// clientCerts tracks the open connections, on all ports, whose clients presented a certificate. It
// closes a connection when its certificate is revoked.
type clientCerts struct {
	revoked func(chain []*x509.Certificate) error // nil: certificates are never revoked
	log     zerolog.Logger
	warned  loglimit.Keys // by common name

	mu    sync.Mutex
	conns map[*conn][]*x509.Certificate
}

func newClientCerts(revoked func([]*x509.Certificate) error, log zerolog.Logger) *clientCerts {
	return &clientCerts{revoked: revoked, log: log, conns: make(map[*conn][]*x509.Certificate)}
}

// add registers a connection until it is closed. Its handshake is done, and no server uses it yet.
func (l *clientCerts) add(c *conn, chain []*x509.Certificate) {
	if l.revoked == nil {
		return
	}
	c.onClose = func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.conns, c)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.conns[c] = chain
	l.warnBeforeExpiry(c, chain[0], time.Now())
	_ = l.revoked(chain) // records that the certificate is in use; closeRevoked acts on the result
}

// closeAtExpiry closes a connection when the client's certificate expires: a connection must not
// outlive the identity that opened it.
func (m *Mux) closeAtExpiry(c *conn, notAfter time.Time) {
	raw := c.Conn
	c.expiry = time.AfterFunc(time.Until(notAfter), func() {
		m.LogClosed(raw.RemoteAddr(), errCertificateExpired)
		_ = raw.Close()
	})
}

// warnBeforeExpiry logs, once a day, a certificate with less than a third of its lifetime left: its
// renewal may have failed.
func (l *clientCerts) warnBeforeExpiry(c *conn, cert *x509.Certificate, now time.Time) {
	if cert.NotAfter.Sub(now) > cert.NotAfter.Sub(cert.NotBefore)/3 || certificate.IsLogin(cert) || !l.warned.Due(cert.Subject.CommonName, 24*time.Hour, now) {
		return
	}
	l.log.Warn().Str("cn", cert.Subject.CommonName).Time("not-after", cert.NotAfter).Str("remote-addr", c.RemoteAddr().String()).
		Msg("client certificate expires soon; renew it with \"conclave cert renew\"")
}

var clientCertificateDesc = prometheus.NewDesc("conclave_client_certificate_expiration_timestamp_seconds",
	"Earliest expiry time among the certificates of connected clients, in seconds since the Unix epoch.", nil, nil)

var overdueClientDesc = prometheus.NewDesc("conclave_client_certificate_overdue_timestamp_seconds",
	"Expiry time of a connected client's certificate that is overdue for renewal (at most a quarter of its lifetime is left), in seconds since the Unix epoch. "+
		"Reported for the 20 that expire first.", []string{"cn"}, nil)

// maxOverdue bounds the number of series with names of clients.
const maxOverdue = 20

func (l *clientCerts) Describe(out chan<- *prometheus.Desc) {
	out <- clientCertificateDesc
	out <- overdueClientDesc
}

func (l *clientCerts) Collect(out chan<- prometheus.Metric) {
	var first time.Time
	newest := make(map[string]*x509.Certificate) // by name: a client with a new certificate may still have old connections
	l.mu.Lock()
	for _, chain := range l.conns {
		cert := chain[0]
		if first.IsZero() || cert.NotAfter.Before(first) {
			first = cert.NotAfter
		}
		if have := newest[cert.Subject.CommonName]; have == nil || cert.NotAfter.After(have.NotAfter) {
			newest[cert.Subject.CommonName] = cert
		}
	}
	l.mu.Unlock()
	if !first.IsZero() {
		out <- prometheus.MustNewConstMetric(clientCertificateDesc, prometheus.GaugeValue, float64(first.Unix()))
	}
	late := slices.SortedFunc(maps.Values(newest), func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
	late = slices.DeleteFunc(late, func(c *x509.Certificate) bool { return time.Until(c.NotAfter) > c.NotAfter.Sub(c.NotBefore)/4 })
	for _, cert := range late[:min(len(late), maxOverdue)] {
		out <- prometheus.MustNewConstMetric(overdueClientDesc, prometheus.GaugeValue, float64(cert.NotAfter.Unix()), strings.ToValidUTF8(cert.Subject.CommonName, "?"))
	}
}

// CertificateInvalid reports whether the client certificate of a call was revoked or has expired.
// Its connection is closed in both cases.
func (m *Mux) CertificateInvalid(ctx context.Context) bool {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return false
	}
	info, ok := p.AuthInfo.(credentials.TLSInfo)
	if !ok || len(info.State.PeerCertificates) == 0 {
		return false
	}
	chain := info.State.PeerCertificates
	return !time.Now().Before(chain[0].NotAfter) || m.opts.Revoked != nil && m.opts.Revoked(chain) != nil
}

// revocationInterval is the time between two checks for revoked certificates. A connection may outlive
// the revocation by that long.
const revocationInterval = time.Second

func (l *clientCerts) closeRevokedUntil(ctx context.Context) {
	for l.revoked != nil && wait.For(ctx, revocationInterval) {
		l.closeRevoked()
	}
}

// closeRevoked closes the connections whose certificates were revoked.
func (l *clientCerts) closeRevoked() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for c, chain := range l.conns {
		if err := l.revoked(chain); err != nil {
			l.log.Warn().Str("remote-addr", c.RemoteAddr().String()).Err(err).Msg("closed a client connection")
			_ = c.Conn.Close() // below TLS, whose closing alert could block
			delete(l.conns, c)
		}
	}
}
