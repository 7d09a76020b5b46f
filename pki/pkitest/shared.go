package pkitest

import (
	"crypto/tls"
	"testing"

	"github.com/conclave-kv/conclave/pki/vault"
)

// Outsider returns a TLS client configuration that skips server verification and presents cert, if any.
func Outsider(cert ...tls.Certificate) *tls.Config {
	return &tls.Config{InsecureSkipVerify: true, Certificates: cert}
}

// NewSecret creates a cluster secret at Start.
func NewSecret(t testing.TB) *vault.Secret {
	t.Helper()
	s, err := vault.NewSecret(Start)
	if err != nil {
		t.Fatal(err)
	}
	return s
}
