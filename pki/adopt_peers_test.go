package pki

import (
	"testing"

	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

func TestPeers_duringAnAdoption(t *testing.T) {
	w := newTestEnv(t)
	adopting := func(id uint64) *Renewer {
		o := w.options(id, t.TempDir())
		o.Adopting = true
		r, err := NewRenewer(o)
		must(t, err)
		return r
	}
	one := adopting(1)
	two := adopting(2)
	empty := w.start(3, t.TempDir())
	mustHandshake(t, one, two)
	accepted := pkitest.Shake(t, empty.PeerClient(1), one.PeerServer())
	pkitest.WantError(t, accepted.ServerErr, certificate.ErrWrongHolder, "--adopt-ca")
	dialed := pkitest.Shake(t, one.PeerClient(3), empty.PeerServer())
	pkitest.WantError(t, dialed.ClientErr, certificate.ErrWrongHolder, "--adopt-ca")

	one.Attach(w.member(1))
	must(t, one.CreateCAs(t.Context(), nil))
	w.join(one)
	mustHandshake(t, empty, one)

	// A member that has missed the CAs still reaches one that has restarted with them.
	restarted := w.start(1, one.o.DataDir)
	w.join(restarted)
	mustHandshake(t, two, restarted)
	mustHandshake(t, restarted, two)
}
