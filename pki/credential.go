package pki

import (
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/pemfile"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// credential is a certificate with its key, ready for TLS. It never changes.
type credential struct {
	tls     tls.Certificate // Leaf is set
	renewAt time.Time
}

// newCredential joins a chain, leaf first, and the leaf's key.
func newCredential(key crypto.Signer, chain ...*x509.Certificate) *credential {
	c := &credential{tls: tls.Certificate{PrivateKey: key, Leaf: chain[0]}, renewAt: certificate.RenewAt(chain[0])}
	for _, cert := range chain {
		c.tls.Certificate = append(c.tls.Certificate, cert.Raw)
	}
	return c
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

// names reports whether the certificate names exactly these hosts.
func (c *credential) names(hosts []string) bool {
	return slices.Equal(slices.Sorted(slices.Values(certificate.Hosts(c.leaf()))), slices.Sorted(slices.Values(hosts)))
}

// save writes chain and key to one file, 0600.
func (c *credential) save(path string) error {
	key, ok := c.tls.PrivateKey.(crypto.Signer)
	if !ok {
		return fmt.Errorf("key of type %T cannot be stored", c.tls.PrivateKey)
	}
	keyPEM, err := certificate.EncodeKey(key)
	if err != nil {
		return err
	}
	var text []byte
	for _, der := range c.tls.Certificate {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: pemfile.Certificate, Bytes: der})...)
	}
	return durable.WriteChecked(path, append(text, keyPEM...), 0o600)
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
	return newCredential(key, chain...), nil
}
