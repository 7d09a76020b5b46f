package pki

import (
	"bytes"
	"os"
	"testing"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

// Member 1 has no old flags, and learns from the ledger of those of member 2.
func TestOldAccess_followsTheFlagsOfOtherMembers(t *testing.T) {
	w := newTestEnv(t)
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
