package pki

import (
	"bytes"
	"crypto/x509"
	"strings"
	"testing"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

func TestBundle_followsOtherServerCAs(t *testing.T) {
	w := newTestEnv(t)
	r := w.start(1, t.TempDir())
	r.Attach(w.member(1))
	for _, name := range []string{"first", "replacement"} {
		ca := pkitest.NewCompany(t, name).Cert
		r.o.OtherServerCAs = func() []*x509.Certificate { return []*x509.Certificate{ca} }
		w.join(r)

		_, online := issueWithChain(t, r, "app")
		offline, err := ClientCAs(r.o.DataDir)
		must(t, err)
		login := (&Joins{r: r}).serveLogin(t.Context(), nil, &pb.JoinRequest{Check: ca.Raw}, false).GetIssued().GetCaPem()

		if !bytes.HasSuffix(online, certificate.EncodeCertificates(ca)) {
			t.Errorf("ca.pem lacks the %s CA", name)
		}
		if !bytes.Equal(offline, online) || !bytes.Equal(login, online) {
			t.Errorf("with the %s CA, offline commands or logins get another ca.pem", name)
		}
	}

	if got := r.Issuer().remainingAfterEviction(2); len(got) != 1 || !strings.Contains(got[0], "--sni-cert-file") {
		t.Errorf("an eviction warns: %q", got)
	}
}
