package health

import "github.com/conclave-kv/conclave/internal/base/problem"

var (
	renewClients = problem.Then("renew every client's certificate and ca.pem").Run("cert", "renew", "--force", "FILE")
	retireOldCAs = problem.Then("retire the old CAs").Run("cert", "ca", "retire")

	finishRotation = remedies{do("list the certificates that depend on it").Run("cert", "ca", "status"), renewClients, retireOldCAs}
)

// ReplaceOwnCA is the remedy for an expired CA that the cluster does not manage.
var ReplaceOwnCA = do(`if this host's clock is right, replace the CA: see "Replace your own CA" in docs/ca.md`)

// The conditions of the CAs' dates.
var (
	CAExpiring = declare(Kind{
		Code:     "ca-expiring",
		Severity: Warning,
		Message:  "CA {generation} is valid only until {time}, and so are all its certificates",
		Remedies: remedies{do("rotate the CAs").Run("cert", "ca", "rotate"), renewClients, retireOldCAs},
	})
	CompanyCAExpiring = declare(Kind{
		Code:     "company-ca-expiring",
		Severity: Warning,
		Message:  "CA {generation} is valid only until {time}, the expiry of {name} in your company's chain",
		Remedies: remedies{
			do("obtain a new intermediate CA (docs/ca.md), and rotate to it").Run("cert", "ca", "rotate", "--ca-dir", "DIR"),
			renewClients, retireOldCAs,
		},
	})
	OldCAExpiring = declare(Kind{
		Code:     "old-ca-expiring",
		Severity: Warning,
		Message:  "the replaced CA {generation} expires at {time}, which locks out the clients that still depend on it",
		Remedies: finishRotation,
	})
	RotationUnfinished = declare(Kind{
		Code:     "ca-rotation-unfinished",
		Severity: Warning,
		Message:  "CA {generation} was replaced at {time}, but has not been retired",
		Remedies: finishRotation,
	})
	ClientCAExpired = declare(Kind{
		Code:     "client-ca-expired",
		Severity: Degraded,
		Message:  "the client CA expired at {time}, so its clients cannot connect, and no certificate can be issued; the data is intact",
		Remedies: remedies{
			do("if this host's clock is right, replace the CA on one member's host (add --ca-dir DIR for a new intermediate of your company)").
				RunOnHost("conclave", "cert", "ca", "rotate", "--data-dir", "{dir}", "{flag}", "{key}"),
			problem.Then("issue new certificates, starting with root's").
				RunOnHost("conclave", "cert", "issue", "root", "--data-dir", "{dir}", "{flag}", "{key}"),
		},
	})
	PeerCAExpired = declare(Kind{
		Code:     "peer-ca-expired",
		Severity: Degraded,
		Message:  "the peer CA expired at {time}, so members cannot connect to each other or restart, and the CAs cannot be rotated; the data is intact",
		Remedies: remedies{
			do(`if this host's clock is right, recover the cluster with new CAs: follow "Every CA has expired" in docs/recovery.md`),
		},
	})
	ClientCAEarly = declare(Kind{
		Code:     "client-ca-early",
		Severity: Degraded,
		Message:  "by this host's clock, the client CA is not valid before {time}, so its clients cannot connect",
		Remedies: remedies{do("synchronize the clock")},
	})
	SecretExpiring = declare(Kind{
		Code:     "secret-expiring",
		Severity: Warning,
		Message:  "the CA in the cluster secret is valid only until {time}; after that, the secret admits no new host",
		Remedies: remedies{do("replace the secret, and copy the new file to the hosts").Run("cluster-secret", "rotate", "--out", "cluster.secret.new")},
	})
	CAFileExpiring = declare(Kind{
		Code:     "ca-file-expiring",
		Severity: Warning,
		Message:  "the trusted CA {name} is valid only until {time}",
		Remedies: remedies{do("add its successor to the CA files of all members and clients, and then replace their certificates")},
	})
)
