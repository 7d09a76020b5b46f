package notice

import (
	"context"
	"net/url"

	"github.com/conclave-kv/conclave/internal/health"
)

// Records reports the SRV records for clients that match no member.
type Records struct {
	*lookup[[]url.URL]
	names *Names
}

// NewRecords returns the Records for a lookup of such records. names is nil if clients verify no certificate.
func NewRecords(unmatched func(context.Context) []url.URL, names *Names) *Records {
	return &Records{lookup: newLookup(unmatched, namesInterval), names: names}
}

// Notices returns a warning for each record, unless the certificate has its name, as it does for a load balancer.
func (r *Records) Notices() []*Notice { return r.noticesFor(r.latest()) }

func (r *Records) noticesFor(records []url.URL) (warnings []*Notice) {
	for _, record := range records {
		if r.names == nil || r.names.certificateLacks(record.Hostname()) {
			warnings = append(warnings, health.ClientRecordUnmatched.New(health.Args{"url": record.String()}).Notice())
		}
	}
	return warnings
}
