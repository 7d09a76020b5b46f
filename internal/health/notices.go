package health

// The conditions that a running member finds in its own settings. They do not name it, so that equal ones can be combined.
var (
	AutoRepairOff = declare(Kind{
		Code:     "auto-repair",
		Severity: Note,
		Message:  "automatic repair is off, so damaged data waits for an operator",
		Remedies: remedies{do("see docs/damage.md")},
	})
	ReconfigCheckOff = declare(Kind{
		Code:     "strict-reconfig-check",
		Severity: Note,
		Message:  "--strict-reconfig-check is off, so a membership change can cost the quorum",
		Remedies: remedies{do("remove the setting")},
	})
	AuditUnwritable = declare(Kind{
		Code:     "audit-unwritable",
		Severity: Warning,
		Message:  "the audit log cannot be written, so records are dropped once its queue is full",
		Remedies: remedies{do("check that the output's directory exists, is mounted and writable, and has free space; the member's log has the error")},
	})
	LogOutputFailing = declare(Kind{
		Code:     "log-output-failing",
		Severity: Warning,
		Message:  "--log-outputs {output} cannot be written, so it misses lines",
		Remedies: remedies{do("check that the output's directory exists, is mounted and writable, and has free space; the member's standard error has the cause")},
	})
	AuditRejectsRequests = declare(Kind{
		Code:     "audit-rejects-requests",
		Severity: Degraded,
		Message:  "the audit log cannot be written, so --audit-fail-closed rejects the requests that it would record",
		Remedies: AuditUnwritable.Remedies,
	})
	AuditLogUnused = declare(Kind{
		Code:     "audit-log",
		Severity: Note,
		Message:  "--audit-log has no effect, because --audit-level is none",
		Remedies: remedies{do("set another level, or remove the flag")},
	})
	BackupToEmpty = declare(Kind{
		Code:     "backup-to-empty",
		Severity: Warning,
		Message:  "--backup-to is empty, so this member takes no backups",
		Remedies: remedies{do("set the destination, or remove the flag, variable or key")},
	})
	BcryptCostIgnored = declare(Kind{
		Code:     "bcrypt-cost",
		Severity: Note,
		Message:  "--bcrypt-cost has no effect, because it is out of range; the default applies",
		Remedies: remedies{do("correct or remove it")},
	})
	ForceNewClusterLeft = declare(Kind{
		Code:     "force-new-cluster",
		Severity: Note,
		Message:  "--force-new-cluster applies only once to a data directory",
		Remedies: remedies{do("remove it")},
	})
	RestoreFromFile = declare(Kind{
		Code:     "restore-from",
		Severity: Note,
		Message:  "--restore-from names a single snapshot file, so hosts that all start empty could return to that old state",
		Remedies: remedies{do("remove it, or set it to the location of the current backups")},
	})
	RestoreFromUnused = declare(Kind{
		Code:     "restore-from-unused",
		Severity: Note,
		Message:  "--restore-from has restored nothing: this member has joined the running cluster instead",
		Remedies: remedies{do("if you meant to replace the cluster's data, stop all hosts, and on each").RunOnHost("conclave", "restore")},
	})
	RestoreKeyMissing = declare(Kind{
		Code:     "restore-key-file",
		Severity: Note,
		Message:  "--restore-from cannot read the encrypted backups",
		Remedies: remedies{do("set --restore-key-file")},
	})
	FileUnreadable = declare(Kind{
		Code:     "file-unreadable",
		Severity: Note,
		Message:  "--{flag} is not readable ({error}); {use} fails without it",
		Remedies: remedies{do("check the path and its permissions")},
	})
	RestartBlocked = declare(Kind{
		Code:     "restart-blocked",
		Severity: Warning,
		Message:  "the next start would fail: {error}",
		Remedies: remedies{
			do("fix that before you restart the member or its host"),
			do("to check, on that host and with the member's flags").RunOnHost("conclave", "doctor"),
		},
	})
	HostRecordUnwritable = declare(Kind{
		Code:     "host-record",
		Severity: Note,
		Message: "the host record cannot be written to {directory} ({error}), so an old copy of the data directory would " +
			"not be detected. That is expected with the Helm chart and the Compose files",
		Remedies: remedies{
			do("elsewhere, mount or create a persistent, writable directory there"),
			do("until then, set --initial-cluster-state {state}, so that hosts that lose their data cannot form a second cluster"),
		},
	})
	ClusterSizeFormed = declare(Kind{
		Code:     "cluster-size",
		Severity: Note,
		Message:  "--cluster-size {size} has no effect, because the cluster has already formed",
		Remedies: remedies{
			do("to grow it").Run("member", "add", "NAME", "--peer-urls", "URL"),
			do("to shrink it").Run("member", "remove", "NAME"),
		},
	})
	ClusterSizeTarget = declare(Kind{
		Code:     "cluster-size-target",
		Severity: Note,
		Message:  "--cluster-size {size} has no effect, because the cluster already has the target size {target}",
		Remedies: remedies{do("to change that").Run("member", "resize", "{size}"), do("or set the flag to {target}")},
	})
	SecretFileOutdated = declare(Kind{
		Code:     "cluster-secret",
		Severity: Note,
		Message:  "the cluster secret file is out of date, so it cannot admit hosts or decrypt new backups",
		Remedies: remedies{do("replace it with the file that the last rotation wrote")},
	})
	SecretFileUnused = declare(Kind{
		Code:     "cluster-secret-unused",
		Severity: Note,
		Message: "the cluster secret file is out of date, so it cannot admit hosts or decrypt new backups: the cluster has " +
			"no secret",
		Remedies: remedies{do("for the next steps, on that host and with the member's flags").RunOnHost("conclave", "doctor")},
	})
	PeerLookupFails = declare(Kind{
		Code:     "peer-lookup",
		Severity: Warning,
		Message:  "DNS fails for a peer ({error})",
		Remedies: remedies{
			do("check the name server and the record"),
			do("until then, avoid restarts if peers use http, or your own certificates without IP addresses"),
		},
	})
	PeerMoved = declare(Kind{
		Code:     "peer-address",
		Severity: Note,
		Message:  "{name} does not lead to its member, which responds at {address}",
		Remedies: remedies{do("this is expected after a change of address, until DNS caches expire")},
	})
	PeerNameStale = declare(Kind{
		Code:     "peer-address-stale",
		Severity: Degraded,
		Message:  "{name} does not lead to its member, which responds at {address}",
		Remedies: remedies{do("check the DNS record and its TTL, or correct the member's peer URL")},
	})
	CertificateNames = declare(Kind{
		Code:     "certificate-names",
		Severity: Degraded,
		Message:  "an SRV record sends clients to {name}, but the server certificate is not valid for that name",
		Remedies: remedies{do("add the name to the certificate, or correct the record")},
	})
	CertificateNamesBuiltIn = declare(Kind{
		Code:     "certificate-names-built-in",
		Severity: Degraded,
		Message:  "an SRV record sends clients to {name}, but the server certificate is not valid for that name",
		Remedies: remedies{
			do("if the host was renamed, set its new peer URL").Run("member", "update", "NAME", "--peer-urls", "URL"),
			do("otherwise add the name to --server-cert-hosts"),
			do("then restart the member"),
		},
	})
	ClientURLShared = declare(Kind{
		Code:     "client-url-shared",
		Severity: Warning,
		Message: "this member advertises {url}, which is the only SRV record for clients; " +
			"if that address moves, commands with --cluster reach another member instead",
		Remedies: remedies{do("restart it with --advertise-client-urls {own}")},
	})
	ClientRecordUnmatched = declare(Kind{
		Code:     "client-record-unmatched",
		Severity: Warning,
		Message:  "an SRV record sends clients to {url}, which no member advertises",
		Remedies: remedies{
			do("if it is a member, add the URL to its --advertise-client-urls"),
			do("if it is a load balancer, add its name to --server-cert-hosts or your own certificates on every member, or without TLS its URL to --advertise-client-urls"),
			do("otherwise correct the record"),
		},
	})
	PortClosed = declare(Kind{
		Code:     "port",
		Severity: Degraded,
		Message:  "{error}. The member serves without this port until it is restarted",
		Remedies: remedies{do("free the port or change its flag, then restart the member")},
	})
	DiscoveryUnusable = declare(Kind{
		Code:     "discovery-unusable",
		Severity: Note,
		Message:  "discovery fails or lists no hosts, so new or moved hosts cannot be found",
		Remedies: remedies{do("check the source that the discovery flag names; the member's log has the error")},
	})
	ACMEFileUnusable = declare(Kind{
		Code:     "acme-file-unusable",
		Severity: Degraded,
		Message:  "the certificate of the client port cannot be ordered or renewed: {error}",
		Remedies: remedies{do("repair the file; the member reads it again without a restart")},
	})
	ACMENoCertificate = declare(Kind{
		Code:     "acme-no-certificate",
		Severity: Degraded,
		Message:  "clients cannot connect with TLS until the ACME server issues a certificate",
		Remedies: remedies{do("correct the cause that the member's log gives after \"waiting for a certificate\"; the member tries again")},
	})
	ACMEPortClosed = declare(Kind{
		Code:     "acme",
		Severity: Note,
		Message:  "cannot listen for ACME challenges, so orders and renewals that need one will fail ({error})",
		Remedies: remedies{do("set --listen-acme")},
	})
	HostKeyShared = declare(Kind{
		Code:     "host-key-shared",
		Severity: Warning,
		Message:  "the same host key is in use at different addresses (by {members}), so an eviction would fail",
		Remedies: remedies{
			do("if they are on different hosts, delete host.key from their image, and create a key on each host").
				RunOnHost("conclave", "host-key", "new", "--out", "FILE"),
			do("then restart them one at a time with --host-key-file FILE and the current --cluster-secret-file"),
		},
	})
	LocalClientsOnly = declare(Kind{
		Code:     "local-clients-only",
		Severity: Warning,
		Message:  "serves clients only on localhost ({urls}), so clients on other hosts cannot fail over to it",
		Remedies: remedies{
			do("restart it with --listen-client-urls and --advertise-client-urls that other hosts can reach, but only " +
				"with TLS and authentication, or on a trusted network"),
		},
	})
)
