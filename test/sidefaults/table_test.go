package sidefaults

// A row is one thing that a setting names, and what a member with data does without it.
type row struct {
	flag    string
	variant string // distinguishes the rows of one flag
	// setUp configures the member, and registers the row's target.
	setUp  func(*cell)
	faults []fault

	// Exactly one of these is set.
	refuses  string // why the member must not start
	reports  string // it starts, and doctor reports the failure with a text that matches this pattern
	logs     string // likewise, but in its log
	harmless string // it starts, and this is why there is nothing to report

	// warns, if set, matches a warning that doctor gives on the host while the member is stopped.
	warns string
	// whileStopped injects the fault only after the stop.
	whileStopped bool
}

// The reasons that several rows share.
const (
	identifies = "it identifies the member"
	protects   = "it decides who may connect"
	holdsData  = "the member would forget its votes and acknowledged writes"
	corePort   = "peers and clients could not reach the member"
	failClosed = "the operator prefers an outage to unrecorded requests"
	firstStart = "only a start without data uses it"
	onlyLogins = "only a login uses it, and gets the error"
	recreated  = "the member creates its files again"
)

var (
	ofFile      = []fault{missing, empty, unreadable, hanging}
	ofContent   = []fault{missing, empty, unreadable}
	ofDirectory = []fault{missing, unreadable, full, hanging}
	ofService   = []fault{missing, unreadable, hanging}
	ofDNS       = []fault{missing, empty, hanging}
	ofPort      = []fault{taken}
)

var table = []row{
	// The core. test/damage and test/external/robustness have the faults of its disks under a running member.
	{flag: "config-file", setUp: configFile, faults: []fault{missing, unreadable, hanging}, refuses: "it has the security settings"},
	{flag: "data-dir", setUp: dataDirectories, faults: ofContent, refuses: holdsData, whileStopped: true},
	{flag: "wal-dir", setUp: dataDirectories, faults: ofContent, refuses: holdsData, whileStopped: true},

	// Ports. Nothing can take them from a running member.
	{flag: "listen-peer-urls", setUp: ports, faults: ofPort, refuses: corePort, whileStopped: true},
	{flag: "listen-client-urls", setUp: ports, faults: ofPort, refuses: corePort, whileStopped: true},
	{flag: "listen-client-http-urls", setUp: ports, faults: ofPort, refuses: corePort, whileStopped: true},
	{flag: "listen-metrics-urls", setUp: ports, faults: ofPort, reports: "without this port", whileStopped: true},
	{flag: "listen-console-urls", setUp: ports, faults: ofPort, reports: "without this port", whileStopped: true},
	{flag: "listen-discovery-urls", setUp: ports, faults: ofPort, reports: "without this port", whileStopped: true},
	{flag: "listen-dns", setUp: ports, faults: ofPort, reports: "without this port", whileStopped: true},
	{flag: "listen-acme", setUp: acme, faults: ofPort, harmless: "it is open only during a challenge", whileStopped: true},

	// Keys, certificates and lists.
	{flag: "cluster-secret-file", setUp: builtInCA, faults: ofFile, refuses: identifies},
	{flag: "host-key-file", setUp: builtInCA, faults: []fault{empty, unreadable, hanging}, refuses: identifies},
	{flag: "host-key-file", setUp: builtInCA, faults: []fault{missing}, harmless: "the cluster secret authorizes a new one"},
	{flag: "recovery-key-file", setUp: recoveryKey, faults: ofFile, refuses: "the operator has chosen it to decrypt the CA keys"},
	{flag: "cert-file", setUp: ownCertificates, faults: ofFile, refuses: identifies},
	{flag: "key-file", setUp: ownCertificates, faults: ofFile, refuses: identifies},
	{flag: "key-passphrase-file", setUp: encryptedKey, faults: ofFile, refuses: identifies},
	{flag: "client-cert-file", setUp: ownCertificates, faults: ofFile, refuses: identifies},
	{flag: "client-key-file", setUp: ownCertificates, faults: ofFile, refuses: identifies},
	{flag: "trusted-ca-file", setUp: ownCertificates, faults: ofFile, refuses: protects},
	{flag: "client-crl-file", setUp: ownCertificates, faults: ofFile, refuses: protects},
	{flag: "peer-cert-file", setUp: ownCertificates, faults: ofFile, refuses: identifies},
	{flag: "peer-key-file", setUp: ownCertificates, faults: ofFile, refuses: identifies},
	{flag: "peer-client-cert-file", setUp: ownCertificates, faults: ofFile, refuses: identifies},
	{flag: "peer-client-key-file", setUp: ownCertificates, faults: ofFile, refuses: identifies},
	{flag: "peer-trusted-ca-file", setUp: ownCertificates, faults: ofFile, refuses: protects},
	{flag: "peer-crl-file", setUp: ownCertificates, faults: ofFile, refuses: protects},
	{flag: "sni-cert-file", setUp: secondCertificate, faults: ofFile, refuses: identifies},
	{flag: "sni-key-file", setUp: secondCertificate, faults: ofFile, refuses: identifies},
	{flag: "sni-ca-file", setUp: secondCertificate, faults: ofFile, refuses: "clients would get a ca.pem that rejects the member"},
	{flag: "auth-token", setUp: signedTokens, faults: ofFile, refuses: protects},

	// Certificate renewal and logins.
	{flag: "acme-directory", setUp: acme, faults: ofService, logs: "waiting for a new certificate"},
	{flag: "acme-ca-file", setUp: acme, faults: ofFile, reports: "--acme-ca-file"},
	{flag: "acme-eab-file", setUp: acme, faults: ofFile, reports: "--acme-eab-file"},
	{flag: "login-key-url", setUp: loginKeys, faults: ofService, harmless: onlyLogins},
	{flag: "login-key-token-file", setUp: loginKeys, faults: ofContent, reports: "--login-key-token-file"},
	{flag: "login-key-token-file", setUp: loginKeys, faults: []fault{hanging}, harmless: onlyLogins},
	{flag: "login-key-ca-file", setUp: loginKeys, faults: ofContent, reports: "--login-key-ca-file"},
	{flag: "login-key-ca-file", setUp: loginKeys, faults: []fault{hanging}, harmless: onlyLogins},

	// Discovery and the first start.
	{flag: "discovery-srv", setUp: srvRecords, faults: []fault{empty}, reports: discoveryFails},
	{flag: "discovery-srv-server", setUp: srvRecords, faults: []fault{missing, hanging}, reports: discoveryFails},
	{flag: "discovery-dns", setUp: addressRecords, faults: ofDNS, reports: discoveryFails},
	{flag: "discovery-exec", setUp: discoveryCommand, faults: ofFile, reports: discoveryFails},
	{flag: "discovery", setUp: discoveryURL, faults: ofService, harmless: firstStart},
	{flag: "discovery-proxy", setUp: discoveryURL, faults: ofService, harmless: firstStart},
	{flag: "discovery-endpoints", setUp: discoveryToken, faults: []fault{missing, hanging}, harmless: firstStart},
	{flag: "discovery-cert", setUp: discoveryToken, faults: ofFile, harmless: firstStart},
	{flag: "discovery-key", setUp: discoveryToken, faults: ofFile, harmless: firstStart},
	{flag: "discovery-cacert", setUp: discoveryToken, faults: ofFile, harmless: firstStart},
	{flag: "join", setUp: joinToken, faults: ofService, harmless: firstStart},
	{flag: "join-token-file", setUp: joinToken, faults: ofFile, harmless: firstStart},
	{flag: "first-state", setUp: firstState, faults: ofFile, harmless: firstStart},
	{flag: "first-state", variant: "password", setUp: firstState, faults: ofFile, harmless: firstStart},

	// Logs.
	{flag: "log-outputs", setUp: logFile, faults: ofDirectory, reports: logFails},
	{flag: "log-outputs", setUp: logFile, faults: []fault{empty}, harmless: recreated},
	{flag: "log-outputs", variant: "file", setUp: logFile, faults: []fault{unreadable}, reports: logFails}, // a named pipe is a valid output
	{flag: "audit-log", setUp: auditFile, faults: []fault{missing, unreadable, full}, reports: auditFails, warns: "cannot write a log"},
	{flag: "audit-log", setUp: auditFile, faults: []fault{hanging}, reports: auditFails},
	{flag: "audit-log", setUp: auditFile, faults: []fault{empty}, harmless: recreated},
	{flag: "audit-log", variant: "file", setUp: auditFile, faults: []fault{unreadable, hanging}, reports: auditFails},
	{flag: "audit-log", variant: "syslog", setUp: auditSyslog, faults: []fault{missing, unreadable}, reports: auditFails},
	// doctor writes nothing, so it cannot predict this refusal for a disk on which only writes hang.
	{flag: "audit-log", variant: "fail-closed", setUp: auditFailClosed, faults: []fault{missing, unreadable}, refuses: failClosed, whileStopped: true},

	// Backups.
	{flag: "backup-to", setUp: backupDirectory, faults: []fault{missing, unreadable, full}, reports: backupFails, warns: noBackups},
	{flag: "backup-to", setUp: backupDirectory, faults: []fault{hanging}, reports: backupFails},
	{flag: "backup-to", setUp: backupDirectory, faults: []fault{empty}, harmless: recreated},
	{flag: "backup-to", variant: "command", setUp: backupCommand, faults: ofService, reports: backupFails},
	{flag: "backup-to", variant: "bucket", setUp: bucketWithKeys, faults: ofDirectory, reports: backupFails},
	{flag: "backup-to", variant: "ca-bundle", setUp: bucketWithKeys, faults: ofFile, reports: backupFails},
	{flag: "backup-credentials-file", setUp: bucketWithKeys, faults: ofFile, reports: backupFails, warns: noBackups},
	{flag: "backup-credentials-source", setUp: bucketWithAgent, faults: ofService, reports: backupFails},
	{flag: "backup-credentials-source", variant: "token", setUp: bucketWithAgent, faults: ofFile, reports: backupFails},
	{flag: "backup-proxy", setUp: bucketBehindProxy, faults: ofService, reports: backupFails},
	{flag: "backup-encrypt-to", setUp: encryptedBackups, faults: []fault{missing, unreadable, hanging}, reports: backupFails, warns: noBackups},
	{flag: "backup-encrypt-to", setUp: encryptedBackups, faults: []fault{empty}, refuses: "the list that protects the backups is malformed"},
	{flag: "restore-from", setUp: restore, faults: []fault{missing, empty, unreadable, hanging}, harmless: firstStart},
	{flag: "restore-key-file", setUp: restore, faults: ofContent, reports: "--restore-key-file"},
	{flag: "restore-key-file", setUp: restore, faults: []fault{hanging}, harmless: firstStart},
}

// The reports that several rows share.
const (
	discoveryFails = `discovery fails`
	logFails       = `cannot be written, so it misses lines`
	auditFails     = `audit log`
	backupFails    = `failed last-snapshot`
	noBackups      = `cannot write backups`
)

// sample has the cells that CI runs.
var sample = []string{
	"cluster-secret-file/missing", "sni-key-file/empty", "listen-dns/taken", "acme-ca-file/empty", "discovery/missing",
	"discovery-endpoints/hanging", "log-outputs/missing", "audit-log/full", "backup-credentials-file/empty",
}

// plainValues are the flags that take text, but name nothing that can fail.
var plainValues = []string{
	// Names of this member and its cluster. The other members belong to the core.
	"name", "zone", "initial-cluster", "initial-cluster-token", "initial-advertise-peer-urls", "advertise-client-urls",
	"dns-domain", "server-cert-hosts",
	// Parameters of something that has a row.
	"discovery-srv-name", "discovery-token", "discovery-user", "discovery-password", "acme-email", "acme-hosts", "acme-challenge",
	"log-level", "log-format", "log-rotation-config-json", "audit-level", "audit-rotation-config-json",
	"backup-keep", "restore-to", "restore-incarnation", "restore-cas",
	// Policies.
	"initial-cluster-state", "client-cert-user", "client-cert-allowed-hostname", "peer-cert-allowed-cn", "peer-cert-allowed-hostname",
	"cipher-suites", "tls-min-version", "tls-max-version", "cors", "host-whitelist",
	"auto-compaction-mode", "auto-compaction-retention", "client-server", "feature-gates", "metrics",
}
