package client

import (
	"crypto/x509"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

func TestHints_wrongDates(t *testing.T) {
	issueAt := func(now time.Time, r certificate.Request) *x509.Certificate {
		r.Now = now
		return pkitest.Issue(t, pkitest.NewCA(t, certificate.AuthorityOptions{TrustDomain: "td", Now: now}), r).Leaf
	}

	member := issueAt(time.Now().AddDate(-1, 0, 0), certificate.Request{Profile: certificate.ProfileServer, Member: 7, Hosts: []string{"m1"}})
	if c := (hints{}).handshakeFailed(x509.CertificateInvalidError{Cert: member, Reason: x509.Expired}); !strings.Contains(c.hint, "CA has probably expired") {
		t.Errorf("the hint for an expired member is %q", c.hint)
	}

	early := issueAt(time.Now().AddDate(1, 0, 0), certificate.Request{Profile: certificate.ProfileClient, CN: "alice"})
	file := pkitest.WriteFile(t, "alice.pem", certificate.EncodeCertificates(early))
	if got := certProblem(clientv3.SecureConfig{Cert: file}); !strings.Contains(got, "is not valid before") {
		t.Errorf("the problem of an early certificate is %q", got)
	}
}
