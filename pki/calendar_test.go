package pki

import (
	"crypto/x509"
	"testing"
	"time"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/calendar"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

const oneYear = 365 * 24 * time.Hour

// rotateBelowExpiringRoot rotates to an intermediate for ten years, whose root expires after one.
func rotateBelowExpiringRoot(t *testing.T, r *Renewer) {
	t.Helper()
	company := pkitest.Company{Key: pkitest.NewKey(t)}
	company.Cert = company.Sign(t, company.Key.Public(), func(c *x509.Certificate) {
		c.Subject.CommonName = "old root"
		c.NotAfter = pkitest.Start.Add(oneYear)
	})
	_, err := rotateTo(r, newIntermediate(t, company, nil))
	must(t, err)
}

func TestRetireCA_refusedWhileNewestIsInvalid(t *testing.T) {
	withHost(t, func(t *testing.T, w *testEnv, r *Renewer) {
		rotateBelowExpiringRoot(t, r)
		w.clock.advance(oneYear)
		w.settle(r)

		_, err := r.Issuer().RetireCA(t.Context(), &pb.RetireCARequest{Confirmed: true})
		pkitest.WantError(t, err, certificate.ErrRequest, "lock out every client")

		alice, trusted := issueUserCert(t, r, "alice")
		must(t, dialClientPort(t, r, alice, trusted))
	})
}

func TestCalendar_handoverAtExpiryOfRoot(t *testing.T) {
	withHost(t, func(t *testing.T, w *testEnv, r *Renewer) {
		rotateBelowExpiringRoot(t, r)
		retire(t, r)
		_, err := r.Issuer().RotateCA(t.Context(), nil)
		must(t, err)
		if c, _ := r.Calendar(); c.Clients[0].Company != "old root" {
			t.Errorf("the calendar does not name the root: %+v", c)
		}

		for _, step := range []struct {
			by      time.Duration
			serving uint64
		}{{oneYear - calendar.Handover - time.Second, 2}, {time.Second, 3}, {time.Hour, 3}, {-2 * time.Hour, 2}} {
			w.clock.advance(step.by)
			w.settle(r)
			ring := r.ring.Load()
			if got := ring.signerOf(ring.server.leaf()).generation; got != step.serving {
				t.Errorf("at %v CA %d serves, want %d", w.clock.now(), got, step.serving)
			}

			alice, trusted := issueUserCert(t, r, "alice")
			must(t, dialClientPort(t, r, alice, trusted))
		}
	})
}

func TestRotateCA_expiredSecret(t *testing.T) {
	t.Parallel()
	w := newTestEnv(t)
	m := w.startHosts(2)
	for range 2 {
		w.clock.advance(6 * oneYear)
		_, err := m[0].Issuer().RotateCA(t.Context(), nil)
		must(t, err)
		w.settle(m...)
		wantPeersConnect(t, m[0], m[1])
	}
}
