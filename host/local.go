package host

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/base/joinwire"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/vault"
)

// rootLifetime is the lifetime of the certificates of RootTLS. Each connection gets a new one.
const rootLifetime = time.Hour

// ClientURLs returns the URLs that the member of a data directory advertises to clients. After an adoption of the
// built-in CA, it returns those for clients with a certificate.
func ClientURLs(dataDir string) ([]string, error) {
	id, _, err := datadir.At(dataDir, "").Load()
	if pki.Adopted(dataDir) {
		return joinwire.SecureURLs(id.ClientURLs), err
	}
	return id.ClientURLs, err
}

// RecordedDiscovery returns how the member of a data directory last found its peers, or the zero value.
func RecordedDiscovery(dataDir string) config.Discovery {
	if dataDir == "" {
		return config.Discovery{}
	}
	id, _, _ := datadir.At(dataDir, "").Load() // ClientURLs reports an error
	return id.Discovery
}

// LocalMember returns the client URLs of the member in a data directory. It returns nil unless the directory
// is readable, and the member is running, uses the built-in CA and advertises only https.
func LocalMember(dataDir string) []string {
	if !pki.MemberRuns(dataDir) {
		return nil
	}
	id, _, err := datadir.At(dataDir, "").Load()
	urls := id.ClientURLs
	if err != nil || slices.ContainsFunc(urls, func(u string) bool { return !strings.HasPrefix(u, "https://") }) {
		return nil
	}
	return urls
}

// WaitingFor returns what the process that uses a data directory is waiting for, and any restore request. It returns ""
// if the process serves, or if there is neither.
func WaitingFor(dataDir string) string {
	waiting := string(datadir.Published(dataDir))
	request := DescribeRequest(dataDir)
	switch {
	case request == "":
		return waiting
	case waiting == "":
		return "waiting to be started, or its start has failed: see its log; " + request
	}
	return "about to restore, as " + request + "; it is " + waiting
}

// RootTLS returns the settings to connect to a local member as root. The member's cluster secret or host
// key must be readable. The certificate exists only in memory, and is not added to the inventory.
func RootTLS(member config.Config) (*tls.Config, error) {
	ca, roots, err := openClientCA(member)
	if err != nil {
		return nil, err
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS12, RootCAs: roots,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return issueRoot(ca, rootLifetime) },
	}, nil
}

// openClientCA returns the newest client CA of a local member, and the CAs that its clients trust.
func openClientCA(member config.Config) (*certificate.Authority, *x509.CertPool, error) {
	dataDir := member.DataDir
	secretFile := member.ClusterSecretFile
	var keys vault.Keychain
	var secretErr, hostErr error
	if secretFile != "" {
		keys.Secret, secretErr = vault.LoadSecret(secretFile)
	}
	if keys.Host, hostErr = vault.LoadHostKey(config.HostKeyFile(member)); hostErr != nil && keys.Secret == nil {
		return nil, nil, cmp.Or(secretErr, hostErr)
	}

	ca, err := pki.ClientAuthority(dataDir, keys)
	if err != nil {
		return nil, nil, err
	}

	keyFlag, keyFile := "--host-key-file", config.HostKeyFile(member)
	if keys.Host == nil {
		keyFlag, keyFile = "--cluster-secret-file", secretFile
	}
	if err := CheckClientCA(ca, dataDir, keyFlag, keyFile); err != nil {
		return nil, nil, err
	}

	trusted, err := pki.ClientCAs(dataDir)
	if err != nil {
		return nil, nil, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(trusted) {
		return nil, nil, fmt.Errorf("%s contains no CA certificate", dataDir)
	}
	return ca, roots, nil
}

// CheckClientCA returns how to replace the client CA of a data directory, if it or a CA above it has expired.
// keyFlag and keyFile name the key that has opened it.
func CheckClientCA(ca *certificate.Authority, dataDir, keyFlag, keyFile string) error {
	for _, cert := range append([]*x509.Certificate{ca.Certificate()}, ca.Issuers()...) {
		if time.Now().After(cert.NotAfter) {
			c := health.ClientCAExpired.New(health.Args{"time": cert.NotAfter.UTC().Format(time.RFC3339), "dir": dataDir, "flag": keyFlag, "key": keyFile})
			return cmp.Or(CheckRotatable(dataDir), expiryProblem(c))
		}
	}
	return nil
}

// CheckRotatable returns how to recover if the peer CA of a data directory has expired, which rules out a rotation.
// It ignores a directory whose CAs are unreadable, which the rotation reports.
func CheckRotatable(dataDir string) error {
	trust, _ := pki.StoredTrust(dataDir)
	if len(trust.GetGenerations()) == 0 {
		return nil
	}

	peer, _, err := pki.DatesOf(trust, time.Now())
	if err == nil && time.Now().After(peer.NotAfter) {
		return expiryProblem(health.PeerCAExpired.New(health.Args{"time": peer.NotAfter.UTC().Format(time.RFC3339)}))
	}
	return nil
}

func expiryProblem(c health.Condition) error {
	return problem.Problem{Code: c.Code, Message: c.Message, Remedies: c.Remedies, Err: certificate.ErrClock}
}

func issueRoot(ca *certificate.Authority, lifetime time.Duration) (*tls.Certificate, error) {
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
