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

// Inventory tracks the certificates of the built-in CA, as certuse.Tracker does.
type Inventory interface {
	Connected(*x509.Certificate) (closed func())
	Tracks(*x509.Certificate) bool
	// Overdue returns a new map with the expiry of the certificates that need attention, by common name.
	Overdue() map[string]time.Time
}

type noInventory struct{}

func (noInventory) Connected(*x509.Certificate) func() { return func() {} }
func (noInventory) Tracks(*x509.Certificate) bool      { return false }
func (noInventory) Overdue() map[string]time.Time      { return map[string]time.Time{} }

// clientCerts tracks the open connections, on all ports, whose clients presented a certificate. It
// closes a connection when its certificate is revoked.
type clientCerts struct {
	revoked   func(chain []*x509.Certificate) error // nil: certificates are never revoked
	inventory Inventory
	log       zerolog.Logger
	warned    loglimit.Keys // by common name

	mu    sync.Mutex
	conns map[*conn][]*x509.Certificate
}

func newClientCerts(revoked func([]*x509.Certificate) error, inventory Inventory, log zerolog.Logger) *clientCerts {
	if inventory == nil {
		inventory = noInventory{}
	}
	return &clientCerts{revoked: revoked, inventory: inventory, log: log, conns: make(map[*conn][]*x509.Certificate)}
}

// add registers a connection until it is closed. Its handshake is done, and no server uses it yet.
func (l *clientCerts) add(c *conn, chain []*x509.Certificate) {
	if l.revoked == nil {
		return
	}

	closed := l.inventory.Connected(chain[0])
	c.onClose = func() {
		closed()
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
	"Earliest expiry time among a user's certificates that need attention (in use, and expired or in the last 30% of their lifetime), "+
		"in seconds since the Unix epoch. Reported for the 20 that expire first.", []string{"cn"}, nil)

// maxOverdue bounds the number of series with names of clients.
const maxOverdue = 20

func (l *clientCerts) Describe(out chan<- *prometheus.Desc) {
	out <- clientCertificateDesc
	out <- overdueClientDesc
}

func (l *clientCerts) Collect(out chan<- prometheus.Metric) {
	var connected []*x509.Certificate
	l.mu.Lock()
	for _, chain := range l.conns {
		connected = append(connected, chain[0])
	}
	l.mu.Unlock()

	if len(connected) > 0 {
		first := slices.MinFunc(connected, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
		out <- prometheus.MustNewConstMetric(clientCertificateDesc, prometheus.GaugeValue, float64(first.NotAfter.Unix()))
	}

	overdue := l.inventory.Overdue()
	addUntracked(overdue, slices.DeleteFunc(connected, l.inventory.Tracks))
	names := slices.Sorted(maps.Keys(overdue))
	slices.SortStableFunc(names, func(a, b string) int { return overdue[a].Compare(overdue[b]) })
	for _, name := range names[:min(len(names), maxOverdue)] {
		out <- prometheus.MustNewConstMetric(overdueClientDesc, prometheus.GaugeValue, float64(overdue[name].Unix()), name)
	}
}

// addUntracked adds the overdue certificates of other CAs. Their renewals are not known, and a client with a new
// certificate may still have old connections, so only the newest of each name counts.
func addUntracked(overdue map[string]time.Time, connected []*x509.Certificate) {
	newest := make(map[string]*x509.Certificate)
	for _, cert := range connected {
		name := strings.ToValidUTF8(cert.Subject.CommonName, "?")
		if previous := newest[name]; previous == nil || cert.NotAfter.After(previous.NotAfter) {
			newest[name] = cert
		}
	}

	for name, cert := range newest {
		inLastQuarter := time.Until(cert.NotAfter) <= cert.NotAfter.Sub(cert.NotBefore)/4
		if earliest, ok := overdue[name]; inLastQuarter && (!ok || cert.NotAfter.Before(earliest)) {
			overdue[name] = cert.NotAfter
		}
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
	return !time.Now().Before(chain[0].NotAfter) || (m.opts.Revoked != nil && m.opts.Revoked(chain) != nil)
}

// revocationInterval is the time between two checks for revoked certificates. A connection is closed
// between one and two intervals after the revocation.
const revocationInterval = 500 * time.Millisecond

func (l *clientCerts) closeRevokedUntil(ctx context.Context) {
	var found map[*conn]bool
	for l.revoked != nil && wait.For(ctx, revocationInterval) {
		found = l.closeRevoked(found)
	}
}

// closeRevoked closes the connections with revoked certificates that the previous check found too, and returns
// those that it finds for the first time. The delay lets a client that revokes its own certificate, or retires
// its CA, receive the response: it could not reconnect to learn the result.
func (l *clientCerts) closeRevoked(foundBefore map[*conn]bool) (found map[*conn]bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	found = make(map[*conn]bool)
	for c, chain := range l.conns {
		err := l.revoked(chain)
		if err == nil {
			continue
		}
		if !foundBefore[c] {
			found[c] = true
			continue
		}

		l.log.Warn().Str("remote-addr", c.RemoteAddr().String()).Err(err).Msg("closed a client connection")
		_ = c.Conn.Close() // below TLS, whose closing alert could block
		delete(l.conns, c)
	}
	return found
}
