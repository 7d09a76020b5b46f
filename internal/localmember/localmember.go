package localmember

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/internal/config"
	"github.com/conclave-kv/conclave/internal/datadir"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/vault"
)

// lifetime is that of a certificate. Each connection gets a new one.
const lifetime = time.Hour

// ClientURLs returns the URLs that the member of a data directory advertises to clients.
func ClientURLs(dataDir string) ([]string, error) {
	id, _, err := datadir.At(dataDir, "").Load()
	return id.ClientURLs, err
}

// Find returns the client URLs of the member in a data directory. It returns nil unless the directory
// is readable, and the member is running, uses the built-in CA and advertises only https.
func Find(dataDir string) []string {
	if !pki.MemberRuns(dataDir) {
		return nil
	}
	urls, err := ClientURLs(dataDir)
	if err != nil || slices.ContainsFunc(urls, func(u string) bool { return !strings.HasPrefix(u, "https://") }) {
		return nil
	}
	return urls
}

// Waiting returns what the process that uses a data directory is waiting for, or "" if it serves or there is none.
func Waiting(dataDir string) string { return string(datadir.Published(dataDir)) }

// TLS returns the settings for connections to a member's cluster. Its cluster secret or its host key
// must be readable.
func TLS(member config.Config) (*tls.Config, error) {
	dataDir, secretFile := member.DataDir, member.ClusterSecretFile
	var keys vault.Keychain
	var secretErr, hostErr error
	if secretFile != "" {
		keys.Secret, secretErr = vault.LoadSecret(secretFile)
	}
	if keys.Host, hostErr = vault.LoadHostKey(config.HostKeyFile(member)); hostErr != nil && keys.Secret == nil {
		return nil, cmp.Or(secretErr, hostErr)
	}
	ca, err := pki.ClientAuthority(dataDir, keys)
	if err != nil {
		return nil, err
	}
	trusted, err := pki.ClientCAs(dataDir)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(trusted) {
		return nil, fmt.Errorf("%s contains no CA certificate", dataDir)
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS12, RootCAs: roots,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return issue(ca) },
	}, nil
}

func issue(ca *certificate.Authority) (*tls.Certificate, error) {
	key, err := certificate.NewKey()
	if err != nil {
		return nil, err
	}
	request, err := certificate.NewRequest(key)
	if err != nil {
		return nil, err
	}
	cert, err := ca.Issue(certificate.Request{Profile: certificate.ProfileClient, CN: "root", CSR: request, Now: time.Now(), Lifetime: lifetime})
	if err != nil {
		return nil, err
	}
	chain, err := ca.Chain(cert, certificate.ProfileClient)
	if err != nil {
		return nil, err
	}
	pair := &tls.Certificate{PrivateKey: key, Leaf: cert}
	for _, c := range chain {
		pair.Certificate = append(pair.Certificate, c.Raw)
	}
	return pair, nil
}
