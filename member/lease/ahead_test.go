package lease

import (
	"testing"
	"time"

	"github.com/conclave-kv/conclave/kv"
)

// newRenewedLessor returns a lessor whose leases were all granted at 0, and renewed at one second.
func newRenewedLessor(t *testing.T, count int, ttl int64) *testLessor {
	leases := make([]kv.Lease, count)
	for i := range leases {
		leases[i] = kv.Lease{ID: int64(i + 1), TTL: ttl, Deadline: ttl * 1000}
	}
	l := newTestLessor(0, leases...)

	l.advance(time.Second)
	for _, lease := range leases {
		if got, _, _, err := l.renew(lease.ID); got != ttl || err != nil {
			t.Fatalf("lease %d was renewed for %d s: %v", lease.ID, got, err)
		}
	}
	return l
}

func TestExtendAhead_whichLeases(t *testing.T) {
	for _, c := range []struct {
		name        string
		leases      int
		ttl, clock  int64
		wantEntries int
	}{
		{"as many leases as one entry takes", maxAhead, 10, 3500, maxAhead},
		{"too many leases", maxAhead + 1, 10, 3500, 0},
		{"too early to save the next entry", 100, 10, 2500, 0},
		{"too late for the bound on expiry", 100, 10, 3501, 0},
		{"a TTL that is too long to save an entry", 100, 11, 3500, 0},
	} {
		if got := len(newRenewedLessor(t, c.leases, c.ttl).extendAhead(c.clock)); got != c.wantEntries {
			t.Errorf("%s: %d leases are extended, want %d", c.name, got, c.wantEntries)
		}
	}
}

// Renewals can cause thousands of entries in a second. Each must not visit all leases.
func TestExtendAhead_scansAreSpaced(t *testing.T) {
	l := newRenewedLessor(t, maxAhead, 10)
	scans := 0
	for clock := int64(2501); clock <= 3500; clock++ {
		if len(l.extendAhead(clock)) > 0 {
			scans++
		}
	}
	if scans != 4 {
		t.Errorf("1,000 entries in a second have caused %d scans, want 4", scans)
	}
}
