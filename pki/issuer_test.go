package pki

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/base/durable"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/ledger"
	"github.com/conclave-kv/conclave/pki/pkitest"
	"github.com/conclave-kv/conclave/pki/vault"
)

func TestIssuer_client(t *testing.T) {
	w := newTestEnv(t)
	members, _ := w.formCluster(1)
	resp, err := members[0].Issuer().Issue(context.Background(), ledger.Caller{}, &pb.IssueRequest{
		Profile: "client", Cn: "admin", Csr: pkitest.NewRequest(t, pkitest.NewKey(t)), LifetimeSeconds: 3600,
	})
	must(t, err)

	block, _ := pem.Decode(resp.GetCertificatePem())
	cert, err := x509.ParseCertificate(block.Bytes)
	must(t, err)
	ca, err := certificate.FirstCertificate(resp.GetCaPem())
	must(t, err)

	pkitest.Strict(t, "sslclient", ca, cert)
	if cert.NotAfter.Unix() != resp.GetNotAfter() || !cert.NotAfter.Equal(pkitest.Start.Add(time.Hour)) || cert.SerialNumber.Text(16) != resp.GetSerial() {
		t.Fatalf("the certificate expires at %v; response %v", cert.NotAfter, resp)
	}

	for _, i := range w.member(1).Ledger().Issued() {
		if string(i.GetSerial()) == string(cert.SerialNumber.Bytes()) {
			if i.GetProfile() != "client" || i.GetSubject() != "admin" || i.GetNotAfter() != resp.GetNotAfter() {
				t.Fatalf("record %v", i)
			}
			return
		}
	}
	t.Fatal("not in the inventory")
}

func TestIssuer_refusals(t *testing.T) {
	w := newTestEnv(t)
	fresh := w.start(1, t.TempDir())
	csr := pkitest.NewRequest(t, pkitest.NewKey(t))
	issue := func(r *Renewer, req *pb.IssueRequest) error {
		if req.Csr == nil {
			req.Csr = csr
		}
		_, err := r.Issuer().Issue(context.Background(), ledger.Caller{}, req)
		return err
	}

	pkitest.WantError(t, issue(fresh, &pb.IssueRequest{Profile: "client", Cn: "a"}), ErrNoIssuer)
	members, dirs := w.formCluster(1)
	member := members[0]
	before := len(w.member(1).Ledger().Issued())

	pkitest.WantError(t, issue(member, &pb.IssueRequest{Profile: "peer", Cn: "a", Hosts: []string{"h"}}), ErrPeerProfile, "--cluster-secret-file")
	pkitest.WantError(t, issue(member, &pb.IssueRequest{Profile: "ca", Cn: "a"}), certificate.ErrRequest, "--profile")
	pkitest.WantError(t, issue(member, &pb.IssueRequest{Profile: "client"}), certificate.ErrRequest, "--cn")
	pkitest.WantError(t, issue(member, &pb.IssueRequest{Profile: "client", Cn: "a", Csr: []byte("x")}), certificate.ErrRequest, "CSR")
	pkitest.WantError(t, issue(member, &pb.IssueRequest{Profile: "client", Cn: "a", LifetimeSeconds: -1}), certificate.ErrRequest, "--lifetime")
	pkitest.WantError(t, issue(member, &pb.IssueRequest{Profile: "client", Cn: "a", LifetimeSeconds: 1 << 62}), certificate.ErrRequest, "--lifetime")
	pkitest.WantError(t, issue(member, &pb.IssueRequest{Profile: "client", Cn: "a", Hosts: []string{"h"}}), certificate.ErrRequest, "--hosts")
	if after := len(w.member(1).Ledger().Issued()); after != before {
		t.Fatal("a refused certificate is in the inventory")
	}

	w.log.fail(errors.New("no leader"))
	pkitest.WantError(t, issue(member, &pb.IssueRequest{Profile: "client", Cn: "a"}), nil, "no leader")
	w.log.fail(ledger.ErrRejected)
	pkitest.WantError(t, issue(member, &pb.IssueRequest{Profile: "client", Cn: "a"}), ledger.ErrRejected)

	o := w.options(1, dirs[0])
	o.Secret = nil
	keyless, err := NewRenewer(o)
	must(t, err)
	pkitest.WantError(t, issue(keyless, &pb.IssueRequest{Profile: "client", Cn: "a"}), ErrNoIssuer)
}

func TestOffline_clientCertificateOpensTheClientPort(t *testing.T) {
	w := newTestEnv(t)
	members, dirs := w.formCluster(1)
	clientCA, err := ClientAuthority(dirs[0], vault.Keychain{Secret: w.secret})
	must(t, err)
	admin := pkitest.Issue(t, clientCA, certificate.Request{Profile: certificate.ProfileClient, CN: "admin"})
	h := pkitest.Shake(t, pkitest.Outsider(admin), members[0].ClientServer())
	if h.ClientErr != nil || h.ServerErr != nil {
		t.Fatalf("%v, %v", h.ClientErr, h.ServerErr)
	}

	peerCA, err := PeerAuthority(dirs[0], vault.Keychain{Secret: w.secret})
	must(t, err)
	peerCert := pkitest.Issue(t, peerCA, certificate.Request{Profile: certificate.ProfilePeer, Member: 2, Hosts: []string{"h"}})
	if h := pkitest.Shake(t, pkitest.Outsider(peerCert), members[0].PeerServer()); h.ServerErr != nil {
		t.Fatal(h.ServerErr)
	}
}

func TestOffline_refusals(t *testing.T) {
	w := newTestEnv(t)
	_, dirs := w.formCluster(1)
	empty := t.TempDir()
	_, err := ClientAuthority(empty, vault.Keychain{Secret: w.secret})
	pkitest.WantError(t, err, ErrNoMirror, "--data-dir "+empty)

	otherSecret := pkitest.NewSecret(t)
	_, err = ClientAuthority(dirs[0], vault.Keychain{Secret: otherSecret})
	pkitest.WantError(t, err, vault.ErrSecretFile, otherSecret.TrustDomain(), w.secret.TrustDomain())
	// Same trust domain, another seal key: not possible by accident, and refused.
	forged, err := vault.NewSecretOf(w.secret.TrustDomain(), pkitest.Start)
	must(t, err)
	_, err = ClientAuthority(dirs[0], vault.Keychain{Secret: forged})
	pkitest.WantError(t, err, vault.ErrUnseal, "--cluster-secret-file")

	must(t, durable.WriteChecked(mirrorPath(dirs[0], mirrorFile), []byte{0xff}, 0o600))
	_, err = ClientAuthority(dirs[0], vault.Keychain{Secret: w.secret})
	pkitest.WantError(t, err, nil, "--data-dir "+dirs[0], "damaged")
}
