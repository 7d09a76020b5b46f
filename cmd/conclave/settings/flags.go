package settings

import (
	"slices"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/base/duration"
)

// Flags returns the server flags that have an effect, in the order of the help text.
var Flags = sync.OnceValue(func() []Flag {
	var out []Flag
	for _, g := range []struct {
		title string
		flags []Flag
	}{
		{"Member", memberFlags()},
		{"Clustering and discovery", slices.Concat(clusteringFlags(), discoveryFlags(), dnsFlags())},
		{"Security", slices.Concat(securityFlags(), acmeFlags(), peerSecurityFlags())},
		{"Limits", limitFlags()},
		{"Integrity", integrityFlags()},
		{"Logging and profiling", loggingFlags()},
		{"Audit", auditFlags()},
		{"Backups", slices.Concat(backupFlags(), restoreFlags())},
	} {
		for _, f := range g.flags {
			f.Group = g.title
			out = append(out, f)
		}
	}
	return out
})

func memberFlags() []Flag {
	return []Flag{
		textFlag("name", "name of this member", func(c *daemon.Config) *string { return &c.Name }),
		textFlag("data-dir", "path to the data directory; under the name etcd, the default is NAME.etcd", func(c *daemon.Config) *string { return &c.DataDir }).withDefaultText("NAME.conclave"),
		textFlag("wal-dir", "path to a separate directory for the write-ahead log", func(c *daemon.Config) *string { return &c.WalDir }),
		urlsFlag("listen-peer-urls", "URLs to listen on for peer traffic", func(c *daemon.Config) *daemon.URLs { return &c.ListenPeerURLs }),
		urlsFlag("listen-client-urls", "URLs to listen on for client traffic", func(c *daemon.Config) *daemon.URLs { return &c.ListenClientURLs }),
		urlsFlag("listen-client-http-urls", "URLs for HTTP clients; --listen-client-urls then serve gRPC only", func(c *daemon.Config) *daemon.URLs { return &c.ListenClientHTTPURLs }),
		urlsFlag("listen-metrics-urls", "additional URLs to listen on for /metrics and /health", func(c *daemon.Config) *daemon.URLs { return &c.ListenMetricsURLs }),
		urlsFlag("listen-console-urls", "https URLs that serve the console to browsers without a client certificate, once authentication is enabled", func(c *daemon.Config) *daemon.URLs { return &c.ListenConsoleURLs }),
		milliFlag("heartbeat-interval", "maximum interval between heartbeats, in milliseconds or as a duration", func(c *daemon.Config) *time.Duration { return &c.HeartbeatInterval }),
		milliFlag("election-timeout", "time without a leader before an election starts, in milliseconds or as a duration", func(c *daemon.Config) *time.Duration { return &c.ElectionTimeout }),
		durationFlag("shutdown-delay", "time to keep serving after SIGTERM or SIGINT, while a load balancer removes this member",
			func(c *daemon.Config) *time.Duration { return &c.ShutdownDelay }),
		boolFlag("socket-reuse-port", "allow other processes to listen on the same ports (SO_REUSEPORT)", func(c *daemon.Config) *bool { return &c.SocketReusePort }),
		boolFlag("socket-reuse-address", "allow listening on ports in TIME_WAIT (SO_REUSEADDR); always enabled", func(c *daemon.Config) *bool { return &c.SocketReuseAddress }),
		boolFlag("enable-grpc-gateway", "serve the JSON gateway under /v3/", func(c *daemon.Config) *bool { return &c.EnableGRPCGateway }),
		boolFlag("enable-console", "serve the web console under /console/", func(c *daemon.Config) *bool { return &c.EnableConsole }),
		boolFlag("pre-vote", "use Raft pre-vote, so that a rejoining member does not disrupt the cluster", func(c *daemon.Config) *bool { return &c.PreVote }),
		{Name: "config-file", Usage: "YAML configuration file; if set, other flags and environment variables are ignored"},
		{Name: "version", Boolean: true, Usage: "print the version and exit"},
	}
}

func clusteringFlags() []Flag {
	return []Flag{
		textFlag("discovery-srv", "domain to query for SRV records of the peers", func(c *daemon.Config) *string { return &c.DiscoverySRV }),
		textFlag("discovery-srv-name", "service name suffix of the SRV records", func(c *daemon.Config) *string { return &c.DiscoverySRVName }),
		textFlag("discovery-dns", "DNS name, with an optional port, whose A and AAAA records are the peers", func(c *daemon.Config) *string { return &c.DiscoveryDNS }),
		textFlag("discovery-exec", "shell command that prints the addresses of the peers", func(c *daemon.Config) *string { return &c.DiscoveryExec }),
		numberFlag("cluster-size", "number of hosts that form the cluster together, and the initial target size of --autopilot", func(c *daemon.Config) *uint { return &c.ClusterSize }),
		boolFlag("autopilot", "add, promote and remove members automatically to keep the cluster at its target size", func(c *daemon.Config) *bool { return &c.Autopilot }),
		textFlag("zone", "failure domain of this host, such as an availability zone", func(c *daemon.Config) *string { return &c.Zone }),
		numberFlag("leader-priority", "leadership moves to the healthy voter with the highest priority", func(c *daemon.Config) *int64 { return &c.LeaderPriority }),
		textFlag("discovery-srv-server", "DNS server (host:port) to query", func(c *daemon.Config) *string { return &c.DiscoverySRVServer }).withDefaultText("system resolver"),
		durationFlag("discovery-timeout", "timeout for discovering peers", func(c *daemon.Config) *time.Duration { return &c.DiscoveryTimeout }),
		textFlag("initial-cluster", "initial members, as NAME=URL,...", func(c *daemon.Config) *string { return &c.InitialCluster }).withDefaultText("this member only"),
		textFlag("initial-cluster-state", "new, existing (join a running cluster after member add), or auto (decide from the state of the listed members); if set explicitly, new also forms a cluster with a secret that is older than seven days", func(c *daemon.Config) *string { return &c.InitialClusterState }),
		textFlag("initial-cluster-token", "token that distinguishes this cluster from others during bootstrap", func(c *daemon.Config) *string { return &c.InitialClusterToken }),
		textFlag("first-state", "file with the initial users and roles of a new cluster; must be the same on all initial members", func(c *daemon.Config) *string { return &c.FirstState }),
		boolFlag("force-new-cluster", "create a one-member cluster from this member, once, after quorum is lost; see conclave recover", func(c *daemon.Config) *bool { return &c.ForceNewCluster }),
		boolFlag("strict-reconfig-check", "reject membership changes that could cause quorum loss", func(c *daemon.Config) *bool { return &c.StrictReconfigCheck }),
		numberFlag("max-learners", "maximum number of learners", func(c *daemon.Config) *int64 { return &c.MaxLearners }),
		boolFlag("serve-as-learner", "serve watches and linearizable reads while this member is a learner, as a read replica", func(c *daemon.Config) *bool { return &c.ServeAsLearner }),
		durationFlag("replace-dead-after", "how long a voter must be unreachable before a caught-up learner replaces it; 0 means never, or 1m with --autopilot", func(c *daemon.Config) *time.Duration { return &c.ReplaceDeadAfter }),
		urlsFlag("initial-advertise-peer-urls", "peer URLs to advertise to the other members", func(c *daemon.Config) *daemon.URLs { return &c.AdvertisePeerURLs }).withDefaultText("from --listen-peer-urls"),
		urlsFlag("advertise-client-urls", "client URLs to advertise", func(c *daemon.Config) *daemon.URLs { return &c.AdvertiseClientURLs }).withDefaultText("from --listen-client-urls"),
	}
}

func securityFlags() []Flag {
	return []Flag{
		textFlag("cluster-secret-file", "file with the secret shared by all members; enables the built-in CA, which issues all certificates", func(c *daemon.Config) *string { return &c.ClusterSecretFile }).withDefaultText(daemon.DefaultClusterSecretFile + " if present"),
		boolFlag("adopt-ca", "prepare a running cluster for the built-in CA (conclave cert ca adopt), and keep serving its old clients", func(c *daemon.Config) *bool { return &c.AdoptCA }),
		textFlag("join-token-file", "file with a join token, used at first start to join a running cluster without the cluster secret", func(c *daemon.Config) *string { return &c.JoinTokenFile }),
		urlsFlag("join", "peer URLs to present --join-token-file to; tried before the URLs in the token", func(c *daemon.Config) *daemon.URLs { return &c.Join }),
		textFlag("host-key-file", "this host's key file, generated if missing; together with a member's data it decrypts the CA keys, so keep it out of backups", func(c *daemon.Config) *string { return &c.HostKeyFile }).withDefaultText("host.key next to --cluster-secret-file or --join-token-file"),
		textFlag("recovery-key-file", "key file from conclave recovery-key new; use it for one start after all host keys and the cluster secret are lost", func(c *daemon.Config) *string { return &c.RecoveryKeyFile }),
		textFlag("cert-file", "server certificate file for the client port", func(c *daemon.Config) *string { return &c.ClientTLS.CertFile }),
		textFlag("key-file", "private key file for --cert-file", func(c *daemon.Config) *string { return &c.ClientTLS.KeyFile }),
		textFlag("key-passphrase-file", "file with the passphrases of encrypted private keys, one per line", func(c *daemon.Config) *string { return &c.KeyPassphraseFile }),
		textFlag("client-cert-file", "client certificate file for this process's connections to itself", func(c *daemon.Config) *string { return &c.ClientTLS.ClientCertFile }),
		textFlag("client-key-file", "private key file for --client-cert-file", func(c *daemon.Config) *string { return &c.ClientTLS.ClientKeyFile }),
		boolFlag("client-cert-auth", "require client certificates", func(c *daemon.Config) *bool { return &c.ClientTLS.ClientCertAuth }),
		boolFlag("client-cert-optional", "admit clients with a password instead of a certificate; while authentication is disabled, serve only those with a certificate, also on http URLs", func(c *daemon.Config) *bool { return &c.ClientCertOptional }),
		textFlag("sni-cert-file", "additional server certificate file, for clients that request one of its host names; works beside the built-in CA", func(c *daemon.Config) *string { return &c.SNICertFile }),
		textFlag("sni-key-file", "private key file for --sni-cert-file", func(c *daemon.Config) *string { return &c.SNIKeyFile }),
		textFlag("sni-ca-file", "CA file that verifies --sni-cert-file; it is added to the ca.pem that clients of the built-in CA receive",
			func(c *daemon.Config) *string { return &c.SNICAFile }),
		textFlag("client-cert-user", "client certificate field to use as the user name: cn, uri or dns", func(c *daemon.Config) *string { return &c.ClientCertUser }),
		textFlag("trusted-ca-file", "CA bundle for verifying client certificates", func(c *daemon.Config) *string { return &c.ClientTLS.TrustedCAFile }),
		boolFlag("auto-tls", "generate a self-signed certificate for the client port if --cert-file is not set", func(c *daemon.Config) *bool { return &c.ClientTLS.AutoTLS }),
		numberFlag("self-signed-cert-validity", "validity of --auto-tls and --peer-auto-tls certificates, in years", func(c *daemon.Config) *uint { return &c.SelfSignedCertValidity }).orDuration(duration.Year),
		textFlag("client-crl-file", "certificate revocation lists for client certificates (PEM or DER)", func(c *daemon.Config) *string { return &c.ClientTLS.CRLFile }),
		listFlag("client-cert-allowed-hostname", "SAN host names allowed in client certificates", func(c *daemon.Config) *[]string { return &c.ClientTLS.AllowedHostnames }),
		listFlag("server-cert-hosts", "additional host names and IP addresses, such as a load balancer's, for the server certificate that the built-in CA issues", func(c *daemon.Config) *[]string { return &c.ServerCertHosts }),
		listFlag("cipher-suites", "allowed TLS 1.2 cipher suites", func(c *daemon.Config) *[]string { return &c.CipherSuites }).withDefaultText("Go's"),
		listFlag("cors", "origins allowed to make cross-origin requests to the JSON gateway", func(c *daemon.Config) *[]string { return &c.CORS }).withDefaultText("same origin only"),
		listFlag("host-whitelist", "host names accepted in plaintext HTTP requests", func(c *daemon.Config) *[]string { return &c.HostWhitelist }).withDefaultText("any; for browsers, only this member's"),
		textFlag("login-key-url", "key URL of login rules that requires this member's token, such as https://kubernetes.default.svc/openid/v1/jwks", func(c *daemon.Config) *string { return &c.LoginKeyURL }),
		textFlag("login-key-token-file", "file with the bearer token for --login-key-url; it is sent nowhere else", func(c *daemon.Config) *string { return &c.LoginKeyTokenFile }),
		textFlag("login-key-ca-file", "CA bundle for verifying the server of --login-key-url, instead of a rule's CA", func(c *daemon.Config) *string { return &c.LoginKeyCAFile }),
		textFlag("auth-token", "token type: simple, or jwt,sign-method=M,priv-key=F,pub-key=F,ttl=D,audience=A", func(c *daemon.Config) *string { return &c.AuthToken }),
		numberFlag("auth-token-ttl", "idle time after which a simple token expires, in seconds or as a duration", func(c *daemon.Config) *uint { return &c.AuthTokenTTL }).orDuration(time.Second),
		numberFlag("auth-min-password-length", "minimum length of new passwords, in bytes", func(c *daemon.Config) *uint { return &c.AuthMinPasswordLength }),
		numberFlag("bcrypt-cost", "bcrypt cost for hashing passwords, 4 to 31", func(c *daemon.Config) *uint { return &c.BcryptCost }),
		textFlag("tls-min-version", "minimum TLS version: TLS1.2 or TLS1.3", func(c *daemon.Config) *string { return &c.TLSMinVersion }),
		textFlag("tls-max-version", "maximum TLS version: TLS1.2 or TLS1.3", func(c *daemon.Config) *string { return &c.TLSMaxVersion }).withDefaultText("Go's"),
	}
}

func peerSecurityFlags() []Flag {
	return []Flag{
		textFlag("peer-cert-file", "certificate file for peer connections", func(c *daemon.Config) *string { return &c.PeerTLS.CertFile }),
		textFlag("peer-key-file", "private key file for --peer-cert-file", func(c *daemon.Config) *string { return &c.PeerTLS.KeyFile }),
		textFlag("peer-client-cert-file", "separate client certificate file for outgoing peer connections", func(c *daemon.Config) *string { return &c.PeerTLS.ClientCertFile }),
		textFlag("peer-client-key-file", "private key file for --peer-client-cert-file", func(c *daemon.Config) *string { return &c.PeerTLS.ClientKeyFile }),
		boolFlag("peer-client-cert-auth", "require client certificates from peers", func(c *daemon.Config) *bool { return &c.PeerTLS.ClientCertAuth }),
		textFlag("peer-trusted-ca-file", "CA bundle for verifying peer certificates", func(c *daemon.Config) *string { return &c.PeerTLS.TrustedCAFile }),
		boolFlag("peer-auto-tls", "generate a self-signed peer certificate if --peer-cert-file is not set", func(c *daemon.Config) *bool { return &c.PeerTLS.AutoTLS }),
		textFlag("peer-crl-file", "certificate revocation lists for peer certificates (PEM or DER)", func(c *daemon.Config) *string { return &c.PeerTLS.CRLFile }),
		listFlag("peer-cert-allowed-cn", "common names allowed in peer certificates", func(c *daemon.Config) *[]string { return &c.PeerTLS.AllowedCNs }),
		listFlag("peer-cert-allowed-hostname", "SAN host names allowed in peer certificates", func(c *daemon.Config) *[]string { return &c.PeerTLS.AllowedHostnames }),
		boolFlag("peer-skip-client-san-verification", "skip verifying a peer's address against the SANs of its certificate", func(c *daemon.Config) *bool { return &c.PeerTLS.SkipClientSANVerify }),
	}
}

func limitFlags() []Flag {
	return []Flag{
		numberFlag("quota-backend-bytes", "database size in use, in bytes, at which writes are rejected; a negative value disables the quota", func(c *daemon.Config) *int64 { return &c.QuotaBackendBytes }),
		boolFlag("background-defrag", "defragment the database automatically, one member at a time", func(c *daemon.Config) *bool { return &c.BackgroundDefrag }),
		boolFlag("compress-values", "compress values in the database; Kubernetes objects take a third of the space, at the cost of more CPU", func(c *daemon.Config) *bool { return &c.CompressValues }),
		numberFlag("bootstrap-defrag-threshold-megabytes", "defragment at startup if at least this many MiB of the database are unused; 0 disables it", func(c *daemon.Config) *uint { return &c.DefragAtStart }),
		textFlag("auto-compaction-mode", "compaction mode: periodic, or revision to retain a number of revisions", func(c *daemon.Config) *string { return &c.AutoCompactionMode }),
		textFlag("auto-compaction-retention", "history to retain: hours, a duration, or a number of revisions; 0 retains all", func(c *daemon.Config) *string { return &c.AutoCompactionRetention }).
			withDefaultText("1h, or all under the name etcd; less if history nearly fills the quota"),
		numberFlag("compaction-batch-limit", "maximum number of revisions removed in one compaction batch; 0 sizes batches automatically", func(c *daemon.Config) *uint { return &c.CompactionBatchLimit }).orNegative(),
		durationFlag("compaction-sleep-interval", "pause between compaction batches; 0 interleaves them with writes", func(c *daemon.Config) *time.Duration { return &c.CompactionSleepInterval }),
		numberFlag("snapshot-count", "number of log entries after which the log is truncated", func(c *daemon.Config) *uint64 { return &c.SnapshotCount }),
		numberFlag("snapshot-catchup-entries", "number of log entries retained for slow followers, up to 64 MiB", func(c *daemon.Config) *uint64 { return &c.SnapshotCatchUpEntries }),
		numberFlag("max-request-bytes", "maximum request size in bytes", func(c *daemon.Config) *uint { return &c.MaxRequestBytes }),
		numberFlag("max-txn-ops", "maximum number of operations in a transaction", func(c *daemon.Config) *uint { return &c.MaxTxnOps }),
		numberFlag("max-concurrent-streams", "maximum number of concurrent streams per client connection", func(c *daemon.Config) *uint32 { return &c.MaxConcurrentStreams }),
		textFlag("client-server", "gRPC server for clients: own, or grpc for the grpc-go server, which uses more CPU", func(c *daemon.Config) *string { return &c.ClientServer }),
		durationFlag("watch-progress-notify-interval", "interval between progress notifications for watches that request them", func(c *daemon.Config) *time.Duration { return &c.WatchProgressInterval }),
		durationFlag("grpc-keepalive-min-time", "minimum interval between a client's keepalive pings; 0 allows any", func(c *daemon.Config) *time.Duration { return &c.KeepAliveMinTime }),
		durationFlag("grpc-keepalive-interval", "interval between the server's keepalive pings; 0 disables them", func(c *daemon.Config) *time.Duration { return &c.KeepAliveInterval }),
		durationFlag("grpc-keepalive-timeout", "timeout for the response to a keepalive ping; 0 disables pings", func(c *daemon.Config) *time.Duration { return &c.KeepAliveTimeout }),
	}
}

func loggingFlags() []Flag {
	return []Flag{
		textFlag("log-level", "log level: debug, info, warn, error, panic or fatal", func(c *daemon.Config) *string { return &c.LogLevel }),
		textFlag("log-format", "log format: json, text or console; if it is not set, a terminal gets text", func(c *daemon.Config) *string { return &c.LogFormat }),
		logOutputs(listFlag("log-outputs", "log destinations: stderr, stdout or file paths", func(c *daemon.Config) *[]string { return &c.LogOutputs }).withDefaultText("stderr")),
		boolFlag("enable-log-rotation", "rotate the log file; --log-outputs must name exactly one file", func(c *daemon.Config) *bool { return &c.EnableLogRotation }),
		textFlag("log-rotation-config-json", "log rotation and retention settings, as JSON", func(c *daemon.Config) *string { return &c.LogRotation }),
		durationFlag("warning-unary-request-duration", "log requests that take longer than this; 0 disables it", func(c *daemon.Config) *time.Duration { return &c.WarnRequest }),
		durationFlag("warning-apply-duration", "log batches of entries that take longer than this to apply", func(c *daemon.Config) *time.Duration { return &c.WarnApply }),
		textFlag("metrics", "metrics detail: basic, or extensive to add RPC latency histograms", func(c *daemon.Config) *string { return &c.Metrics }),
		boolFlag("enable-pprof", "serve /debug/pprof/ on the client URLs", func(c *daemon.Config) *bool { return &c.EnablePprof }),
	}
}
