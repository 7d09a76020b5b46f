package health

// The conditions of certificates, keys and the built-in CA.
var (
	PeerPlaintext = declare(Kind{
		Code:     "peer-plaintext",
		Severity: Failure,
		Message:  "{member} ({url}) uses plaintext",
		Remedies: remedies{
			do("start it with the same --cluster-secret-file or with --peer-cert-file, or use http URLs on all members"),
			adoptFirst,
		},
	})
	PeerTLS = declare(Kind{
		Code:     "peer-tls",
		Severity: Failure,
		Message:  "{member} ({url}) uses TLS",
		Remedies: remedies{
			do("use https URLs in the member list, and set --cluster-secret-file or --peer-cert-file on this member too"),
			adoptFirst,
		},
	})
	PeerUntrusted = declare(Kind{
		Code:     "peer-untrusted",
		Severity: Failure,
		Message:  "{member} ({url}): {error}",
		Remedies: remedies{do("compare --cluster-secret-file or --peer-trusted-ca-file on both hosts")},
	})
	PeerCertificateDates = declare(Kind{
		Code:     "peer-certificate-dates",
		Severity: Failure,
		Message:  "{member} ({url}): {error}",
		Remedies: remedies{do("synchronize the clocks, or renew the certificate")},
	})
	PeerCertificateName = declare(Kind{
		Code:     "peer-certificate-name",
		Severity: Failure,
		Message:  "{member} ({url}): {error}",
		Remedies: remedies{do("or issue it a certificate with that name")},
	})
	PeerCertificateExpiring = declare(Kind{
		Code:     "peer-certificate-expiring",
		Severity: Failure,
		Message:  "the certificate of {member} ({url}) expires at {time}",
		Remedies: remedies{do("renew it"), diagnoseRenewal},
	})
	PeerCertificateOverdue = declare(Kind{
		Code:     "peer-certificate-overdue",
		Severity: Note,
		Message:  "the certificate of {member} ({url}) expires at {time}",
		Remedies: remedies{do("renew it, or check the member's log for why automatic renewal failed")},
	})
	CertificateExpired = declare(Kind{
		Code:     "certificate-expired",
		Severity: Degraded,
		Message:  "a certificate of {member} expired at {time}",
		Remedies: remedies{do("renew it"), diagnoseRenewal},
	})
	CertificateExpiring = declare(Kind{
		Code:     "certificate-expiring",
		Severity: Note,
		Message:  "the certificate of an endpoint, or your own, expires soon",
		Remedies: remedies{do("renew it")},
	})
	CertificateFileInvalid = declare(Kind{
		Code:     "certificate-file-invalid",
		Severity: Failure,
		Message:  "a certificate or key on this host cannot be loaded",
		Remedies: remedies{do("correct the file or its flag")},
	})
	CertificateFileEarly = declare(Kind{
		Code:     "certificate-file-early",
		Severity: Failure,
		Message:  "--{flag} {path} is not valid before {time}",
		Remedies: remedies{do("synchronize this host's clock, or reissue the certificate")},
	})
	CertificateFileExpired = declare(Kind{
		Code:     "certificate-file-expired",
		Severity: Failure,
		Message:  "--{flag} {path} expired at {time}",
		Remedies: remedies{do("reissue the certificate")},
	})
	CertificateFileExpiring = declare(Kind{
		Code:     "certificate-file-expiring",
		Severity: Failure,
		Message:  "--{flag} {path} expires at {time}",
		Remedies: remedies{do("reissue the certificate before then")},
	})
	CertificateFileOverdue = declare(Kind{
		Code:     "certificate-file-overdue",
		Severity: Note,
		Message:  "--{flag} {path} expires at {time}",
		Remedies: remedies{do("reissue the certificate")},
	})
	CertificateFileNames = declare(Kind{
		Code:     "certificate-file-names",
		Severity: Failure,
		Message:  "--{flag} {path} is not valid for {names}, which others connect to",
		Remedies: remedies{do("issue a certificate that includes that name, or advertise a different name")},
	})
	SecretStale = declare(Kind{
		Code:     "secret-stale",
		Severity: Failure,
		Message:  "--cluster-secret-file {path} is stale: it cannot admit hosts or decrypt new backups",
		Remedies: remedies{
			do("replace it with the file that the last rotation wrote"),
			do("if that file is lost, rotate again").Run("cluster-secret", "rotate"),
		},
	})
	SecretForgotten = declare(Kind{
		Code:     "secret-forgotten",
		Severity: Failure,
		Message: `--cluster-secret-file {path} is stale: the cluster has had no secret since an eviction or "cluster-secret ` +
			`forget"`,
		Remedies: remedies{
			do("create one, once, and copy the new file to the hosts").Run("cluster-secret", "rotate"),
			do("or set --host-key-file to {key}, then remove the secret file and its setting"),
		},
	})
	SecretRevived = declare(Kind{
		Code:     "secret-revived",
		Severity: Failure,
		Message:  "a cluster secret that had been replaced is valid again after a restore or recovery",
		Remedies: remedies{do("when the cluster is serving").Run("cluster-secret", "rotate")},
	})
	NoAdmission = declare(Kind{
		Code:     "no-admission",
		Severity: Note,
		Message:  "no cluster secret is valid, as after an eviction",
		Remedies: remedies{
			do("for new hosts, create one").Run("cluster-secret", "rotate"),
			do("or create a token for each").Run("join-token", "create", "--member", "NAME", "--peer-urls", "URL"),
		},
	})
	CAKeysLocked = declare(Kind{
		Code:     "ca-keys-locked",
		Severity: Failure,
		Message:  "no key on this host decrypts the CA keys, so the member cannot renew its certificates",
		Remedies: remedies{do("restart it with the current --cluster-secret-file, or once with --recovery-key-file")},
	})
	RecoveryKeyUnneeded = declare(Kind{
		Code:     "recovery-key-unneeded",
		Severity: Note,
		Message:  "--recovery-key-file {path} is no longer needed",
		Remedies: remedies{do("remove the setting, and keep the file offline")},
	})
	CAEvicted = declare(Kind{
		Code:     "ca-evicted",
		Severity: Degraded,
		Message: "an evicted host has the keys of CA generation {generation}, which is not retired, and can impersonate a " +
			"member to clients",
		Remedies: remedies{
			do("renew every client's certificate and ca.pem").Run("cert", "renew", "--force", "FILE"),
			do("then retire the CA").Run("cert", "ca", "retire"),
			do("then renew again to remove the old CA from their ca.pem"),
		},
	})
	CAWithoutAuthentication = declare(Kind{
		Code:     "ca-without-authentication",
		Severity: Warning,
		Message:  "authentication is disabled, so every client certificate has full access, and can issue one for root",
		Remedies: remedies{
			do("see who would lose access with authentication").Run("auth", "enable", "--dry-run"),
			do("then enable it").Run("auth", "enable"),
		},
	})
	LoginRuleOwnerless = declare(Kind{
		Code:     "login-rule-ownerless",
		Severity: Degraded,
		Message: "found {rules} with a shared issuer and no claim that names an owner. Such a rule admits no new login, but " +
			"strangers may hold its certificates",
		Remedies: remedies{
			do("find it").Run("login-rule", "list"),
			do("then revoke them").Run("login-rule", "remove", "NAME"),
			do("then set it again with an owner"),
		},
	})
)
