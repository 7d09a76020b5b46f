package pki

import (
	"context"
	"crypto/x509"
	"fmt"
	"testing"
	"time"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/ledger"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

// recordOf returns a member's record of a certificate.
func recordOf(t *testing.T, r *Renewer, cert *x509.Certificate) *pb.CertificateRecord {
	t.Helper()
	list, err := r.Issuer().List(context.Background(), &pb.ListRequest{})
	must(t, err)
	for _, c := range list.GetCertificates() {
		if c.GetSerial() == cert.SerialNumber.Text(16) {
			return c
		}
	}
	t.Fatalf("%v is not in the inventory", cert.Subject)
	return nil
}

// A member lists the use of a certificate once the member that saw it has reported it.
func TestSeen_onAnyMember(t *testing.T) {
	w := newTestEnv(t)
	members, _ := w.formCluster(2)
	alice := issueTo(t, members[0], "alice")
	c := w.member(1)
	report := func() { members[0].reportSightings(context.Background(), c, c.Ledger()) }

	report()
	if got := recordOf(t, members[1], alice); got.GetSeen() != 0 || !got.GetWatched() || got.GetIssued() != pkitest.Start.Unix() || got.GetGeneration() != 1 {
		t.Fatalf("before its first use: %v", got)
	}

	must(t, members[0].ClientRevoked([]*x509.Certificate{alice}))
	if got := recordOf(t, members[0], alice).GetSeen(); got != w.clock.now().Unix() {
		t.Errorf("the member that sees it says %d", got)
	}

	first := w.clock.now()
	w.clock.advance(reportInterval)
	report()
	if got := recordOf(t, members[1], alice).GetSeen(); got != first.Unix() {
		t.Errorf("another member says %d, want %d", got, first.Unix())
	}

	// A long-lived connection costs one log entry per hour.
	before := w.log.proposals
	for range 2 * int(lastSeenPrecision/reportInterval) {
		w.clock.advance(reportInterval)
		must(t, members[0].ClientRevoked([]*x509.Certificate{alice}))
		report()
	}
	if got := w.log.proposals - before; got < 2 || got > 4 { // the member's own certificates are reported on a separate schedule
		t.Errorf("%d proposals in two hours", got)
	}
}

// The inventory records the requester, and a quota applies across all members.
func TestIssuer_quota(t *testing.T) {
	w := newTestEnv(t)
	members, _ := w.formCluster(2)
	issue := func(r *Renewer, by ledger.Caller, req *pb.IssueRequest) (*x509.Certificate, error) {
		req.Csr = pkitest.NewRequest(t, pkitest.NewKey(t))
		resp, err := r.Issuer().Issue(context.Background(), by, req)
		if err != nil {
			return nil, err
		}
		return certificate.FirstCertificate(resp.GetCertificatePem())
	}

	ci := ledger.Caller{Name: "ci", Within: []*pb.Quota{{Profile: "client", Names: "app-*", Max: 1}}}
	cert, err := issue(members[0], ci, &pb.IssueRequest{Profile: "client", Cn: "app-1"})
	must(t, err)
	if got := recordOf(t, members[1], cert).GetBy(); got != "ci" {
		t.Errorf("issued by %q", got)
	}

	_, err = issue(members[1], ci, &pb.IssueRequest{Profile: "client", Cn: "app-2"})
	pkitest.WantError(t, err, ledger.ErrRejected, "its right is for 1")

	w.clock.advance(certificate.ClientLifetime + time.Second)
	if _, err = issue(members[1], ci, &pb.IssueRequest{Profile: "client", Cn: "app-2"}); err != nil {
		t.Errorf("after the first has expired: %v", err)
	}

	servers := ledger.Caller{Name: "ci", Within: []*pb.Quota{{Profile: "server", Names: "*.example.com", Max: 9}}, Reserved: []string{"m9.example.com", "*.lb.example.com"}}
	for _, host := range []string{"m9.example.com", "M9.example.com.", "a.lb.example.com", "localhost"} {
		_, err = issue(members[0], servers, &pb.IssueRequest{Profile: "server", Cn: host, Hosts: []string{"web.example.com", host}})
		pkitest.WantError(t, err, certificate.ErrRequest, "clients know a member by the name")
	}
	_, err = issue(members[0], servers, &pb.IssueRequest{Profile: "server", Cn: "M9.example.com", Hosts: []string{"web.example.com"}})
	pkitest.WantError(t, err, certificate.ErrRequest, "clients know a member by the name")
	if _, err = issue(members[0], servers, &pb.IssueRequest{Profile: "server", Cn: "web", Hosts: []string{"web.example.com"}}); err != nil {
		t.Error(err)
	}
}

// No caller can fill the inventory, not even root.
func TestIssuer_boundForAll(t *testing.T) {
	w := newTestEnv(t)
	members, _ := w.formCluster(1)
	// Use up the limit of the caller "busy", with 50 records per entry.
	for n := 0; n < maxPerCaller; {
		var list []*pb.Issued
		for ; len(list) < 50; n++ {
			list = append(list, &pb.Issued{Serial: []byte(fmt.Sprint("busy", n)), Profile: "client", Subject: "x", NotAfter: pkitest.Start.Add(time.Hour).Unix(), Generation: 1, By: "busy"})
		}
		cmd, err := ledger.Record(list, pkitest.Start.Unix())
		must(t, err)
		must(t, w.member(1).Propose(context.Background(), cmd))
	}

	issue := func(by string) error {
		_, err := members[0].Issuer().Issue(context.Background(), ledger.Caller{Name: by}, &pb.IssueRequest{Profile: "client", Cn: "x", Csr: pkitest.NewRequest(t, pkitest.NewKey(t))})
		return err
	}

	pkitest.WantError(t, issue("busy"), ledger.ErrRejected, "10000 are possible")
	if err := issue("other"); err != nil {
		t.Error(err)
	}

	w.clock.advance(2 * time.Hour)
	if err := issue("busy"); err != nil {
		t.Errorf("after they have expired: %v", err)
	}
}
