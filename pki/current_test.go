package pki

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"errors"
	"slices"
	"testing"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

// In these tests a member has applied a change, but Run has not adopted it, as on a slow or full disk.

func TestCurrent_rotatedAndRetiredCA(t *testing.T) {
	m := newTestEnv(t).startHosts(2)
	alice, _ := issueUserCert(t, m[0], "alice")
	if _, err := m[0].Issuer().RotateCA(t.Context(), nil); err != nil {
		t.Fatal(err)
	}

	bob, rootCAs := issueUserCert(t, m[0], "bob")
	if err := errors.Join(dialClientPort(t, m[1], alice, rootCAs), dialClientPort(t, m[1], bob, rootCAs)); err != nil {
		t.Errorf("after the rotation: %v", err)
	}

	if _, err := m[1].Issuer().Revoke(t.Context(), &pb.RevokeRequest{Certificate: bob.Leaf.Raw}); err != nil {
		t.Errorf("revoke a certificate of the new CA: %v", err)
	}

	if _, err := m[0].Issuer().RetireCA(t.Context(), &pb.RetireCARequest{Confirmed: true}); err != nil {
		t.Fatal(err)
	}
	if dialClientPort(t, m[1], alice, rootCAs) == nil {
		t.Error("a certificate of the retired CA is accepted")
	}
	pkitest.WantError(t, m[1].ClientRevoked([]*x509.Certificate{alice.Leaf}), certificate.ErrRevoked, "retired CA")
}

func TestCurrent_rotatedSecret(t *testing.T) {
	w := newTestEnv(t)
	m := w.startHosts(2)
	if _, err := m[0].Issuer().RotateSecret(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	h := pkitest.Shake(t, w.start(3, t.TempDir()).PeerClient(2), m[1].PeerServer())
	pkitest.WantError(t, h.ServerErr, certificate.ErrForeign, "no longer accepted")
}

func TestCurrent_eviction(t *testing.T) {
	t.Parallel()
	p := newJoinCluster(t, 3)
	m := p.members
	root, rootCAs := issueUserCert(t, m[0], "root")
	stolen := m[2].ring.Load().cas.client
	if _, err := m[0].Issuer().Evict(t.Context(), &pb.EvictRequest{Member: 3, Confirmed: true}); err != nil {
		t.Fatal(err)
	}

	if dialClientPort(t, m[1], signAs(t, stolen, root.Leaf, nil), rootCAs) == nil {
		t.Error("a certificate that the evicted host signed is accepted")
	}
	if err := dialClientPort(t, m[1], root, rootCAs); err != nil {
		t.Errorf("a certificate in the inventory: %v", err)
	}

	token, err := m[1].Issuer().CreateJoinToken(t.Context(), &pb.CreateJoinTokenRequest{User: "bob", Key: make([]byte, ed25519.PublicKeySize)})
	must(t, err)
	config, err := p.joins[1].TLS()
	must(t, err)
	presented, err := x509.ParseCertificate(config.Certificates[0].Certificate[1])
	must(t, err)
	if presented.Equal(stolen.Certificate()) || !slices.EqualFunc(token.GetCaKeys(), [][]byte{caKeyOf(presented)}, bytes.Equal) {
		t.Error("a new join token does not trust exactly the new CA")
	}
}

func TestCurrent_olderLedgerIsIgnored(t *testing.T) {
	w := newTestEnv(t)
	r := w.startHosts(1)[0]
	alice, _ := issueUserCert(t, r, "alice")
	before := r.view()

	_, rotateErr := r.Issuer().RotateCA(t.Context(), nil)
	_, retireErr := r.Issuer().RetireCA(t.Context(), &pb.RetireCARequest{Confirmed: true})
	must(t, errors.Join(rotateErr, retireErr))
	w.settle(r)

	w.log.view = before
	pkitest.WantError(t, r.ClientRevoked([]*x509.Certificate{alice.Leaf}), certificate.ErrRevoked, "retired CA")
}
