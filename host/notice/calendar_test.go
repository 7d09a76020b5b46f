package notice

import (
	"crypto/x509"
	"math/big"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/testkit/testhealth"
	"github.com/conclave-kv/conclave/pki/calendar"
)

func day(n int) time.Time { return time.Date(2030, 1, 1+n, 0, 0, 0, 0, time.UTC) }

func TestCAs_announceOneStepAtATime(t *testing.T) {
	own := calendar.CA{Generation: 1, Created: day(0), NotBefore: day(0), NotAfter: day(3650)}
	company := func(from, to int) calendar.CA {
		return calendar.CA{Generation: 2, Created: day(from), NotBefore: day(from), NotAfter: day(to), Company: "Example"}
	}
	c := CAs{DataDir: "data", KeyFlag: "--host-key-file", KeyFile: "host.key"}
	on := func(today int, clients ...calendar.CA) []health.Condition {
		c.Clients = clients
		c.PeerExpiry = c.Newest().Created.AddDate(0, 0, 3650)
		found := testhealth.Of(c.Notices(day(today))...)
		if len(found) > 1 {
			t.Errorf("day %d: %v", today, found)
		}
		return found
	}

	for _, found := range [][]health.Condition{on(3560, own), on(79, company(0, 120)), on(29, own, company(0, 120))} {
		if len(found) > 0 {
			t.Errorf("too early: %v", found)
		}
	}
	testhealth.Provoked(t, "ca-expiring", on(3561, own)...)
	testhealth.Provoked(t, "ca-expiring", on(3561, company(0, 7000))...)
	testhealth.Provoked(t, "company-ca-expiring", on(81, company(0, 120))...)
	testhealth.Provoked(t, "company-ca-expiring", on(200, own, company(0, 120))...)
	testhealth.Provoked(t, "ca-rotation-unfinished", on(30, own, company(0, 120))...)
	testhealth.Provoked(t, "old-ca-expiring", on(3600, own, company(3599, 5000))...)
	testhealth.Provoked(t, "client-ca-expired", on(120, company(0, 120))...)
	testhealth.Provoked(t, "client-ca-early", on(-1, company(0, 120))...)

	c.SecretExpiry = day(100)
	testhealth.Provoked(t, "secret-expiring", on(11, own)...)
	if got := on(101, own); len(got) != 1 || !strings.Contains(got[0].Message, "expired at") {
		t.Errorf("an expired secret: %v", got)
	}

	// Neither the CAs nor the secret can be rotated any more, even if clients can still connect.
	testhealth.Provoked(t, "peer-ca-expired", on(3651, own)...)
	testhealth.Provoked(t, "peer-ca-expired", on(3651, company(0, 7000))...)
}

func TestCAFiles_announceEachCAOnce(t *testing.T) {
	ca := &x509.Certificate{IsCA: true, SerialNumber: big.NewInt(1), NotBefore: day(0), NotAfter: day(3650)}
	both := []*x509.Certificate{ca, ca}
	if early, late := CAFiles(both, day(3500)), CAFiles(both, day(3600)); len(early) != 0 || len(late) != 1 {
		t.Errorf("150 days before: %v; 50 days before: %v", early, late)
	}
	testhealth.Provoked(t, "ca-file-expiring", testhealth.Of(CAFiles(both, day(3600))...)...)
}
