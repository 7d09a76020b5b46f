package certificate

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"os"

	"github.com/cloudflare/cfssl/csr"
	"github.com/cloudflare/cfssl/helpers"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/pemfile"
)

// NewKey generates an ECDSA P-256 private key.
func NewKey() (crypto.Signer, error) {
	installBridge()
	key, err := csr.NewKeyRequest().Generate()
	if err != nil {
		return nil, fmt.Errorf("generate a key: %w", err)
	}
	signer, ok := key.(crypto.Signer)
	if !ok {
		return nil, fmt.Errorf("generated key of type %T cannot sign", key)
	}
	return signer, nil
}

// EnsureKey returns the private key in a file. If the file does not exist, it generates a key and
// writes it there durably, with mode 0600.
func EnsureKey(path string) (crypto.Signer, error) {
	text, err := os.ReadFile(path)
	if err == nil {
		key, err := ParseKey(text)
		if err != nil {
			return nil, fmt.Errorf("%s: %w; remove the file to generate a new key", path, err)
		}
		return key, nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}

	key, err := NewKey()
	if err != nil {
		return nil, err
	}
	if text, err = EncodeKey(key); err != nil {
		return nil, err
	}
	return key, durable.WriteFile(path, text, 0o600)
}

// NewRequest returns a certificate request (PEM) that proves possession of key. It contains no name.
func NewRequest(key crypto.Signer) ([]byte, error) {
	installBridge()
	b, err := csr.Generate(key, &csr.CertificateRequest{})
	if err != nil {
		return nil, fmt.Errorf("create a certificate request: %w", err)
	}
	return b, nil
}

// EncodeKey returns the key as a PKCS#8 PEM block.
func EncodeKey(key crypto.Signer) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("encode a private key: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: pemfile.Key, Bytes: der}), nil
}

// EncodeCertificates returns certificates as PEM blocks, in the given order.
func EncodeCertificates(certs ...*x509.Certificate) []byte {
	var b bytes.Buffer
	for _, c := range certs {
		_ = pem.Encode(&b, &pem.Block{Type: pemfile.Certificate, Bytes: c.Raw}) // a buffer does not fail
	}
	return b.Bytes()
}

// ParseKey parses a private key in any usual PEM form, except one locked with a passphrase.
func ParseKey(text []byte) (crypto.Signer, error) { return Passphrases("").ParseKey(text) }

// ParseKey parses a private key in any usual PEM form. If it is locked, one of the passphrases has
// to open it.
func (p Passphrases) ParseKey(b []byte) (crypto.Signer, error) {
	installBridge()
	text, err := pemfile.First(b, pemfile.Key)
	if err = cmp.Or(err, pemfile.RejectSecret(b)); err != nil {
		return nil, fmt.Errorf("not a private key: %w", err)
	}
	if text, err = p.decrypt(text); err != nil {
		return nil, err
	}

	key, err := helpers.ParsePrivateKeyPEM(text)
	if err != nil {
		// cfssl's error may quote what it could not read.
		return nil, errors.New("not a private key in PEM form")
	}
	return key, nil
}

// ParseKeyDER reads a PKCS#8 private key.
func ParseKeyDER(der []byte) (crypto.Signer, error) {
	key, err := x509.ParsePKCS8PrivateKey(der)
	if err != nil {
		return nil, errors.New("not a PKCS#8 private key")
	}
	signer, ok := key.(crypto.Signer)
	if !ok {
		return nil, fmt.Errorf("key of type %T cannot sign", key)
	}
	return signer, nil
}

// Matches reports whether key is the private key of the certificate.
func Matches(cert *x509.Certificate, key crypto.Signer) bool {
	pub, ok := key.Public().(interface{ Equal(crypto.PublicKey) bool })
	return ok && pub.Equal(cert.PublicKey)
}

// NewSerial returns a random serial number of 159 bits, the most that RFC 5280 allows.
func NewSerial() (*big.Int, error) {
	b := make([]byte, 20)
	for {
		_, _ = rand.Read(b) // never fails
		b[0] &= 0x7f        // a set top bit would need a 21st byte to keep the DER integer positive
		// Retry if the first byte is zero (1 in 128), so that all serial numbers have the same length.
		if b[0] != 0 {
			return new(big.Int).SetBytes(b), nil
		}
	}
}
