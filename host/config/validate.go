package config

import (
	"cmp"
	"crypto/fips140"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/conclave-kv/conclave/api/jsongateway"
	"github.com/conclave-kv/conclave/auth/token"
	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/internal/base/logging"
)

var (
	// ErrPeerSources: more than one way to find the peers was given.
	ErrPeerSources = errors.New("multiple discovery or bootstrap flags are set")
	// ErrAdvertiseClientURLs: the default advertised URL might not match the explicit listen URLs.
	ErrAdvertiseClientURLs = errors.New("--advertise-client-urls is required when --listen-client-urls is set explicitly")
	// ErrFIPSOnly: Go would panic at the first SHA-1 of a member ID, and age would derive empty public keys.
	ErrFIPSOnly = errors.New("GODEBUG=fips140=only is not supported, because conclave uses algorithms that it forbids, such as SHA-1: set fips140=on instead")
)

// Bounds of an operator's settings. maxElectionTimeout is etcd's. maxQuota is there because the
// member reserves twice the quota as address space for the state file.
const (
	maxElectionTimeout = 50 * time.Second
	// minWatchProgress is also etcd's bound.
	minWatchProgress = 100 * time.Millisecond
	maxNameBytes     = 255
	maxQuota         = 1 << 40
)

// flagUse says whether a flag was given.
type flagUse struct {
	name string
	set  bool
}

// Validate checks the values as given, before WithDefaults. It opens the files of the TLS flags
// to check that they can be read, except the secret file, which pki checks more closely. Each
// error is one line with the flag, the value and what to do.
func (c Config) Validate() error { return cmp.Or(Problems(c)...) }

// Problems returns all validation errors. Validate returns only the first.
func Problems(c Config) (problems []error) {
	if fips140.Enforced() {
		return []error{ErrFIPSOnly}
	}
	c = AtStage(c, c.stage)
	for _, check := range []func() error{
		c.validateName, c.validateAdoption, c.validateURLs, c.validatePeerSource, c.validateAutopilot, c.validateDNS, c.validateTimes,
		c.validateLimits, c.validateCompaction, c.validateTLS, c.validateJoin, c.validateAuth, c.validateOrigins, c.validateConsole, c.validateLog, c.validateAudit, c.validateBackup, c.validateRestore,
	} {
		problems = append(problems, flatten(check())...)
	}
	return problems
}

func isFileName(s string) bool { return !strings.ContainsAny(s, `/\`) && s != "." && s != ".." }

func (c Config) validateName() error {
	switch {
	case strings.ContainsAny(c.Name, "=,"):
		return fmt.Errorf("--name %q must not contain = or , (they separate members in --initial-cluster)", c.Name)
	case strings.ContainsFunc(c.Name, func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) }):
		return fmt.Errorf("--name %q must not contain spaces or control characters", c.Name)
	case len(c.Name) > maxNameBytes:
		return fmt.Errorf("--name is %d bytes long; use at most %d", len(c.Name), maxNameBytes)
	case c.DataDir == "" && !isFileName(c.Name):
		return fmt.Errorf("--name %q cannot be used in the name of the default data directory: choose another name or set --data-dir", c.Name)
	}
	return nil
}

func (c Config) validateURLs() error {
	for _, l := range Listeners(c) {
		if err := l.URLs.checkBind(l.Flag); err != nil {
			return err
		}
	}
	if err := cmp.Or(c.AdvertisePeerURLs.checkHost("initial-advertise-peer-urls"), c.AdvertiseClientURLs.checkHost("advertise-client-urls")); err != nil {
		return err
	}
	if len(c.ListenClientURLs) > 0 && len(c.AdvertiseClientURLs) == 0 && !PeerSourceOf(c).DescribesHost {
		return fmt.Errorf("%w: set --advertise-client-urls to the URLs at which clients reach this member", ErrAdvertiseClientURLs)
	}
	return c.validateDistinctListeners()
}

// validateDistinctListeners refuses one address for two ports. Otherwise the start would fail
// later, with a message about a port in use.
func (c Config) validateDistinctListeners() error {
	flagByAddr := map[string]string{}
	for _, l := range Listeners(c) {
		for _, u := range l.URLs {
			if u.Port() == "0" && !IsSocket(u) {
				continue
			}

			addr := u.Host
			resource := "port"
			if IsSocket(u) {
				addr = SocketPath(u)
				resource = "file"
			}

			// http and https may share a port for clients.
			if earlierFlag, ok := flagByAddr[addr]; ok && (earlierFlag != l.Flag || l.Flag == "listen-peer-urls") {
				return fmt.Errorf("--%s and --%s both listen on %s: use a separate %s for each", earlierFlag, l.Flag, addr, resource)
			}
			flagByAddr[addr] = l.Flag
		}
	}
	return nil
}

// minDeadTimeouts is the minimum --replace-dead-after, in election timeouts.
const minDeadTimeouts = 10

func (c Config) validateTimes() error {
	heartbeat := c.HeartbeatInterval
	election := c.ElectionTimeout
	defaults := NewConfig()
	switch {
	case heartbeat <= 0:
		return fmt.Errorf("--heartbeat-interval must be >0 (set to %dms); etcd's default is %d", heartbeat.Milliseconds(), defaults.HeartbeatInterval.Milliseconds())
	case election <= 0:
		return fmt.Errorf("--election-timeout must be >0 (set to %dms); etcd's default is %d", election.Milliseconds(), defaults.ElectionTimeout.Milliseconds())
	case election < 5*heartbeat:
		return fmt.Errorf("--election-timeout[%vms] should be at least as 5 times as --heartbeat-interval[%vms]: raise it to %d or more",
			election.Milliseconds(), heartbeat.Milliseconds(), 5*heartbeat.Milliseconds())
	case election > maxElectionTimeout:
		return fmt.Errorf("--election-timeout[%vms] is too long, and should be set less than %vms",
			election.Milliseconds(), maxElectionTimeout.Milliseconds())
	case c.ReplaceDeadAfter != 0 && c.ReplaceDeadAfter < minDeadTimeouts*election:
		return fmt.Errorf("--replace-dead-after %s is too short to distinguish a dead member from a restarting one: use %s or more, such as 1h, or 0 to disable replacement", c.ReplaceDeadAfter, minDeadTimeouts*election)
	}

	for _, d := range []struct {
		flag  string
		value time.Duration
	}{
		{"grpc-keepalive-min-time", c.KeepAliveMinTime}, {"grpc-keepalive-interval", c.KeepAliveInterval},
		{"grpc-keepalive-timeout", c.KeepAliveTimeout}, {"warning-unary-request-duration", c.WarnRequest},
		{"scrub-interval", c.ScrubInterval},
	} {
		if d.value < 0 {
			return fmt.Errorf("--%s %s must not be negative; 0 turns it off", d.flag, d.value)
		}
	}
	return nil
}

// maxRequest is the maximum --max-request-bytes. A batch of requests, with one more of that
// size, becomes one log entry of at most raftstore.MaxEntry bytes.
const maxRequest = 60 << 20

func (c Config) validateLimits() error {
	defaults := NewConfig()
	switch {
	case c.MaxRequestBytes == 0:
		return fmt.Errorf("--max-request-bytes 0 would reject every request; etcd's default is %d", defaults.MaxRequestBytes)
	case c.MaxRequestBytes > maxRequest:
		return fmt.Errorf("--max-request-bytes %d exceeds the maximum size of a log entry; use at most %d", c.MaxRequestBytes, maxRequest)
	case c.QuotaBackendBytes > maxQuota:
		return fmt.Errorf("--quota-backend-bytes %d is above the maximum of %d (1 TiB); etcd suggests at most 8 GiB", c.QuotaBackendBytes, int64(maxQuota))
	case c.SnapshotCatchUpEntries == 0:
		return fmt.Errorf("--snapshot-catchup-entries 0 would send a full snapshot to every member that is one entry behind; etcd's default is %d", defaults.SnapshotCatchUpEntries)
	case c.MaxTxnOps == 0:
		return fmt.Errorf("--max-txn-ops 0 would reject every transaction; etcd's default is %d", defaults.MaxTxnOps)
	case c.WatchProgressInterval != 0 && c.WatchProgressInterval < minWatchProgress:
		return fmt.Errorf("--watch-progress-notify-interval %v is too short; use %v or more, or 0 for the default of 10m", c.WatchProgressInterval, minWatchProgress)
	case c.MaxConcurrentStreams == 0:
		return fmt.Errorf("--max-concurrent-streams 0 would reject every request; etcd's default is %d", defaults.MaxConcurrentStreams)
	}

	return nil
}

// DefaultClientCertUser is the default of --client-cert-user, as in etcd.
const DefaultClientCertUser = "cn"

func (c Config) validateTLS() error {
	if c.ClientCertUser != "" && token.CertificateUser(c.ClientCertUser) == nil {
		return fmt.Errorf("--client-cert-user %q: use cn, uri or dns", c.ClientCertUser)
	}
	return combineErrors(c.ClientTLS.ACME.validate(c.ClientTLS), c.validateACMEFiles(), c.validateChallengePort(), c.validateCertificates(),
		c.validateTLSVersions(), c.validateSchemes(), c.validateSNI(), c.validateLoginKeys(), c.validateVerification())
}

// validateCertificates checks the operator's certificate files, or that there are none beside a cluster secret
// without --adopt-ca.
func (c Config) validateCertificates() error {
	if c.builtInVerifiesClients() && c.ClientTLS.TrustedCAFile == "" {
		c.ClientTLS.ClientCertAuth = false // the built-in CA needs no file for it
	}
	if c.ClusterSecretFile == "" || c.AdoptCA {
		return combineErrors(c.PeerTLS.effectiveForPeers().validate("peer-"), c.ClientTLS.effective().validate(""),
			c.validateValidity(), checkReadable("key-passphrase-file", c.KeyPassphraseFile))
	}
	if err := c.validateAutoTLSWithSecret(); err != nil {
		return err
	}
	if c.PeerTLS.Given() || c.ClientTLS.Given() {
		return fmt.Errorf("--cluster-secret-file %q and certificate flags (%s) are mutually exclusive: %s",
			c.ClusterSecretFile, CertificateFlags(c), c.secretConflict("remove those flags", "remove one of the two"))
	}
	return nil
}

// validateSchemes compares the URLs' schemes with the certificates. Plain client URLs with
// certificates are allowed, as in etcd; Warnings mentions them. Plain peer URLs are refused if
// there is a cluster secret.
func (c Config) validateSchemes() error {
	for _, l := range []struct {
		flag, cert string
		urls       URLs
		files      TLSFiles
	}{
		{"listen-peer-urls", "--peer-cert-file, --peer-key-file", c.ListenPeerURLs, c.PeerTLS},
		{"initial-advertise-peer-urls", "--peer-cert-file, --peer-key-file", c.AdvertisePeerURLs, c.PeerTLS},
		{"listen-client-urls", "--cert-file, --key-file", c.ListenClientURLs, c.ClientTLS},
		{"listen-client-http-urls", "--cert-file, --key-file", c.ListenClientHTTPURLs, c.ClientTLS},
		{"listen-metrics-urls", "--cert-file, --key-file", c.ListenMetricsURLs, c.ClientTLS},
		{"listen-console-urls", "--cert-file, --key-file", c.ListenConsoleURLs, c.ClientTLS},
	} {
		if u, ok := FirstSecure(l.urls); ok && !HasCertificate(l.files, c.BuiltInCA()) {
			return c.ExplainMissingSecret(fmt.Errorf("--%s: TLS key/cert (%s) must be provided for url %s with HTTPS scheme, or set --cluster-secret-file to use the built-in CA "+
				"(or --join-token-file, to join a cluster that has no secret)", l.flag, l.cert, u.String()))
		}

		if !strings.Contains(l.flag, "peer") {
			continue
		}
		if u, ok := FirstSecure(l.urls); ok && !HasCertificate(l.files, c.builtInForPeers()) {
			return fmt.Errorf("--%s %s has no certificate yet: %s", l.flag, u.String(), KeepPeerFlags)
		}
		if u, ok := FirstPlain(l.urls); ok && c.ClusterSecretFile != "" && !c.AdoptCA {
			return fmt.Errorf("--%s %s is plaintext, but members with --cluster-secret-file %s use TLS: %s",
				l.flag, u.String(), c.ClusterSecretFile,
				c.secretConflict("change http to https in all peer and client URLs", "use https, or remove the secret flag"))
		}
	}
	return nil
}

func (c Config) validateOrigins() error {
	if err := jsongateway.CheckOrigins(c.CORS); err != nil {
		return fmt.Errorf("--cors %s: %w", strings.Join(c.CORS, ","), err)
	}
	if err := cmp.Or(checkHosts("host-whitelist", c.HostWhitelist), checkHosts("server-cert-hosts", c.ServerCertHosts)); err != nil {
		return err
	}
	if len(c.ServerCertHosts) > 0 && c.ClientTLS.CertFile != "" && !c.AdoptCA {
		return fmt.Errorf("--server-cert-hosts applies only to the built-in CA, but --cert-file %s is set: add the names to that certificate instead", c.ClientTLS.CertFile)
	}
	return nil
}

func checkHosts(flag string, hosts []string) error {
	for _, h := range hosts {
		malformed := strings.ContainsAny(h, "/: \t") && net.ParseIP(h) == nil
		if h == "" || malformed {
			return fmt.Errorf("--%s %q: expected host names or addresses without a scheme or port", flag, h)
		}
	}
	return nil
}

func (c Config) validateLog() error {
	if _, err := logging.ParseLevel(c.LogLevel); err != nil {
		return err
	}
	if _, err := logging.ParseFormat(c.LogFormat); err != nil {
		return err
	}

	if c.ClientServer != ClientServerOwn && c.ClientServer != ClientServerGRPC {
		return fmt.Errorf("--client-server %q: use %s or %s", c.ClientServer, ClientServerOwn, ClientServerGRPC)
	}
	if c.Metrics != MetricsBasic && c.Metrics != MetricsExtensive {
		return fmt.Errorf("--metrics %q: use basic or extensive", c.Metrics)
	}
	if c.ShutdownDelay < 0 {
		return fmt.Errorf("--shutdown-delay %s must not be negative", c.ShutdownDelay)
	}
	if c.WarnApply < 0 {
		return fmt.Errorf("--warning-apply-duration %s must not be negative", c.WarnApply)
	}

	_, err := c.Rotation()
	return err
}

// Rotation returns how to rotate the log file; nil means never.
func (c Config) Rotation() (*logging.Rotation, error) {
	if !c.EnableLogRotation {
		return nil, nil
	}
	return logging.ParseRotation(c.LogRotation, c.LogOutputs)
}

// Warnings returns a sentence for each setting that is allowed but deserves a line in the log.
func (c Config) Warnings() []string {
	filled := c.WithDefaults()
	out := c.autoTLSWarnings(slices.Concat(filled.ListenClientURLs, filled.ListenClientHTTPURLs), filled.ListenPeerURLs)
	for _, l := range []struct {
		flag string
		urls URLs
		tls  bool
	}{
		{"--listen-peer-urls", filled.ListenPeerURLs, HasCertificate(c.PeerTLS, false)},
		{"--listen-client-urls", filled.ListenClientURLs, HasCertificate(c.ClientTLS, c.ClusterSecretFile != "")},
		{"--listen-client-http-urls", c.ListenClientHTTPURLs, HasCertificate(c.ClientTLS, c.ClusterSecretFile != "")},
	} {
		if u, ok := FirstPlain(l.urls); ok && l.tls && !c.AdoptCA {
			out = append(out, fmt.Sprintf("%s %s is plaintext: certificates are ignored for it; use https to encrypt it", l.flag, u.String()))
		}
	}

	if weak := c.weakCipherSuites(); len(weak) > 0 {
		out = append(out, fmt.Sprintf("--cipher-suites: %s are insecure and not offered", strings.Join(weak, ",")))
	}
	if c.HeartbeatInterval < c.ElectionTimeout/10 {
		out = append(out, fmt.Sprintf("heartbeats follow --election-timeout %s: they are sent every %s to %s, not every --heartbeat-interval %s",
			c.ElectionTimeout, c.ElectionTimeout/20, c.ElectionTimeout/10, c.HeartbeatInterval))
	}
	if c.QuotaBackendBytes > 8<<30 {
		out = append(out, fmt.Sprintf("--quota-backend-bytes %d is above etcd's suggested maximum of 8 GiB; see docs/limits.md for the memory, disk space and time that a database of this size needs", c.QuotaBackendBytes))
	}
	if c.MaxRequestBytes > 10<<20 {
		out = append(out, fmt.Sprintf("--max-request-bytes %d is above the suggested maximum of 10 MiB", c.MaxRequestBytes))
	}
	if slices.Contains(c.CORS, "*") {
		out = append(out, "--cors * has no effect, and cross-origin requests stay blocked: list the allowed origins explicitly")
	}
	return out
}

func (c Config) validateConsole() error {
	switch {
	case c.EnableGRPCGateway:
	case c.EnableConsole:
		return errors.New("--enable-console requires the JSON gateway: remove --enable-grpc-gateway=false")
	case len(c.ListenConsoleURLs) > 0:
		return errors.New("--listen-console-urls requires the JSON gateway: remove --enable-grpc-gateway=false")
	}
	for _, u := range c.ListenConsoleURLs {
		if u.Scheme != "https" {
			return fmt.Errorf("--listen-console-urls %s: the console receives passwords, so it requires https", u.String())
		}
	}
	return nil
}

func (c Config) validateDNS() error {
	if c.DNSDomain == "" {
		if c.ListenDNS != "" {
			return fmt.Errorf("--listen-dns %q requires --dns-domain: set it to the domain to serve", c.ListenDNS)
		}
		return nil
	}

	if err := dnssrv.CheckZone(c.DNSDomain); err != nil || c.ListenDNS == "" {
		return err
	}
	if err := dnssrv.CheckName(c.DNSDomain, c.DiscoverySRVName); err != nil {
		return err
	}

	addr, err := dnssrv.ParseListen(c.ListenDNS)
	if err != nil {
		return err
	}
	for _, l := range Listeners(c) {
		for _, u := range l.URLs {
			if !IsSocket(u) && addr.Port() != 0 && u.Port() == fmt.Sprint(addr.Port()) {
				return fmt.Errorf("--listen-dns %s uses the same port as %s: choose another port, usually 53", c.ListenDNS, u.String())
			}
		}
	}
	return nil
}

// validateJoin checks the settings for a first start with a join token. Later starts do not
// need the token's file, so it may be gone.
func (c Config) validateJoin() error {
	switch u, plain := FirstPlain(c.Join); {
	case c.JoinTokenFile == "" && len(c.Join) > 0:
		return fmt.Errorf("--join %s requires --join-token-file: create the file on the cluster with conclave member add NAME --peer-urls=... --join-token FILE", c.Join.Strings()[0])
	case plain:
		return fmt.Errorf("--join %s is plaintext: specify the https URL of a member's peer port", u.String())
	case c.AdoptCA: // the certificate flags are for old clients
	case c.JoinTokenFile != "" && (c.PeerTLS.Given() || c.ClientTLS.Given()):
		return fmt.Errorf("--join-token-file %q and certificate flags (%s) are mutually exclusive: remove one of the two",
			c.JoinTokenFile, CertificateFlags(c))
	}
	return nil
}

// hasDatabase reports whether the data directory has a member, which may still be etcd's.
func (c Config) hasDatabase() bool {
	_, err := os.Stat(filepath.Join(c.WithDefaults().DataDir, "member", "snap", "db"))
	return err == nil || c.hasMember()
}
