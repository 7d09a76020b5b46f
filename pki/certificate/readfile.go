package certificate

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"

	"github.com/conclave-kv/conclave/internal/base/pemfile"
)

// ParsePair reads a certificate, with the chain that may follow it, and its key. One
// file may hold them all.
func ParsePair(certFile, keyFile []byte, passphrases Passphrases) (*tls.Certificate, error) {
	certs, err := pemfile.Text(certFile)
	if err = cmp.Or(err, pemfile.RejectSecret(certFile)); err != nil {
		return nil, fmt.Errorf("certificate: %w", err)
	}

	key, err := pemfile.Text(keyFile)
	if err = cmp.Or(err, pemfile.RejectSecret(keyFile)); err != nil {
		return nil, fmt.Errorf("key: %w", err)
	}
	if key, err = passphrases.decrypt(key); err != nil {
		return nil, err
	}

	cert, err := tls.X509KeyPair(certs, key)
	if err != nil {
		return nil, explainPair(certs, key, err)
	}
	return &cert, nil
}

// explainPair returns an error that says why a certificate and a key do not match.
func explainPair(certs, key []byte, err error) error {
	chain, _ := pemfile.Blocks(certs) // the caller has read them

	// The key may match a later certificate of the chain.
	for i, b := range chain {
		if _, pairErr := tls.X509KeyPair(pem.EncodeToMemory(b), key); pairErr == nil {
			return fmt.Errorf("the certificate for this key is number %d in its file: put it first, followed by its issuers", i+1)
		}
	}
	return err
}

// ParsePool reads all certificates of a file. It skips one that crypto/x509 rejects, and returns why
// in damaged, since bundles of a system contain such certificates. err means that the file has no
// usable one, or a block that is not valid PEM.
func ParsePool(content []byte) (pool *x509.CertPool, damaged, err error) {
	if err := pemfile.RejectSecret(content); err != nil {
		return nil, nil, err
	}

	blocks, err := pemfile.Blocks(content)
	if err != nil {
		return nil, nil, err
	}

	pool = x509.NewCertPool()
	usable := 0
	for i, b := range blocks {
		if b.Type != pemfile.Certificate {
			continue
		}
		cert, err := x509.ParseCertificate(b.Bytes)
		if err != nil {
			damaged = fmt.Errorf("block %d: %w", i+1, err)
			continue
		}
		pool.AddCert(cert)
		usable++
	}

	switch {
	case usable > 0:
		return pool, damaged, nil
	case damaged != nil:
		return nil, nil, damaged
	}
	return nil, nil, pemfile.ErrNoCertificate
}
