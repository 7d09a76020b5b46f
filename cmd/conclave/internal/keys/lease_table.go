package keys

import (
	"context"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/internal/base/term"
)

// maxLeaseDetails is the number of leases up to which a table has TTLs. Each takes one request.
const maxLeaseDetails = 100

// leaseTable lists leases, with the TTLs that can be fetched before ctx expires.
func leaseTable(ctx context.Context, cl *clientv3.Client, leases []clientv3.LeaseStatus) printing.Report {
	t := term.NewTable(term.Column{Name: "id"}, term.Column{Name: "ttl", Right: true, OmitEmpty: true}, term.Column{Name: "expires", OmitEmpty: true})
	for _, l := range leases {
		ttl := ""
		expires := ""
		if len(leases) <= maxLeaseDetails {
			r, err := cl.TimeToLive(ctx, l.ID)
			if err == nil && r.TTL < 0 {
				continue // it has expired since it was listed
			}
			if err == nil {
				ttl = fmt.Sprintf("%ds", r.GrantedTTL)
				expires = "in " + printing.Span(time.Duration(r.TTL)*time.Second)
			}
		}
		t.Row(fmt.Sprintf("%016x", l.ID), ttl, expires)
	}
	return printing.Listing(t, "No leases.")
}
