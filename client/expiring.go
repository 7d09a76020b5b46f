package client

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// ExpiringCerts collects the certificates that expire soon, among those that a command sees: the
// members', their CAs, and its own. Commands that show the state of a cluster print them.
type ExpiringCerts struct {
	now time.Time

	mu    sync.Mutex
	lines map[string]map[string]bool // by endpoint, "" for the command's own certificate
}

// NewExpiringCerts starts by checking the client certificate.
func NewExpiringCerts(own clientv3.SecureConfig) *ExpiringCerts {
	e := &ExpiringCerts{now: time.Now(), lines: make(map[string]map[string]bool)}
	if own.Cert == "" {
		return e
	}
	text, err := os.ReadFile(own.Cert)
	if err != nil {
		return e // Config reports it
	}
	switch cert, err := certificate.FirstCertificate(text); {
	case err != nil, certificate.IsLogin(cert):
	case e.now.After(cert.NotAfter): // it can no longer request its own renewal
		e.add("", "the client certificate %s expired at %s: issue a new one", own.Cert, expiry(cert))
	case certificate.ExpiresSoon(cert, e.now):
		e.add("", "the client certificate %s expires at %s: %s", own.Cert, expiry(cert), renewalAdvice(own.Cert, cert))
	}
	return e
}

// renewalAdvice does not suggest a renewal that no right allows.
func renewalAdvice(path string, cert *x509.Certificate) string {
	name, nameErr := certificate.NameOf(cert)
	request, _ := certificate.Renewal(cert) // the lifetime is always set
	if nameErr == nil && name.User != auth.Root && request.Lifetime > certificate.ClientLifetime {
		return "an administrator can replace it with conclave " + term.ShellJoin(ReplacementArgs(name.User, request.Lifetime))
	}
	return "run conclave cert renew " + term.ShellQuote(path) + "; if that is denied, ask an administrator for a new one"
}

func expiry(cert *x509.Certificate) string { return cert.NotAfter.UTC().Format(time.RFC3339) }

func (e *ExpiringCerts) add(endpoint, format string, args ...any) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.lines[endpoint] == nil {
		e.lines[endpoint] = make(map[string]bool)
	}
	e.lines[endpoint][fmt.Sprintf(format, args...)] = true
}

// observe makes c check the server's chain on each handshake. It never rejects a connection.
func (e *ExpiringCerts) observe(endpoints []string, c *tls.Config) {
	endpoint := strings.Join(endpoints, ",")
	c.VerifyConnection = func(cs tls.ConnectionState) error {
		if len(cs.PeerCertificates) > 0 && certificate.ExpiresSoon(cs.PeerCertificates[0], e.now) {
			e.add(endpoint, "the certificate of %s expires at %s: renew it; members that use the built-in CA renew automatically, and log why a renewal failed", endpoint, expiry(cs.PeerCertificates[0]))
		}
		if len(cs.VerifiedChains) > 0 {
			if ca := cs.VerifiedChains[0][len(cs.VerifiedChains[0])-1]; certificate.ExpiresSoon(ca, e.now) {
				e.add(endpoint, "the CA %q, which is the trust anchor for %s, expires at %s: replace it before then", ca.Subject.CommonName, endpoint, expiry(ca))
			}
		}
		return nil
	}
}

// For returns the warnings about the client certificate, and then those about each endpoint, sorted.
func (e *ExpiringCerts) For(endpoints ...string) (lines []string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, endpoint := range append([]string{""}, endpoints...) {
		for _, line := range slices.Sorted(maps.Keys(e.lines[endpoint])) {
			if !slices.Contains(lines, line) {
				lines = append(lines, line)
			}
		}
	}
	return lines
}
