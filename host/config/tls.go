package config

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/vault"
)

// TLSFiles are the operator's own certificates for one port, and the rules for the other
// side's. They do not come from the built-in CA. The zero value means none.
type TLSFiles struct {
	// CertFile and KeyFile identify this process as a server. They also identify it to other
	// members, unless ClientCertFile and ClientKeyFile are set.
	CertFile, KeyFile             string
	ClientCertFile, ClientKeyFile string
	// TrustedCAFile verifies the other side. If it or ClientCertAuth is set, clients must
	// present a certificate.
	TrustedCAFile  string
	ClientCertAuth bool
	// CRLFile has revocation lists, PEM or DER.
	CRLFile string
	// AllowedCNs (peers only) and AllowedHostnames restrict client certificates further. Only
	// one of them may be given.
	AllowedCNs, AllowedHostnames []string
	// SkipClientSANVerify (peers only) turns off the comparison of a peer's address with its
	// certificate.
	SkipClientSANVerify bool
	// AutoTLS makes the member create its own certificate if CertFile is not set. No CA signs
	// it.
	AutoTLS bool
	// ACME (clients only) gets the certificate from an ACME server if CertFile is not set.
	ACME ACME
}

// Given reports whether there is a setting that the built-in CA would override.
// ClientCertAuth does not count: with the CA it is always on.
func (t TLSFiles) Given() bool {
	return len(t.specifiedFlags("")) > 0
}

// CertificateFlags lists the flags of both ports that make Given true.
func CertificateFlags(c Config) string {
	return strings.Join(slices.Concat(c.ClientTLS.specifiedFlags(""), c.PeerTLS.specifiedFlags("peer-")), ", ")
}

func (t TLSFiles) specifiedFlags(prefix string) (flags []string) {
	for _, f := range []flagUse{
		{"auto-tls", t.AutoTLS}, {"acme-*", t.ACME.isSet()}, {"cert-file", t.CertFile != ""}, {"key-file", t.KeyFile != ""},
		{"client-cert-file", t.ClientCertFile != ""}, {"client-key-file", t.ClientKeyFile != ""},
		{"skip-client-san-verification", t.SkipClientSANVerify},
	} {
		if f.set {
			flags = append(flags, "--"+prefix+f.name)
		}
	}
	t.ClientCertAuth = false
	return append(flags, t.verificationFlags(prefix)...)
}

// HasCertificate reports whether the port has a certificate.
func HasCertificate(t TLSFiles, builtInCA bool) bool {
	return builtInCA || t.CertFile != "" || SelfSigned(t) || t.ACME.isSet()
}

// DefaultScheme returns the scheme of default URLs. With AutoTLS it is http, as in etcd.
func DefaultScheme(t TLSFiles, builtInCA bool) string {
	if builtInCA || t.CertFile != "" || t.ACME.isSet() {
		return "https"
	}
	return "http"
}

// validate checks the files of one port. prefix is "" for the client port, and "peer-" for the
// peer port.
func (t TLSFiles) validate(prefix string) error {
	pairs := []struct{ certFlag, cert, keyFlag, key string }{
		{prefix + "cert-file", t.CertFile, prefix + "key-file", t.KeyFile},
		{prefix + "client-cert-file", t.ClientCertFile, prefix + "client-key-file", t.ClientKeyFile},
	}
	for _, p := range pairs {
		switch {
		case p.cert != "" && p.key == "":
			return fmt.Errorf("--%s %q has no key: add --%s", p.certFlag, p.cert, p.keyFlag)
		case p.cert == "" && p.key != "":
			return fmt.Errorf("--%s %q has no certificate: add --%s", p.keyFlag, p.key, p.certFlag)
		}
	}

	if len(t.AllowedCNs) > 0 && len(t.AllowedHostnames) > 0 {
		return fmt.Errorf("--%scert-allowed-cn and --%scert-allowed-hostname are mutually exclusive: keep one", prefix, prefix)
	}
	if flags := t.verificationFlags(prefix); t.TrustedCAFile == "" && len(flags) > 0 {
		return fmt.Errorf("%s requires a CA to verify certificates: add --%strusted-ca-file", flags[0], prefix)
	}

	for _, f := range []struct{ flag, path string }{
		{prefix + "cert-file", t.CertFile}, {prefix + "key-file", t.KeyFile},
		{prefix + "client-cert-file", t.ClientCertFile}, {prefix + "client-key-file", t.ClientKeyFile},
		{prefix + "trusted-ca-file", t.TrustedCAFile}, {crlFlag(prefix), t.CRLFile},
	} {
		if err := checkReadable(f.flag, f.path); err != nil {
			return err
		}
	}
	return nil
}

// The client port's forms of these two flags have a prefix too.
func crlFlag(prefix string) string      { return cmp.Or(prefix, "client-") + "crl-file" }
func hostnameFlag(prefix string) string { return cmp.Or(prefix, "client-") + "cert-allowed-hostname" }

// checkReadable opens and closes a file, so that an error names its flag before anything is
// started.
func checkReadable(flag, path string) error {
	if path == "" {
		return nil
	}

	f, err := os.Open(path)
	switch {
	case errors.Is(err, fs.ErrNotExist) && strings.HasPrefix(path, "/run/credentials/"):
		return fmt.Errorf("--%[1]s: %[2]w; systemd provides it only while the service runs, and only if the unit loads it. "+
			"For restore, reset or recover, pass --%[1]s with a copy that the service's user can read, and delete that afterwards", flag, err)
	case err != nil:
		return fmt.Errorf("--%s: %w; specify a file that this user can read", flag, err)
	}
	return f.Close()
}

// validateTLSVersions checks the range of TLS versions together with the cipher suites.
func (c Config) validateTLSVersions() error {
	lo, err := tlsVersion("tls-min-version", c.TLSMinVersion)
	if err != nil {
		return err
	}
	hi, err := tlsVersion("tls-max-version", c.TLSMaxVersion)
	if err != nil {
		return err
	}
	if hi != 0 && lo > hi {
		return fmt.Errorf("min version (%s) is greater than max version (%s): lower --tls-min-version or raise --tls-max-version", c.TLSMinVersion, c.TLSMaxVersion)
	}

	if lo == tls.VersionTLS13 && len(c.CipherSuites) > 0 {
		return fmt.Errorf("--cipher-suites: cipher suites cannot be configured when only TLS1.3 is enabled; remove it or set --tls-min-version TLS1.2")
	}
	suites, err := c.CipherSuiteIDs()
	if err != nil {
		return err
	}

	ecdsa := func(id uint16) bool { return strings.Contains(tls.CipherSuiteName(id), "_ECDSA_") }
	noECDSASuite := hi == tls.VersionTLS12 && len(suites) > 0 && !slices.ContainsFunc(suites, ecdsa)
	if noECDSASuite && (c.BuiltInCA() || c.SelfSigned()) {
		return errors.New("--cipher-suites has no ECDSA suite, so with --tls-max-version TLS1.2 no client could use this member's ECDSA certificate: add TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256")
	}
	return nil
}

func (c Config) validateLoginKeys() error {
	settings := []string{c.LoginKeyURL, c.LoginKeyTokenFile, c.LoginKeyCAFile}
	switch {
	case cmp.Or(settings...) == "":
		return nil
	case slices.Contains(settings, ""):
		return errors.New("--login-key-url, --login-key-token-file and --login-key-ca-file require each other")
	}
	return conclavepb.CheckIssuerURL("--login-key-url", c.LoginKeyURL)
}

func (c Config) validateSNI() error {
	switch {
	case (c.SNICertFile == "") != (c.SNIKeyFile == ""):
		return errors.New("--sni-cert-file and --sni-key-file require each other")
	case c.SNICAFile != "" && c.SNICertFile == "":
		return errors.New("--sni-ca-file requires --sni-cert-file")
	case c.SNICertFile != "" && !HasCertificate(c.ClientTLS, c.BuiltInCA()):
		return errors.New("--sni-cert-file adds a second certificate, but the client port has no first one: use --cert-file instead")
	}
	return nil
}

// validateVerification refuses a flag that restricts who may connect, if its port would admit everybody.
// etcd only logs a warning.
func (c Config) validateVerification() error {
	clients := c.ClientTLS.effective()
	if c.builtInVerifiesClients() && len(c.ClientTLS.AllowedHostnames) == 0 {
		clients.ClientCertAuth = c.ClientTLS.ClientCertAuth
	}

	var problems []error
	for _, p := range []struct {
		prefix, port string
		files        TLSFiles
		verified     TLSFiles
		urls         URLs
	}{
		{"", "client", c.ClientTLS, clients, slices.Concat(c.ListenClientURLs, c.ListenClientHTTPURLs)},
		{"peer-", "peer", c.PeerTLS, c.PeerTLS.effectiveForPeers(), c.ListenPeerURLs},
	} {
		restrictions := TLSFiles{ClientCertAuth: p.files.ClientCertAuth, AllowedCNs: p.files.AllowedCNs, AllowedHostnames: p.files.AllowedHostnames}
		flags := restrictions.verificationFlags(p.prefix)

		var reason string
		switch {
		case len(flags) == 0:
			continue
		case !HasCertificate(p.files, c.BuiltInCA()):
			reason = "has no certificate: set --" + p.prefix + "cert-file"
		case p.verified.AutoTLS && !p.verified.ClientCertAuth:
			reason = "has a self-signed certificate: set --" + p.prefix + "cert-file and --" + p.prefix + "trusted-ca-file"
		case p.urls.allPlain():
			reason = "has only http URLs: use https"
		default:
			continue
		}
		problems = append(problems, fmt.Errorf("%s cannot be enforced, because the %s port %s, or remove %[1]s to admit everybody", flags[0], p.port, reason))
	}
	return combineErrors(problems...)
}

// BuiltInCA reports whether the member gets its certificates from the built-in CA: it has the cluster
// secret, a join token, or the certificates from an earlier start.
func (c Config) BuiltInCA() bool {
	return c.ClusterSecretFile != "" || c.JoinTokenFile != "" || c.emptied || c.hasPKI()
}

// AsEmptied returns the settings of a host that has used the built-in CA without a cluster secret, and has lost the
// certificates in its data directory. No member may run with them.
func AsEmptied(c Config) Config {
	c.emptied = true
	return c
}

func (c Config) hasPKI() bool {
	_, err := os.Stat(filepath.Join(cmp.Or(c.DataDir, cmp.Or(c.Name, DefaultName)+".conclave"), "pki"))
	return err == nil
}

// TLSVersions returns the range of TLS versions; a maximum of 0 means Go's choice. The values
// must have passed Validate.
func (c Config) TLSVersions() (lowest, highest uint16) {
	lo, _ := tlsVersion("tls-min-version", c.TLSMinVersion)
	hi, _ := tlsVersion("tls-max-version", c.TLSMaxVersion)
	return max(lo, tls.VersionTLS12), hi
}

func tlsVersion(flag, s string) (uint16, error) {
	switch s {
	case "":
		return 0, nil
	case "TLS1.2":
		return tls.VersionTLS12, nil
	case "TLS1.3":
		return tls.VersionTLS13, nil
	}
	return 0, fmt.Errorf("--%s: unexpected TLS version %q (must be one of: TLS1.2, TLS1.3)", flag, s)
}

// credentialHostKey is the name of the host key among systemd's credentials.
const credentialHostKey = "conclave.host-key"

// WithAnySecretAge returns c with the permission to form a cluster with a cluster secret of any age.
func WithAnySecretAge(c Config) Config {
	c.anySecretAge = true
	return c
}

// AllowsAnySecretAge reports whether c is from WithAnySecretAge.
func AllowsAnySecretAge(c Config) bool { return c.anySecretAge }

// HostKeyFile returns the file with this host's key: from the flag, among systemd's
// credentials, or beside the cluster secret or the join token.
func HostKeyFile(c Config) string {
	if c.HostKeyFile != "" {
		return c.HostKeyFile
	}
	if dir := os.Getenv("CREDENTIALS_DIRECTORY"); dir != "" {
		path := filepath.Join(dir, credentialHostKey)
		if _, err := os.Stat(path); err == nil {
			return path
		}
	}
	return filepath.Join(filepath.Dir(cmp.Or(c.ClusterSecretFile, c.JoinTokenFile, DefaultClusterSecretFile)), vault.HostKeyFile)
}
