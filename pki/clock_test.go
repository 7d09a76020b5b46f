package pki

import (
	"testing"
	"time"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// pass lets time pass on both the wall clock and the monotonic clock.
func (w *testEnv) pass(d time.Duration) {
	time.Sleep(d)
	w.clock.advance(d)
}

func TestClock_prunesOnlyOnceSettled(t *testing.T) {
	for name, c := range map[string]struct{ restart, note, late bool }{
		"jump":                      {},
		"start":                     {restart: true},
		"start with a note":         {restart: true, note: true},
		"start with a revoked note": {restart: true, note: true, late: true},
	} {
		t.Run(name, func(t *testing.T) {
			withHost(t, func(t *testing.T, w *testEnv, r *Renewer) {
				w.pass(2 * settleTime)
				w.settle(r)
				serial := issueTo(t, r, "alice").SerialNumber.Bytes()
				if c.note {
					issueOffline(t, r, "bob", 0)
				}
				if c.late {
					revoke(t, r, &pb.RevokeRequest{User: "bob"})
				}

				w.clock.advance(oneYear)
				if c.restart {
					r = w.run(r.o)
				}
				w.join(r)
				if w.log.view.Record(serial) == nil {
					t.Fatal("a clock that may be wrong has pruned the inventory")
				}

				w.pass(certificate.MemberLifetime)
				w.settle(r)
				if w.log.view.Record(serial) != nil {
					t.Fatal("a steady clock has not pruned the inventory")
				}
			})
		})
	}
}
