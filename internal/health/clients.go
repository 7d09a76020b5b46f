package health

// The conditions that affect individual clients. Each is a warning, so that one bad client cannot block a rollout.
// Any user can read the messages, so they name no client.
var (
	MemoryRefused = declare(Kind{
		Code:     "memory-refused",
		Severity: Warning,
		Label:    ClientsLabel,
		Message:  "{members} refused requests or connections for lack of memory" + recently,
		Remedies: remedies{
			do("give the members more memory, or make clients read in pages and close unused connections (docs/limits.md#memory)"),
		},
	})
	StreamsRefused = declare(Kind{
		Code:     "streams-refused",
		Severity: Warning,
		Label:    ClientsLabel,
		Message:  "{members} refused new streams, such as watches, for lack of memory" + recently,
		Remedies: remedies{
			do("give the members more memory, or fix a client that leaks watches, sessions or locks (docs/limits.md#memory)"),
		},
	})
	StalledClientsReset = declare(Kind{
		Code:     "stalled-clients-reset",
		Severity: Warning,
		Label:    ClientsLabel,
		Message:  "{members} reset the calls of stalled clients to free memory" + recently,
		Remedies: remedies{
			do("check whether those clients are paused or on a slow link, or give the members more memory (docs/limits.md#memory)"),
		},
	})
	ConnectionsRefused = declare(Kind{
		Code:     "connections-refused",
		Severity: Warning,
		Label:    ClientsLabel,
		Message:  "{members} closed connections for lack of file descriptors" + recently,
		Remedies: remedies{
			do("fix a client that leaks connections, or raise the members' limit of open files (with systemd: LimitNOFILE)"),
		},
	})
	HandshakesClosed = declare(Kind{
		Code:     "handshakes-closed",
		Severity: Warning,
		Label:    ClientsLabel,
		Message:  "{members} closed connections with unfinished handshakes while other clients were waiting" + recently,
		Remedies: remedies{do("look for a client that opens many connections at once, or sends nothing on them")},
	})
	LoginsThrottled = declare(Kind{
		Code:     "logins-throttled",
		Severity: Warning,
		Label:    ClientsLabel,
		Message:  "{members} throttled logins after too many wrong passwords" + recently,
		Remedies: remedies{
			do("fix or block the client that sends them; until then, that user's correct password can be refused from the same address"),
		},
	})
	OtherClientTrouble = declare(Kind{
		Code:     "other-client-trouble",
		Severity: Warning,
		Label:    ClientsLabel,
		Message:  "{members} reported trouble of clients that only a newer version can explain: {code}" + recently,
		Remedies: remedies{do("read the log of those members")},
	})
)

// The lockouts: clients whose TLS handshakes fail. These are warnings too, and name no client.
var (
	LockoutExpired = declare(Kind{
		Code:     "lockout-expired",
		Severity: Warning,
		Label:    ClientsLabel,
		Message:  "{members} rejected client certificates that have expired or are not yet valid" + recently,
		Remedies: remedies{
			do("if a client's certificate file is valid, restart the client so that it loads the file, and check the clocks"),
			do("otherwise issue a new certificate, and schedule its renewal (docs/certificates.md)"),
		},
	})
	LockoutRevoked = declare(Kind{
		Code:     "lockout-revoked",
		Severity: Warning,
		Label:    ClientsLabel,
		Message:  "{members} rejected revoked client certificates" + recently,
		Remedies: remedies{
			do("find out who still uses them; issue a new certificate only to a client that should have access"),
		},
	})
	LockoutRetiredCA = declare(Kind{
		Code:     "lockout-retired-ca",
		Severity: Warning,
		Label:    ClientsLabel,
		Message:  "{members} rejected client certificates of a retired CA" + recently,
		Remedies: remedies{
			do("if a client's certificate file was renewed, restart the client so that it loads the file"),
			do("otherwise, if the client should have access, issue a new certificate (docs/certificates.md)"),
		},
	})
	LockoutUntrusted = declare(Kind{
		Code:     "lockout-untrusted",
		Severity: Warning,
		Label:    ClientsLabel,
		Message:  "{members} rejected client certificates of an unknown CA, or that are otherwise invalid" + recently,
		Remedies: remedies{
			do("check those clients' endpoints and certificates; the members' logs have the exact error"),
		},
	})
	LockoutNoCertificate = declare(Kind{
		Code:     "lockout-no-certificate",
		Severity: Warning,
		Label:    ClientsLabel,
		Message:  "{members} rejected gRPC clients that presented no certificate" + recently,
		Remedies: remedies{
			do("check that those clients have a certificate of a current CA; some libraries do not send any other"),
		},
	})
	LockoutServerCertificate = declare(Kind{
		Code:     "lockout-server-certificate",
		Severity: Warning,
		Label:    ClientsLabel,
		Message:  "clients rejected the server certificate of {members}" + recently,
		Remedies: remedies{
			do("check those clients' endpoints: a stale DNS record can lead them to the wrong cluster or member"),
			do("check that the server certificate has not expired, and is valid for the host in their endpoints"),
			do("only if they are this cluster's clients and its CA has changed, give them the current CA file, and restart them"),
			do("if the members have two server certificates, make the clients send SNI (docs/reference/certificates.md#clients-without-sni)"),
		},
	})
)

// ClientsLabel is the label of the conditions that a status lists in client_trouble, and not among its details.
const ClientsLabel = "Clients"

const recently = " ({times} in the last 10 minutes, most recently {age} ago)"

// ShowClients is a remedy that doctor adds, because its own output names no client.
var ShowClients = do("to see which clients, as an administrator").Run("status")
