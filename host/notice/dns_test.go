package notice

import (
	"context"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/testkit/testhealth"
)

func TestDNS_warnsWhileLookupsFail(t *testing.T) {
	failure := &dnssrv.LookupError{Name: "m2.test", Reason: "192.0.2.53:53: timed out", Err: dnssrv.ErrUnavailable}
	peer := PeerName{Host: "m2.test"}
	lookUp := func(context.Context, string) ([]netip.Addr, error) { return nil, failure }
	var log strings.Builder
	d := NewDNS(func() []PeerName { return []PeerName{peer} }, lookUp, zerolog.New(&log))

	d.publish(d.check(t.Context()))
	d.publish(d.check(t.Context()))
	found := d.Notices()
	if len(found) != 1 || found[0].GetFault() || strings.Count(log.String(), failure.Error()) != 1 {
		t.Fatalf("notices %v, log %s", found, &log)
	}
	testhealth.Provoked(t, "peer-lookup", health.FromNotice(found[0]))

	longAgo := time.Now().Add(-time.Hour)
	if d.HintAge(peer.Host, longAgo) >= maxDNSCache || d.HintAge("other.test", longAgo) < time.Hour {
		t.Error("the outage must explain the hint for this name, and no other")
	}

	failure.Err = dnssrv.ErrNotFound
	for _, inUse := range []bool{true, false} {
		peer.InUse = inUse
		d.publish(d.check(t.Context()))
		if d.Fails(peer.Host) != inUse {
			t.Errorf("missing record, in use %t: %v", inUse, d.Notices())
		}
	}
}
