package filetls

import (
	"crypto/tls"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/pki/certificate"
)

// ClientFiles are the TLS flags of client commands; each may be empty.
type ClientFiles struct {
	Cert, Key, CACert string
	// Passphrases open Key if it is locked.
	Passphrases certificate.Passphrases
	// ServerName is verified in place of the dialled host.
	ServerName string
}

// Config returns the TLS settings for these flags, nil if none is given. It reads the certificate
// again when its files change, for commands that run long. Errors name flag and file.
func (f ClientFiles) Config() (*tls.Config, error) {
	if f == (ClientFiles{Passphrases: f.Passphrases}) {
		return nil, nil
	}

	c := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: f.ServerName}
	if f.Cert != "" || f.Key != "" {
		pair, err := watchPair(pairFiles{"--cert", f.Cert, "--key", f.Key}, f.Passphrases, zerolog.Nop())
		if err != nil {
			return nil, err
		}
		c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return pair() }
	}

	if f.CACert != "" {
		pool, err := watchPool("--cacert", f.CACert, zerolog.Nop()).get()
		if err != nil {
			return nil, err
		}
		c.RootCAs = pool
	}
	return c, nil
}
