package pki

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"strconv"
	"strings"
	"testing"
	"time"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/ledger"
	"github.com/conclave-kv/conclave/pki/pkitest"
	"github.com/conclave-kv/conclave/pki/vault"
)

// issueTo issues a client certificate on a member.
func issueTo(t *testing.T, r *Renewer, user string) *x509.Certificate {
	t.Helper()
	resp, err := r.Issuer().Issue(context.Background(), ledger.Caller{}, &pb.IssueRequest{Profile: "client", Cn: user, Csr: pkitest.NewRequest(t, pkitest.NewKey(t))})
	must(t, err)
	cert, err := certificate.FirstCertificate(resp.GetCertificatePem())
	must(t, err)
	return cert
}

func revoke(t *testing.T, r *Renewer, req *pb.RevokeRequest) []*pb.CertificateRecord {
	t.Helper()
	resp, err := r.Issuer().Revoke(context.Background(), req)
	must(t, err)
	return resp.GetCertificates()
}

func TestRevoke_clientOnEveryMember(t *testing.T) {
	w := newTestEnv(t)
	members, _ := w.formCluster(2)
	one := issueTo(t, members[0], "alice")
	two := issueTo(t, members[0], "alice")

	got := revoke(t, members[0], &pb.RevokeRequest{Serial: one.SerialNumber.Text(16)})
	if len(got) != 1 || got[0].GetSerial() != one.SerialNumber.Text(16) || got[0].GetRevoked() != pkitest.Start.Unix() || got[0].GetSubject() != "alice" {
		t.Fatalf("revoked %v", got)
	}
	if repeated := revoke(t, members[1], &pb.RevokeRequest{Certificate: one.Raw}); len(repeated) != 0 {
		t.Errorf("revoked again: %v", repeated)
	}

	for i, r := range members {
		pkitest.WantError(t, r.verifyClient(tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{one, members[0].ring.Load().roots.clientCA}}}), certificate.ErrRevoked, `user "alice"`, "revoked")
		pkitest.WantError(t, r.ClientRevoked([]*x509.Certificate{one}), certificate.ErrRevoked)
		if err := r.verifyClient(tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{two, members[0].ring.Load().roots.clientCA}}}); err != nil {
			t.Errorf("member %d refuses the other certificate: %v", i+1, err)
		}
	}
}

// A restarted member may admit clients before the goroutine of Run has started.
func TestRevoke_enforcedBeforeRun(t *testing.T) {
	w := newTestEnv(t)
	members, _ := w.formCluster(1)
	cert := issueTo(t, members[0], "alice")
	revoke(t, members[0], &pb.RevokeRequest{User: "alice"})
	restarted := w.start(members[0].o.Member, members[0].o.DataDir)
	restarted.Attach(w.member(restarted.o.Member))
	pkitest.WantError(t, restarted.ClientRevoked([]*x509.Certificate{cert}), certificate.ErrRevoked)
}

func TestRevoke_userHasNewOnesOnly(t *testing.T) {
	w := newTestEnv(t)
	members, _ := w.formCluster(1)
	r := members[0]
	noted := issueTo(t, r, "alice")
	request := certificate.Request{Profile: certificate.ProfileClient, CN: "alice"}
	offline := pkitest.Issue(t, r.ring.Load().cas.client, request).Leaf

	if got := revoke(t, r, &pb.RevokeRequest{User: "alice"}); len(got) != 1 {
		t.Fatalf("revoked %v", got)
	}

	fresh := issueTo(t, r, "alice")
	for name, c := range map[string]*x509.Certificate{"noted": noted, "issued with the secret": offline} {
		if r.checkRevoked(c) == nil {
			t.Errorf("the certificate that was %s is still valid", name)
		}
	}
	if err := r.checkRevoked(fresh); err != nil {
		t.Errorf("a certificate issued since: %v", err)
	}
}

func TestRevoke_memberReissuesItsOwn(t *testing.T) {
	w := newTestEnv(t)
	members, _ := w.formCluster(2)
	one, two := members[0], members[1]
	old := one.ring.Load().peer.leaf()
	state := tls.ConnectionState{PeerCertificates: []*x509.Certificate{old}}

	revoke(t, two, &pb.RevokeRequest{Member: 1})
	pkitest.WantError(t, two.Refusal(state), certificate.ErrRevoked, "member 1")
	pkitest.WantError(t, two.verifyDialled(state, 1), certificate.ErrRevoked)
	if err := two.verifyAccepted(state); err != nil {
		t.Errorf("the handshake fails, and the member does not learn why: %v", err)
	}

	w.join(one)
	fresh := one.ring.Load().peer.leaf()
	if fresh.Equal(old) {
		t.Fatal("the member still uses the revoked certificate")
	}
	must(t, two.Refusal(tls.ConnectionState{PeerCertificates: []*x509.Certificate{fresh}}))
}

// A member that missed the revocation learns of it only when its peers reject it.
func TestRefused_renewsOnce(t *testing.T) {
	w := newTestEnv(t)
	members, _ := w.formCluster(1)
	r := members[0]
	old := r.ring.Load().peer.leaf()

	r.Refused()
	fresh := r.ring.Load().peer.leaf()
	if fresh.Equal(old) {
		t.Fatal("the refused certificate is kept")
	}

	r.Refused()
	if !r.ring.Load().peer.leaf().Equal(fresh) {
		t.Fatal("a second refusal made a third certificate at once")
	}

	w.clock.advance(2 * reissueInterval)
	r.Refused()
	if r.ring.Load().peer.leaf().Equal(fresh) {
		t.Fatal("a later refusal makes no new certificate")
	}
}

func TestRevoke_refusals(t *testing.T) {
	w := newTestEnv(t)
	members, _ := w.formCluster(1)
	r := members[0]
	foreign := pkitest.Issue(t, pkitest.NewCA(t, certificate.AuthorityOptions{}), certificate.Request{Profile: certificate.ProfileClient, CN: "alice"}).Leaf

	for _, c := range []struct {
		req  *pb.RevokeRequest
		says string
	}{
		{&pb.RevokeRequest{}, "--cn"},
		{&pb.RevokeRequest{Serial: "abc"}, "conclave cert list"},
		{&pb.RevokeRequest{Member: 9}, "conclave member list"},
		{&pb.RevokeRequest{Certificate: []byte("x")}, "not a certificate"},
		{&pb.RevokeRequest{Certificate: foreign.Raw}, "of no trust domain"},
	} {
		_, err := r.Issuer().Revoke(context.Background(), c.req)
		pkitest.WantError(t, err, certificate.ErrRequest, c.says)
	}

	if len(w.member(1).Ledger().Revoked()) != 0 {
		t.Fatal("a refused request revoked something")
	}
}

func TestNames_notAfterTheUserWasDeleted(t *testing.T) {
	w := newTestEnv(t)
	members, _ := w.formCluster(1)
	r := members[0]
	cert := issueTo(t, r, "alice")
	if !r.Names(cert) {
		t.Fatal("a new certificate names nobody")
	}

	w.log.l.DeleteUser("alice")
	w.log.view, _ = w.log.l.Freeze()
	if r.Names(cert) {
		t.Error("the certificate still names the user, who was deleted")
	}
	if err := r.checkRevoked(cert); err != nil {
		t.Errorf("the certificate is rejected even without authentication: %v", err)
	}

	if !r.Names(issueTo(t, r, "alice")) {
		t.Error("the new user's certificate names nobody")
	}
}

// The published revocation lists work with openssl.
func TestRevocationList_openssl(t *testing.T) {
	w := newTestEnv(t)
	members, _ := w.formCluster(1)
	r := members[0]
	bad := issueTo(t, r, "alice")
	good := issueTo(t, r, "bob")
	revoke(t, r, &pb.RevokeRequest{Certificate: bad.Raw})

	resp, err := r.Issuer().RevocationList(context.Background(), &pb.RevocationListRequest{})
	must(t, err)
	if resp.GetNextUpdate() != pkitest.Start.Add(certificate.ListLifetime).Unix() {
		t.Errorf("next update %v", time.Unix(resp.GetNextUpdate(), 0))
	}

	var files []string
	for remaining := resp.GetCrlPem(); ; {
		block, next := pem.Decode(remaining)
		if block == nil {
			break
		}
		files = append(files, pkitest.WriteFile(t, "crl.pem", pem.EncodeToMemory(block)))
		remaining = next
	}
	if len(files) != 2 {
		t.Fatalf("%d lists, want one of each CA", len(files))
	}

	ca := pkitest.WriteFile(t, "ca.pem", certificate.EncodeCertificates(r.ring.Load().roots.clientCA))
	verify := func(cert *x509.Certificate) (string, error) {
		return pkitest.OpenSSL(t, "verify", "-crl_check", "-attime", strconv.FormatInt(pkitest.Start.Add(time.Minute).Unix(), 10), "-CAfile", ca,
			"-CRLfile", files[0], pkitest.WriteFile(t, "leaf.pem", certificate.EncodeCertificates(cert)))
	}

	if out, err := verify(good); err != nil {
		t.Errorf("bob: %v\n%s", err, out)
	}
	if out, err := verify(bad); err == nil || !strings.Contains(out, "revoked") {
		t.Errorf("alice: %v\n%s", err, out)
	}
	if r.status(bad) != ledger.Revoked {
		t.Error("not revoked here")
	}
}

func TestNote_enteredByTheMember(t *testing.T) {
	w := newTestEnv(t)
	members, dirs := w.formCluster(1)
	r := members[0]
	revoke(t, r, &pb.RevokeRequest{User: "alice"})
	w.join(r) // the data directory learns of the revocation

	ca, err := ClientAuthority(dirs[0], vault.Keychain{Secret: w.secret})
	must(t, err)
	cert := pkitest.Issue(t, ca, certificate.Request{Profile: certificate.ProfileClient, CN: "alice"}).Leaf
	if r.checkRevoked(cert) == nil {
		t.Fatal("an unrecorded certificate is accepted")
	}

	must(t, Note(dirs[0], certificate.ProfileClient, cert, nil))
	w.join(r)
	must(t, r.checkRevoked(cert))

	proposals := w.log.proposals
	w.join(r)
	if w.log.proposals != proposals {
		t.Error("the note was proposed again")
	}
}
