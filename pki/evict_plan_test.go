package pki

import (
	"crypto/x509"
	"slices"
	"strings"
	"testing"
	"time"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/ledger"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

// requestWith requests a client certificate from a member, authenticated by another certificate.
func requestWith(t *testing.T, r *Renewer, parent *x509.Certificate, user string) *x509.Certificate {
	t.Helper()
	resp, err := r.Issuer().Issue(t.Context(), ledger.Caller{Name: parent.Subject.CommonName, Serial: parent.SerialNumber.Bytes()},
		&pb.IssueRequest{Profile: "client", Cn: user, Csr: pkitest.NewRequest(t, pkitest.NewKey(t))})
	must(t, err)
	cert, err := certificate.FirstCertificate(resp.GetCertificatePem())
	must(t, err)
	return cert
}

// evictThirdMember evicts member 3 through member 1.
func evictThirdMember(t *testing.T, m []*Renewer, req *pb.EvictRequest) *pb.EvictResponse {
	t.Helper()
	req.Member = 3
	req.Confirmed = true
	resp, err := m[0].Issuer().Evict(t.Context(), req)
	must(t, err)
	return resp
}

func serialOf(c *x509.Certificate) string { return c.SerialNumber.Text(16) }

func TestEvict_revokesOfflineCertificatesAndRenewals(t *testing.T) {
	t.Parallel()
	w := newTestEnv(t)
	m := w.startHosts(3)
	admin := issueOffline(t, m[0], "admin", 0)
	stolen := issueOffline(t, m[2], "root", 0)
	kept := issueOffline(t, m[2], "app", 0)
	w.settle(m...)

	renewed := requestWith(t, m[0], requestWith(t, m[1], stolen, "root"), "root")
	keptRenewed := requestWith(t, m[0], kept, "app")
	unreported := []*x509.Certificate{issueOffline(t, m[1], "late", time.Hour), issueOffline(t, m[2], "late", 0)}

	resp := evictThirdMember(t, m, &pb.EvictRequest{Caller: admin.Raw, Keep: []string{serialOf(kept)}})
	wantSerials(t, "stay valid", resp.GetRenew(), admin, kept, keptRenewed)
	if list := resp.GetRevoked(); len(list) != 3 || !slices.ContainsFunc(list, func(c *pb.CertificateRecord) bool {
		return c.GetSerial() == serialOf(stolen) && c.GetIssuedOn().GetMember() == 3 && c.GetBy() == bySecret
	}) {
		t.Errorf("revoked: %v", list)
	}

	w.settle(m[:2]...)
	if err := m[2].recordNotes(t.Context(), w.member(3)); err != nil { // before its connections close
		t.Fatal(err)
	}
	wantStatus(t, m[0], ledger.Revoked, "from the evicted host", stolen, renewed)
	wantStatus(t, m[0], ledger.Revoked, "reported after the eviction", unreported...)

	fresh := issueOffline(t, m[1], "root", 0)
	w.settle(m[:2]...)
	wantStatus(t, m[0], ledger.Valid, "kept, or from another host", admin, kept, keptRenewed, fresh)
}

func TestEvict_followsRequests(t *testing.T) {
	t.Parallel()
	w := newTestEnv(t)
	m := w.startHosts(3)
	admin := issueOffline(t, m[0], "root", 0)
	stolen := issueOffline(t, m[2], "root", 0)
	w.settle(m...)

	hidden := issueOffline(t, m[2], "root", 0) // never reported
	signed := requestWith(t, m[2], admin, "alice")
	exposed := []*x509.Certificate{
		stolen, signed, requestWith(t, m[0], signed, "alice"), requestWith(t, m[0], stolen, "other"), requestWith(t, m[0], hidden, "root"),
	}
	safe := []*x509.Certificate{admin, requestWith(t, m[1], admin, "root"), requestWith(t, m[1], admin, "bob")}

	proposals := w.log.proposals
	wantSerials(t, "revoked", evictThirdMember(t, m, &pb.EvictRequest{Caller: admin.Raw}).GetRevoked(), exposed...)
	if n := w.log.proposals - proposals; n != 1 {
		t.Errorf("the eviction took %d log entries, want 1", n)
	}

	wantStatus(t, m[0], ledger.Revoked, "exposed", exposed...)
	wantStatus(t, m[0], ledger.Valid, "not exposed", safe...)
}

func TestEvict_followsRenewalsBeyondTheInventory(t *testing.T) {
	t.Parallel()
	w := newTestEnv(t)
	m := w.startHosts(3)
	first := issueOffline(t, m[2], "root", 0)
	safe := issueOffline(t, m[0], "root", 0)
	w.settle(m...)

	stolen := first
	for range 5 {
		w.clock.advance(60 * 24 * time.Hour)
		w.settle(m...)
		stolen = requestWith(t, m[0], stolen, "root")
		safe = requestWith(t, m[0], safe, "root")
	}
	if w.log.view.Record(first.SerialNumber.Bytes()) != nil {
		t.Fatal("the first certificate is still in the inventory")
	}

	evictThirdMember(t, m, &pb.EvictRequest{Caller: safe.Raw})
	wantStatus(t, m[0], ledger.Revoked, "renewed from the evicted host's", stolen)
	wantStatus(t, m[0], ledger.Valid, "renewed from another host's", safe)
}

func TestEvict_ownCertificate(t *testing.T) {
	t.Parallel()
	for _, reported := range []bool{true, false} {
		w := newTestEnv(t)
		m := w.startHosts(3)
		own := issueOffline(t, m[2], "root", 0)
		if reported {
			w.settle(m...)
		}

		_, err := m[0].Issuer().Evict(t.Context(), &pb.EvictRequest{Member: 3, Confirmed: true, Caller: own.Raw})
		pkitest.WantError(t, err, certificate.ErrRequest, serialOf(own), "--keep")
		_, err = m[0].Issuer().Evict(t.Context(), &pb.EvictRequest{Member: 3, Confirmed: true, Keep: []string{"abc"}})
		pkitest.WantError(t, err, certificate.ErrRequest, "--keep abc")
		if len(w.log.view.Generations()) != 1 {
			t.Fatal("a refused eviction replaced the CAs")
		}

		evictThirdMember(t, m, &pb.EvictRequest{Caller: own.Raw, Keep: []string{serialOf(own)}})
		w.settle(m[:2]...)
		wantStatus(t, m[0], ledger.Valid, "kept", own)

		if resp := evictThirdMember(t, m, &pb.EvictRequest{Caller: own.Raw, RevokeOwn: true}); resp.GetOwn() != serialOf(own) {
			t.Errorf("own certificate: %q", resp.GetOwn())
		}
		wantStatus(t, m[0], ledger.Revoked, "no longer kept", own)
	}
}

// Version 0.2.0 did not record on which host a certificate was issued.
func TestEvict_certificatesOfUnknownHosts(t *testing.T) {
	w := newTestEnv(t)
	m := w.startHosts(3)
	issueLegacy := func(user, by string) *x509.Certificate {
		cert := pkitest.Issue(t, m[0].ring.Load().cas.client, certificate.Request{Profile: certificate.ProfileClient, CN: user}).Leaf
		if err := m[0].proposeRecords(t.Context(), w.member(1), []*pb.Issued{record(cert, certificate.ProfileClient, 1, by)}); err != nil {
			t.Fatal(err)
		}
		return cert
	}

	own := issueLegacy("root", bySecret)
	offline := issueLegacy("admin", bySecret)
	renewal := issueLegacy("admin", "admin")
	online := issueLegacy("app", "root")

	resp := evictThirdMember(t, m, &pb.EvictRequest{Caller: own.Raw})
	wantSerials(t, "revoked", resp.GetRevoked(), offline, renewal)
	wantStatus(t, m[0], ledger.Revoked, "may be from the host", offline, renewal)
	wantStatus(t, m[0], ledger.Valid, "the caller's, and one that a user requested", own, online)
	if !strings.Contains(strings.Join(resp.GetWarnings(), ""), serialOf(own)) {
		t.Errorf("no warning names the caller's certificate: %q", resp.GetWarnings())
	}

	evictThirdMember(t, m, &pb.EvictRequest{Caller: own.Raw, RevokeOwn: true})
	wantStatus(t, m[0], ledger.Revoked, "after following the warning", own)
}

func TestList_showsRetiredCAs(t *testing.T) {
	w := newTestEnv(t)
	m := w.startHosts(1)
	cert := issueTo(t, m[0], "alice")

	if _, err := m[0].Issuer().RotateCA(t.Context(), &pb.RotateCARequest{}); err != nil {
		t.Fatal(err)
	}
	if _, err := m[0].Issuer().RetireCA(t.Context(), &pb.RetireCARequest{Confirmed: true}); err != nil {
		t.Fatal(err)
	}

	list, err := m[0].Issuer().List(t.Context(), &pb.ListRequest{})
	if err != nil || !slices.ContainsFunc(list.GetCertificates(), func(c *pb.CertificateRecord) bool {
		return c.GetSerial() == serialOf(cert) && c.GetRejected() == "ca-retired"
	}) {
		t.Errorf("%v, %v", list, err)
	}
	if n := m[0].trustStatus(w.log.view).GetCas()[0].GetCertificates(); n != 0 {
		t.Errorf("the retired CA has %d valid certificates", n)
	}
}
