package health

// The client certificates that need attention. Members report only the first condition, which any user can read.
// For an administrator, status adds one of the others for each certificate.
var (
	ClientCertificatesOverdue = declare(Kind{
		Code:     "client-certificates-overdue",
		Severity: Warning,
		Message:  "client certificates that are in use expire soon or have expired",
		Remedies: remedies{do("an administrator can see all of them with cert list")},
	})
	ClientCertificateNotRenewed = declare(Kind{
		Code:     "client-certificate-not-renewed",
		Severity: Warning,
		Message:  "the certificate of user {user} (serial {serial}) is in use, and expires at {time}",
		Remedies: remedies{
			do("on the client's host, check the timer, and renew it").RunOnHost("conclave", "cert", "renew", "FILE"),
			do("if no client needs it any more, revoke it").Run("cert", "revoke", "--only", "{serial}"),
		},
	})
	ClientCertificateNotReloaded = declare(Kind{
		Code:     "client-certificate-not-reloaded",
		Severity: Warning,
		Message:  "the certificate of user {user} (serial {serial}) was renewed, but the old one is still in use, and expires at {time}",
		Remedies: remedies{
			do("restart the client with the new files, and renew any copies on other hosts"),
			do("if this warning remains when no client needs the old one any more, revoke it").Run("cert", "revoke", "--only", "{serial}"),
		},
	})
	ClientLoginExpiring = declare(Kind{
		Code:     "client-login-expiring",
		Severity: Warning,
		Message:  "the login of user {user} (serial {serial}) is in use, and expires at {time}",
		Remedies: remedies{do("if the client runs longer than that, make it log in again")},
	})
	ClientCertificateLapsed = declare(Kind{
		Code:     "client-certificate-expired-in-use",
		Severity: Warning,
		Message:  "the certificate of user {user} (serial {serial}) expired at {time} while in use",
		Remedies: remedies{
			do("restart the client with a new certificate"),
			do("then clear this warning").Run("cert", "revoke", "--only", "{serial}"),
		},
	})
)
