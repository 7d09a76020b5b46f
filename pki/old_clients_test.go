package pki

import (
	"bytes"
	"context"
	"os"
	"testing"

	"github.com/conclave-kv/conclave/internal/base/feature"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

// Member 1 has no old flags, and learns from the ledger of those of member 2.
func TestOldAccess_followsTheFlagsOfOtherMembers(t *testing.T) {
	w := newTestEnv(t)
	w.log.level = feature.Adoption
	oldCA := pkitest.NewCompany(t, "old").Cert
	old := &pb.OldAccess{Member: 2, HttpUrls: []string{"http://m2"}, ClientCas: []string{"old"}, ServerCas: [][]byte{oldCA.Raw}}
	first := w.start(1, t.TempDir())
	second := w.start(2, t.TempDir())
	second.o.OldAccess = func() *pb.OldAccess { return old }
	first.Attach(w.member(1))
	removed := &pb.OldAccess{Member: 9, Anonymous: true}
	must(t, first.CreateCAs(t.Context(), []*pb.OldAccess{{Member: 1}, old, removed}))

	out := t.TempDir()
	check := func(stage string, warnings int, hasOldCA bool) {
		t.Helper()
		w.join(first)
		_, online := issueWithChain(t, first, "app")
		offline, err := ClientCAs(first.o.DataDir)
		must(t, err)
		file, err := os.ReadFile(mirrorPath(first.o.DataDir, mirrorClientCA))
		must(t, err)
		for _, text := range [][]byte{online, offline, file} {
			if bytes.Contains(text, certificate.EncodeCertificates(oldCA)) != hasOldCA {
				t.Errorf("%s: ca.pem has the old CA: %v", stage, !hasOldCA)
			}
		}

		must(t, certificate.OutputPaths(out, stage).Write([]byte("certificate"), nil, online, false))
		resp, err := first.Issuer().Revoke(t.Context(), &pb.RevokeRequest{User: "app"})
		if err != nil || len(resp.GetWarnings()) != warnings {
			t.Errorf("%s: warnings %q, %v", stage, resp.GetWarnings(), err)
		}
	}

	check("down", 2, true)
	w.join(second)
	check("certified", 2, true)

	old = &pb.OldAccess{Member: 2, ClientCas: []string{"old"}}
	w.join(second)
	check("client CA only", 1, false)
	_, err := first.Issuer().Revoke(t.Context(), &pb.RevokeRequest{Certificate: oldCA.Raw})
	pkitest.WantError(t, err, certificate.ErrRequest, "--client-crl-file")
	pkitest.WantError(t, err, certificate.ErrRequest, "revoke the user again")

	old = nil
	w.join(second)
	check("finished", 0, false)
	if !Adopted(first.o.DataDir) {
		t.Error("the data directory has no record of the adoption")
	}
}

// A member of an earlier version stops at an unknown field.
func TestOldAccess_waitsForItsLevel(t *testing.T) {
	w := newTestEnv(t)
	r := w.start(1, t.TempDir())
	r.o.OldAccess = func() *pb.OldAccess { return &pb.OldAccess{Member: 1, Anonymous: true} }
	for _, level := range []uint32{feature.Adoption - 1, feature.Adoption} {
		w.log.level = level
		w.join(r)
		if m, _ := r.view().Certified(1); m.GetOldAccess().GetAnonymous() != (level == feature.Adoption) {
			t.Errorf("level %d: %v", level, m)
		}
	}
}

func TestAwaitWork_returnsAtANewLevel(t *testing.T) {
	w := newTestEnv(t)
	w.log.level = feature.Adoption
	r := w.start(1, t.TempDir())
	c := w.member(1)
	ctx, cancel := context.WithTimeout(t.Context(), maxCheckInterval)
	defer cancel()
	r.awaitWork(ctx, c, c.Ledger(), c.Capable(), feature.Adoption-1, 2*maxCheckInterval)
	must(t, ctx.Err())
}
