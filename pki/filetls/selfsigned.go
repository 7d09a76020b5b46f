package filetls

import (
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// SelfSigned says that a port has a self-signed certificate (etcd's --auto-tls).
type SelfSigned struct {
	// Dir contains cert.pem and key.pem, as etcd names them. They are created if they are missing.
	Dir string
	// Hosts are the names and addresses in a new certificate.
	Hosts []string
	// Validity is how long a new certificate is valid.
	Validity time.Duration
}

const (
	selfSignedCert = "cert.pem"
	selfSignedKey  = "key.pem"
	// selfSignedName is the organization in such a certificate. It has no common
	// name, and so names no user.
	selfSignedName = "conclave"
)

// selfSigned is a self-signed certificate in use. In the last twelfth of its life, a handshake
// replaces it by one for the same key. It is replaced so late because clients may recognize this
// server by a copy of it.
type selfSigned struct {
	o   SelfSigned
	now func() time.Time
	log zerolog.Logger

	mu    sync.Mutex
	value *tls.Certificate
}

// newSelfSigned reads the certificate, and creates one if there is no usable one. Errors name flag.
func newSelfSigned(flag string, o SelfSigned, now func() time.Time, log zerolog.Logger) (getPair, error) {
	s := &selfSigned{o: o, now: now, log: log}
	if err := durable.MkdirAll(o.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("%s: %w", flag, err)
	}

	certPEM, err := durable.ReadChecked(s.path(selfSignedCert))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s: %w", flag, err)
	}
	keyPEM, err := durable.ReadChecked(s.path(selfSignedKey))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s: %w", flag, err)
	}
	if s.value, err = certificate.ParsePair(certPEM, keyPEM, ""); err == nil && !s.due() {
		return s.get, nil
	}

	key, err := certificate.ParseKey(keyPEM)
	if err != nil {
		if key, err = s.newKey(); err != nil {
			return nil, fmt.Errorf("%s: %w", flag, err)
		}
	}
	if err := s.renew(key); err != nil {
		return nil, fmt.Errorf("%s: %w", flag, err)
	}
	return s.get, nil
}

func (s *selfSigned) path(name string) string { return filepath.Join(s.o.Dir, name) }

func (s *selfSigned) get() (*tls.Certificate, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if key, ok := s.value.PrivateKey.(crypto.Signer); ok && s.due() {
		if err := s.renew(key); err != nil {
			s.log.Warn().Err(err).Msg("cannot save the new self-signed certificate; using it until the next restart")
		}
	}
	return s.value, nil
}

// due reports whether to replace the certificate.
func (s *selfSigned) due() bool {
	cert := s.value.Leaf
	now := s.now()
	return now.Before(cert.NotBefore) || now.After(cert.NotAfter.Add(-cert.NotAfter.Sub(cert.NotBefore)/12))
}

func (s *selfSigned) newKey() (crypto.Signer, error) {
	key, err := certificate.NewKey()
	if err != nil {
		return nil, err
	}
	text, err := certificate.EncodeKey(key)
	if err != nil {
		return nil, err
	}
	return key, durable.WriteChecked(s.path(selfSignedKey), text, 0o600)
}

// renew creates a certificate for the key, and uses and stores it. If only storing fails, the new
// certificate is in use, and renew returns the error.
func (s *selfSigned) renew(key crypto.Signer) error {
	serial, err := certificate.NewSerial()
	if err != nil {
		return err
	}

	now := s.now()
	template := &x509.Certificate{
		SerialNumber: serial,
		Subject:      pkix.Name{Organization: []string{selfSignedName}},
		NotBefore:    now.Add(-certificate.Backdate).UTC(), NotAfter: now.Add(s.o.Validity).UTC(),
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		// A client that trusts this certificate trusts this server, and nothing that its key signs.
		BasicConstraintsValid: true,
	}
	hosts, err := certificate.CleanHosts(s.o.Hosts)
	if err != nil {
		return err
	}
	template.DNSNames, template.IPAddresses = certificate.SplitHosts(hosts)

	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return fmt.Errorf("create a self-signed certificate: %w", err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return fmt.Errorf("create a self-signed certificate: %w", err)
	}

	s.value = &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: cert}
	s.log.Info().Str("file", s.path(selfSignedCert)).Time("until", cert.NotAfter).Msg("created a self-signed certificate")
	return durable.WriteChecked(s.path(selfSignedCert), certificate.EncodeCertificates(cert), 0o600)
}
