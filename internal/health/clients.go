package health

// The trouble of clients. Each is a warning, so that one bad client cannot block a rollout. Any user can read the
// messages, so they name no client.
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
	OtherClientTrouble = declare(Kind{
		Code:     "other-client-trouble",
		Severity: Warning,
		Label:    ClientsLabel,
		Message:  "{members} reported trouble of clients that only a newer version can explain: {code}" + recently,
		Remedies: remedies{do("read the log of those members")},
	})
)

// ClientsLabel is the label of the conditions that a status lists in client_trouble, and not among its details.
const ClientsLabel = "Clients"

const recently = " ({times} in the last 10 minutes, most recently {age} ago)"

// ShowClients is the further remedy of doctor, which names no client.
var ShowClients = do("to see which clients, as an administrator").Run("status")
