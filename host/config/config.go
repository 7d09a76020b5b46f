package config

import (
	"cmp"
	"context"
	"net"
	"time"

	"github.com/conclave-kv/conclave/api"
	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/auth/token"
	"github.com/conclave-kv/conclave/bootstrap/discovery"
	"github.com/conclave-kv/conclave/internal/base/logging"
	"github.com/conclave-kv/conclave/member"
	"github.com/conclave-kv/conclave/pki/acme"
	"github.com/conclave-kv/conclave/raftstore"
)

// DefaultClusterSecretFile is the command line's default for Config.ClusterSecretFile, if the
// file exists and no other TLS settings are set. Config itself never uses it.
const DefaultClusterSecretFile = "/etc/conclave/cluster.secret"

// The values of Config.InitialClusterState.
const (
	ClusterStateNew      = "new"
	ClusterStateExisting = "existing"
	// ClusterStateAuto joins the cluster of any listed member that has one. Otherwise it forms
	// a new cluster with all listed members.
	ClusterStateAuto = "auto"
)

// The values of Config.Metrics.
const (
	MetricsBasic     = "basic"
	MetricsExtensive = "extensive"
)

// The values of Config.ClientServer.
const (
	ClientServerOwn  = "own"
	ClientServerGRPC = "grpc"
)

// DefaultName is the name of a member without --name. Its data directory is default.conclave,
// even if SRV records give it another name: the directory must be known before any lookup.
const DefaultName = "default"

// Config is the configuration of one process. Start from NewConfig, which has etcd's defaults
// for numbers. Leave names, directories and URL lists empty if the user gave none. Validate
// checks the values as given. WithDefaults then fills in everything that does not depend on
// discovery.
type Config struct {
	// Name is this member's name. Empty: not set.
	Name string
	// DataDir has all state of the member. WalDir has its log, if set.
	DataDir, WalDir string

	// URLs to listen on. Hosts are IP addresses or localhost.
	ListenPeerURLs, ListenClientURLs, ListenMetricsURLs URLs
	// ListenClientHTTPURLs serve HTTP clients, if any are set; ListenClientURLs then serve
	// only gRPC.
	ListenClientHTTPURLs URLs
	// URLs at which others reach this member. Empty: not set. If the source of peers supplies
	// them, WithDefaults leaves them empty.
	AdvertisePeerURLs, AdvertiseClientURLs URLs

	// InitialCluster is the static list of peers: name=URL[,name=URL...].
	InitialCluster      string
	InitialClusterState string
	InitialClusterToken string
	// ForceNewCluster does the same as Recover before the start, without confirmation, and only
	// once for a data directory.
	ForceNewCluster bool

	// StrictReconfigCheck refuses changes of the membership that could cost the quorum.
	// MaxLearners bounds the number of learners.
	StrictReconfigCheck bool
	MaxLearners         int64
	// ServeAsLearner makes this member serve watches and linearizable reads while it is a learner.
	ServeAsLearner bool
	// ReplaceDeadAfter is how long a voter may be unreachable before a learner on standby
	// replaces it; 0 means never.
	ReplaceDeadAfter time.Duration
	// ClusterSize is the number of hosts that form a cluster together, and the first target size of
	// Autopilot. 0: all that discovery lists.
	ClusterSize uint
	// Autopilot makes the leader keep the cluster at its target size, and hosts without data ask it to
	// add them. ReplaceDeadAfter 0 then means a minute.
	Autopilot bool
	// Zone is this host's failure domain. Leadership moves to the healthy voter with the highest
	// LeaderPriority.
	Zone           string
	LeaderPriority int64

	// DiscoveryDNS is a name, with an optional port, whose addresses are the peers. DiscoveryExec is a
	// shell command that prints their addresses.
	DiscoveryDNS, DiscoveryExec string
	// DiscoverySRV is the domain whose SRV records list the peers. DiscoverySRVName is an
	// optional suffix of the service name. DiscoverySRVServer is the host:port of the DNS
	// server to ask; empty means the system's.
	DiscoverySRV, DiscoverySRVName, DiscoverySRVServer string
	// Discovery is a URL that was created for this cluster. DiscoveryProxy is an HTTP proxy for
	// it.
	Discovery, DiscoveryProxy string
	// DiscoveryCluster is a running cluster, in which the members of this new one register
	// under a token.
	DiscoveryCluster discovery.ClusterOptions
	// DiscoveryTimeout bounds the search for peers. It must be above zero.
	DiscoveryTimeout time.Duration

	// EnableDiscovery makes this member serve discovery to members of new clusters: at its
	// client URLs, and at ListenDiscoveryURLs, which require no client certificate.
	// DiscoveryTokenTTL is how long a token is valid.
	EnableDiscovery     bool
	ListenDiscoveryURLs URLs
	DiscoveryTokenTTL   time.Duration

	// ListenDNS is the host:port at which this member answers DNS for DNSDomain; empty disables
	// that. DNSDomain without ListenDNS only adds this member's name there to its certificates.
	ListenDNS, DNSDomain string

	// ClusterSecretFile turns on the built-in CA. Empty: no secret.
	ClusterSecretFile string
	// AdoptCA lets a member that has run without the built-in CA take part in its adoption. It permits the
	// member's old certificates and plaintext URLs beside the secret.
	AdoptCA      bool
	stage        Stage                  // see AtStage
	reread       func() (Config, error) // see WithReread
	emptied      bool                   // see AsEmptied
	source       *source                // see WithSource
	anySecretAge bool                   // see WithAnySecretAge
	asEtcd       bool                   // see AsEtcd
	empty        EmptySettings          // see WithEmptySettings
	// JoinTokenFile lets a host without the secret join a running cluster, once. Join has peer
	// URLs of members to ask before those in the file.
	JoinTokenFile string
	Join          URLs
	// HostKeyFile has the key of this host, which decrypts the keys of the built-in CA. The
	// member creates it if it is missing. Empty: host.key in the usual place, see HostKeyFile.
	HostKeyFile string
	// RecoveryKeyFile decrypts them if all host keys and secrets are lost.
	RecoveryKeyFile string
	// ClientTLS and PeerTLS are the operator's own certificates for the client port and the
	// peer port.
	ClientTLS, PeerTLS TLSFiles
	// KeyPassphraseFile has the passphrases of encrypted keys among them, one per line.
	KeyPassphraseFile string
	// SelfSignedCertValidity is the lifetime of the certificates of AutoTLS, in years, from 1 to 292.
	SelfSignedCertValidity uint
	// ClientCertUser says which field of a client's certificate names the user: cn, uri or dns.
	// Empty means cn.
	ClientCertUser string
	// LoginKeyURL is a key set that requires a bearer token, which is in LoginKeyTokenFile. The CAs in
	// LoginKeyCAFile verify its server.
	LoginKeyURL, LoginKeyTokenFile, LoginKeyCAFile string
	// CipherSuites are the names of the TLS 1.2 suites to offer. Empty: Go's choice.
	CipherSuites []string
	// TLSMinVersion and TLSMaxVersion are "", "TLS1.2" or "TLS1.3".
	TLSMinVersion, TLSMaxVersion string

	// ElectionTimeout is how long a member waits for a leader before it starts an election; at
	// most 50 s. HeartbeatInterval is the longest pause between a leader's heartbeats; at most
	// a fifth of ElectionTimeout.
	HeartbeatInterval, ElectionTimeout time.Duration
	// InitialCorruptCheck and CompactHashCheck are etcd's feature gates of those names; here
	// they are on. With the first, a member compares its data with the others' before it serves
	// clients. With the second, the leader compares what each compaction has left, every
	// CompactHashCheckTime. CorruptCheckTime is the time between comparisons of all data; 0
	// means never.
	InitialCorruptCheck, CompactHashCheck  bool
	CompactHashCheckTime, CorruptCheckTime time.Duration
	// AutoRepair makes a member repair damaged data on its disk automatically. Damage is detected,
	// and never served, either way.
	AutoRepair bool
	// ScrubInterval is the time between background scrubs, which verify the whole state file and
	// the log; 0 means never.
	ScrubInterval time.Duration
	// BackgroundDefrag makes members return free space in their state files to the file system
	// automatically, one member at a time. DefragAtStart makes a member do so at its start if
	// it has at least that many free MiB; 0 means never.
	BackgroundDefrag bool
	DefragAtStart    uint
	// CompressValues makes this member compress values in its state file, from feature level 4 on.
	// Without it, a defragmentation makes compressed values plain again.
	CompressValues bool
	// PreVote makes a member ask whether it could win an election before it starts one.
	PreVote bool

	// MaxRequestBytes bounds the size of a client's request, MaxTxnOps the operations of a
	// transaction, and MaxConcurrentStreams the streams of a connection.
	MaxRequestBytes, MaxTxnOps uint
	MaxConcurrentStreams       uint32
	// QuotaBackendBytes bounds the used part of the state file. Beyond it, writes are refused.
	// At most 1 TiB; 0 means the default of 2 GiB, and a negative value no limit.
	QuotaBackendBytes int64
	// CompactionBatchLimit is how many revisions one step of a compaction removes at most.
	// CompactionSleepInterval is the delay between two steps. With 0 the member chooses.
	CompactionBatchLimit    uint
	CompactionSleepInterval time.Duration
	// AutoCompactionMode is periodic or revision. AutoCompactionRetention is how much history
	// to keep: hours or a duration, or a number of revisions. "0" turns compaction off, ""
	// means the default: an hour, or less if history nearly fills the quota.
	AutoCompactionMode, AutoCompactionRetention string
	// SnapshotCount is how many log entries the state file may gain before they are removed
	// from the log; 0 means the default of 10000. SnapshotCatchUpEntries of them stay for
	// members that are slightly behind; at least 1.
	SnapshotCount, SnapshotCatchUpEntries uint64

	// AuthToken is the kind of token for users who log in: simple, or jwt with options as in
	// etcd. AuthTokenTTL is how many seconds a simple token stays valid while unused.
	// BcryptCost is the cost of password hashes, from 4 to 31.
	AuthToken    string
	AuthTokenTTL uint
	BcryptCost   uint
	// AuthMinPasswordLength is the minimum length of new passwords in bytes, up to 72.
	AuthMinPasswordLength uint

	// FirstState is a file with the users and roles of a new cluster. It must be the same for
	// all initial members. Empty: none. An existing cluster ignores it.
	FirstState string
	// RootPassword replaces FirstState for a new cluster that has authentication enabled, and only the user
	// root. A member of an existing cluster does not start with it while authentication is disabled.
	RootPassword string

	// ClientCertOptional admits clients without a certificate, while authentication is enabled.
	ClientCertOptional bool
	// SNICertFile and SNIKeyFile are a second certificate for the client port, for clients that request one
	// of its host names.
	SNICertFile, SNIKeyFile string
	// SNICAFile verifies that certificate. Clients of the built-in CA receive it in their ca.pem.
	SNICAFile string

	// KeepAliveMinTime is the minimum time between a client's pings; 0 means no limit. The server
	// pings an idle connection after KeepAliveInterval, and closes it after KeepAliveTimeout
	// without a response. If either is 0, it sends no pings.
	KeepAliveMinTime, KeepAliveInterval, KeepAliveTimeout time.Duration

	// WatchProgressInterval is the time between progress notifications for watches that request
	// them, at least 100 ms; 0 means the default of 10 minutes.
	WatchProgressInterval time.Duration

	// ServerCertHosts are further names and addresses at which clients reach this member, for
	// certificates from the built-in CA.
	ServerCertHosts []string

	// EnableGRPCGateway serves JSON clients below /v3/. EnableConsole serves a console for
	// browsers below /console/, and needs the gateway.
	EnableGRPCGateway, EnableConsole bool
	// ListenConsoleURLs serve the console without client certificates: users sign in by name
	// and password.
	ListenConsoleURLs URLs
	// CORS has further origins, scheme://host[:port], whose web pages may use the gateway; "*"
	// adds none. HostWhitelist has the only hosts that plaintext HTTP requests may name; none
	// or "*" allows all.
	CORS, HostWhitelist []string

	// SocketReusePort lets other processes listen on the same ports (SO_REUSEPORT).
	// SocketReuseAddress changes nothing: Go always sets SO_REUSEADDR.
	SocketReusePort, SocketReuseAddress bool

	// ShutdownDelay is how long a serving member continues after it was asked to stop.
	ShutdownDelay time.Duration

	// WarnRequest is how long a unary request may take before it is logged; 0 logs none.
	// WarnApply is the same for applying a batch of entries; 0 logs every batch.
	WarnRequest, WarnApply time.Duration
	// Metrics is basic, or extensive, which adds the duration of each RPC.
	Metrics string
	// ClientServer names the server for gRPC connections of clients: conclave's own, or grpc-go's.
	ClientServer string
	// EnablePprof serves /debug/pprof/ on the client URLs.
	EnablePprof bool

	// Dial connects to peers, and to a discovery URL. nil resolves names as DiscoverySRVServer says. Tests inject
	// faults here.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// Listen opens the ports of the listen URLs, unless a URL has port 0. nil opens sockets. Tests
	// set it to use a network in memory.
	Listen func(ctx context.Context, network, addr string) (net.Listener, error)

	// Now is the clock for certificates; nil means time.Now.
	Now func() time.Time
	// CertificateLifetime is the lifetime of certificates that this member issues itself; 0
	// means certificate.MemberLifetime.
	CertificateLifetime time.Duration

	// LogLevel is debug, info, warn, error, panic or fatal. LogFormat is json, text or console.
	// LogOutputs are default, stderr, stdout or file names.
	LogLevel, LogFormat string
	LogOutputs          []string
	// EnableLogRotation rotates the one file in LogOutputs. LogRotation has the options, in
	// etcd's JSON format.
	EnableLogRotation bool
	LogRotation       string

	// AuditLog is where clients' requests are recorded: a file, - for the standard output, or
	// syslog. Empty: nowhere. AuditLevel is none, denied, writes or all. AuditFailClosed
	// refuses requests that cannot be recorded. AuditLogRotation says when to rotate the file,
	// in the format of LogRotation.
	AuditLog, AuditLevel string
	AuditFailClosed      bool
	AuditLogRotation     string
	// AuditAnchorInterval is how often the cluster records the end of the audit log; at least
	// 100 ms.
	AuditAnchorInterval time.Duration

	// BackupTo is where backups go, in the format of backup.OpenStore; empty means nowhere. The
	// cluster takes a backup at least every BackupEvery; 0 means an hour. BackupKeep says which
	// old backups to keep; "" means backup.DefaultKeep. BackupEncryptTo are public keys, or
	// files with some. The other fields are those of backup.Access.
	BackupTo                string
	BackupEvery             time.Duration
	BackupKeep              string
	BackupEncryptTo         []string
	BackupCredentialsFile   string
	BackupCredentialsSource string
	BackupProxy             string
	// BackupContinuous also ships every change to BackupTo, within BackupMaxLoss; 0 means 5 seconds.
	BackupContinuous bool
	BackupMaxLoss    time.Duration

	// RestoreFrom is a snapshot file, or a location as for backup.Access.Find. If it is set, an empty host never
	// forms an empty cluster: it restores together with the other planned hosts, or joins their cluster.
	RestoreFrom string
	// RestoreTo is the time to restore; empty means the newest state. RestoreIncarnation chooses
	// the cluster. RestoreKeyFile has the private
	// key of the backups. RestoreCAs is keep, new or empty.
	RestoreTo, RestoreIncarnation, RestoreKeyFile, RestoreCAs string
	// RestoreMajority lets a majority of the hosts restore the cluster in RestoreIncarnation without the others.
	RestoreMajority bool
	// RestoreCopy declares that the restored cluster runs beside the original, and never succeeds it.
	RestoreCopy bool
	// RestoreExactAccess restores the users and revocations of the backup, although later data has removed some of that access.
	RestoreExactAccess bool
	// RestoreDryRun makes the command line call daemon.PreviewRestore instead of running a member.
	RestoreDryRun bool
}

const defaultSnapshotCount = 10000

// DefaultDiscoveryTimeout is the default of Config.DiscoveryTimeout.
const DefaultDiscoveryTimeout = 5 * time.Minute

// NewConfig returns the defaults. Most are etcd's; auto compaction and the corruption checks are on here.
func NewConfig() Config {
	return Config{
		InitialClusterState:    ClusterStateNew,
		InitialClusterToken:    "etcd-cluster",
		StrictReconfigCheck:    true,
		MaxLearners:            1,
		DiscoveryTimeout:       DefaultDiscoveryTimeout,
		DiscoveryCluster:       discovery.NewClusterOptions(),
		DiscoveryTokenTTL:      discovery.DefaultTokenTTL,
		TLSMinVersion:          "TLS1.2",
		SelfSignedCertValidity: 1,
		ClientCertUser:         DefaultClientCertUser,
		ClientTLS:              TLSFiles{ACME: ACME{Challenge: acme.HTTP01}},
		HeartbeatInterval:      100 * time.Millisecond,
		ElectionTimeout:        member.DefaultElectionTimeout,
		PreVote:                true,
		BackgroundDefrag:       true,
		AutoRepair:             true,
		ScrubInterval:          6 * time.Hour,
		InitialCorruptCheck:    true,
		CompactHashCheck:       true,
		CompactHashCheckTime:   member.DefaultCompactHashCheckTime,
		MaxRequestBytes:        api.DefaultMaxRequestBytes,
		MaxTxnOps:              api.DefaultMaxTxnOps,
		MaxConcurrentStreams:   api.DefaultMaxStreams,
		QuotaBackendBytes:      member.DefaultQuota,
		AutoCompactionMode:     compactPeriodic,
		SnapshotCount:          defaultSnapshotCount,
		SnapshotCatchUpEntries: 5000,
		AuthToken:              defaultAuthToken,
		AuthTokenTTL:           uint(member.DefaultTokenTTL / time.Second),
		BcryptCost:             uint(token.DefaultCost),
		KeepAliveMinTime:       api.DefaultKeepaliveMinTime,
		KeepAliveInterval:      api.DefaultKeepaliveInterval,
		KeepAliveTimeout:       api.DefaultKeepaliveTimeout,
		WatchProgressInterval:  api.DefaultWatchProgressInterval,
		EnableGRPCGateway:      true,
		WarnRequest:            api.DefaultSlowRequest,
		WarnApply:              raftstore.DefaultSlowApply,
		Metrics:                MetricsBasic,
		ClientServer:           ClientServerOwn,
		LogLevel:               "info",
		LogFormat:              "json",
		LogOutputs:             []string{"default"},
		LogRotation:            logging.DefaultRotation,
		AuditLevel:             audit.Writes.String(),
		AuditLogRotation:       logging.DefaultRotation,
		AuditAnchorInterval:    audit.DefaultAnchorEvery,
	}
}

// The state file may grow beyond the quota: deletions are allowed, and space that readers still
// use is not reused. So the member reserves address space for twice the file's expected size.
// That is the quota, but at least minFileBound, and unlimitedFileBound without a quota. If a file
// grows beyond the reserved space, it is mapped again, and commits wait for readers to end.
const (
	minFileBound       = 4 << 30
	unlimitedFileBound = 128 << 30
)

// StateFileBound is the size in bytes that the state file should not exceed.
func StateFileBound(c Config) int64 {
	if c.QuotaBackendBytes < 0 {
		return unlimitedFileBound
	}
	return max(c.QuotaBackendBytes, minFileBound)
}

// AsEtcd returns c for a binary that runs under the name etcd. Its plaintext ports and its history then have etcd's
// defaults.
func AsEtcd(c Config) Config {
	c.asEtcd = true
	return c
}

// RequestTimeout bounds a client request from its proposal to its response.
func (c Config) RequestTimeout() time.Duration { return member.RequestTimeout(c.ElectionTimeout) }

// WithDefaults returns c with defaults for the values that were not set. If the source of
// peers describes this host, name and URLs stay as given. The data directory always gets a
// name.
//
// If only one is set of the peer URLs to listen on and to advertise, the other follows from
// it.
func (c Config) WithDefaults() Config { return c.withDefaults(LocalNetwork()) }

func (c Config) withDefaults(host Network) Config {
	c.ClientTLS = c.ClientTLS.effective()
	c.PeerTLS = c.PeerTLS.effectiveForPeers()
	c.DataDir = cmp.Or(c.DataDir, cmp.Or(c.Name, DefaultName)+".conclave")
	c.QuotaBackendBytes = cmp.Or(c.QuotaBackendBytes, member.DefaultQuota)
	c.SnapshotCount = cmp.Or(c.SnapshotCount, defaultSnapshotCount)
	if PeerSourceOf(c).DescribesHost {
		return c
	}

	c.Name = cmp.Or(c.Name, DefaultName)
	if len(c.ListenPeerURLs) == 0 {
		c.ListenPeerURLs = PeerListenURLs(c, c.AdvertisePeerURLs, host)
	}
	if len(c.ListenPeerURLs) == 0 {
		c.ListenPeerURLs = localhostURLs(DefaultScheme(c.PeerTLS, c.builtInForPeers()), defaultPeerPort)
	}
	if len(c.ListenClientURLs) == 0 {
		c.ListenClientURLs = localhostURLs(DefaultScheme(c.ClientTLS, c.builtInForClients()), defaultClientPort)
	}

	// "Every address" does not say how others reach this member. If --initial-cluster does, use
	// the member's own entry there.
	useClusterEntry := c.InitialCluster != "" && c.ListenPeerURLs.hasWildcard()
	if len(c.AdvertisePeerURLs) == 0 && !useClusterEntry {
		c.AdvertisePeerURLs = AdvertiseURLs(c.ListenPeerURLs, host)
	}
	if len(c.AdvertiseClientURLs) == 0 {
		c.AdvertiseClientURLs = AdvertiseURLs(c.ListenClientURLs, host)
	}

	if PeerSourceOf(c).Flag == "" {
		c.InitialCluster = c.AdvertisePeerURLs.clusterEntries(c.Name)
	}
	return c
}
