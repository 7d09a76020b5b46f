package discovery

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"

	"github.com/conclave-kv/conclave/internal/base/pemfile"
)

// tlsConfig reads the files of the options, in more forms than etcd's client does. It returns nil
// if there are none.
func (o ClusterOptions) tlsConfig() (*tls.Config, error) {
	if o.CertFile == "" && o.KeyFile == "" && o.CAFile == "" {
		return nil, nil
	}
	if (o.CertFile == "") != (o.KeyFile == "") {
		return nil, errors.New("--discovery-cert and --discovery-key must be set together")
	}

	config := &tls.Config{MinVersion: tls.VersionTLS12, InsecureSkipVerify: o.InsecureSkipVerify} //nolint:gosec // the operator's choice
	if o.CertFile != "" {
		if _, err := o.keyPair(); err != nil {
			return nil, err
		}
		// The files may be renewed while the member waits for its peers.
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return o.keyPair() }
	}

	if o.CAFile != "" {
		text, err := readPEM("--discovery-cacert", o.CAFile)
		if err != nil {
			return nil, err
		}
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM(text) {
			return nil, fmt.Errorf("--discovery-cacert %s: %w", o.CAFile, pemfile.ErrNoCertificate)
		}
	}
	return config, nil
}

func (o ClusterOptions) keyPair() (*tls.Certificate, error) {
	cert, err := readPEM("--discovery-cert", o.CertFile)
	if err != nil {
		return nil, err
	}
	key, err := readPEM("--discovery-key", o.KeyFile)
	if err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, fmt.Errorf("--discovery-cert, --discovery-key: %w", err)
	}
	return &pair, nil
}

func readPEM(flag, path string) ([]byte, error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", flag, err)
	}
	text, err := pemfile.Text(content)
	if err = cmp.Or(err, pemfile.RejectSecret(content)); err != nil {
		return nil, fmt.Errorf("%s %s: %w", flag, path, err)
	}
	return text, nil
}
