package notice

import (
	"time"

	"github.com/conclave-kv/conclave/internal/health"
)

// maxDNSCache is how long a DNS cache is the likely reason why a name does not lead to its member.
const maxDNSCache = 5 * time.Minute

// Hinted returns the notice for a peer that has been dialed at addr for some time, because named does not lead to
// it. That becomes a fault if it lasts, because new members have only the names.
func Hinted(named, addr string, lasted time.Duration) *Notice {
	args := health.Args{"name": named, "address": addr}
	if lasted < maxDNSCache {
		return health.PeerMoved.New(args).Notice()
	}
	return withCode(health.PeerMoved.Code, health.PeerNameStale.New(args))
}
