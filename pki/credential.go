package pki

import (
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// credential is a certificate with its key, ready for TLS. It never changes.
type credential struct {
	key     crypto.Signer
	chain   []*x509.Certificate // the leaf first
	tls     tls.Certificate     // of both; Leaf is set
	renewAt time.Time
}

// newCredential joins a certificate, its key, and the CAs that are presented after it.
func newCredential(key crypto.Signer, leaf *x509.Certificate, cas ...*x509.Certificate) *credential {
	chain := append([]*x509.Certificate{leaf}, cas...)
	return &credential{
		key: key, chain: chain, renewAt: certificate.RenewAt(leaf),
		tls: tls.Certificate{Certificate: rawOf(chain), PrivateKey: key, Leaf: leaf},
	}
}

func (c *credential) leaf() *x509.Certificate { return c.tls.Leaf }

func (c *credential) usable(now time.Time) bool {
	return c != nil && !now.Before(c.leaf().NotBefore) && now.Before(c.leaf().NotAfter)
}

// due reports whether to replace the credential. That includes one that is not valid yet, because it was
// issued while the clock was ahead.
func (c *credential) due(now time.Time) bool {
	return c == nil || now.Before(c.leaf().NotBefore) || !now.Before(c.renewAt)
}

// hasExactHosts reports whether the certificate names exactly these hosts.
func (c *credential) hasExactHosts(hosts []string) bool {
	return slices.Equal(slices.Sorted(slices.Values(certificate.Hosts(c.leaf()))), slices.Sorted(slices.Values(hosts)))
}

// save writes chain and key to one file, 0600.
func (c *credential) save(path string) error {
	keyPEM, err := certificate.EncodeKey(c.key)
	if err != nil {
		return err
	}
	return durable.WriteChecked(path, append(certificate.EncodeCertificates(c.chain...), keyPEM...), 0o600)
}

// loadCredential reads what save wrote.
func loadCredential(path string) (*credential, error) {
	b, err := durable.ReadChecked(path)
	if err != nil {
		return nil, err
	}
	chain, err := certificate.ParseCertificates(b)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	key, err := certificate.ParseKey(b)
	if err != nil || !certificate.Matches(chain[0], key) {
		return nil, fmt.Errorf("%s: the file does not contain a certificate and its private key", path)
	}
	return newCredential(key, chain[0], chain[1:]...), nil
}
