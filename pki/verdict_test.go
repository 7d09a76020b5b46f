package pki

import (
	"context"
	"testing"
	"time"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
	"github.com/conclave-kv/conclave/pki/verdict"
)

func mustVerify(t *testing.T, text []byte, e verdict.Evidence) *verdict.Verdict {
	t.Helper()
	v, err := verdict.Verify(text, e)
	must(t, err)
	return v
}

// evidenceFrom returns what a member knows about a certificate.
func (w *testEnv) evidenceFrom(r *Renewer, text []byte, authentication, user bool) verdict.Evidence {
	w.t.Helper()
	cert, err := certificate.FirstCertificate(text)
	must(w.t, err)
	resp, err := r.Issuer().Verify(context.Background(), &pb.VerifyRequest{Certificate: cert.Raw})
	must(w.t, err)
	resp.Authentication = authentication
	resp.User = user
	return verdict.Evidence{Now: w.clock.now(), Cluster: resp}
}

func TestJudge_cluster(t *testing.T) {
	w := newTestEnv(t)
	members, _ := w.formCluster(1)
	r := members[0]
	alice := certificate.EncodeCertificates(issueTo(t, r, "alice"))
	v := mustVerify(t, alice, w.evidenceFrom(r, alice, true, true))
	if !v.Good || v.Profile != certificate.ProfileClient || v.Until != pkitest.Start.Add(certificate.ClientLifetime).UTC() {
		t.Errorf("%+v", v)
	}
	pkitest.WantFinding(t, v, "user", verdict.OK, `"alice" exists`)
	pkitest.WantFinding(t, v, "key", verdict.Unknown, "--key-file")

	v = mustVerify(t, alice, w.evidenceFrom(r, alice, true, false))
	pkitest.WantFinding(t, v, "user", verdict.Failed, `user "alice" does not exist`)
	if v.Good {
		t.Error("the certificate is reported as good although its user does not exist")
	}

	for name, own := range map[string][]byte{"peer": certificate.EncodeCertificates(r.ring.Load().peer.leaf()), "server": certificate.EncodeCertificates(r.ring.Load().server.leaf())} {
		e := w.evidenceFrom(r, own, true, false)
		e.For = certificate.Profile(name)
		if v := mustVerify(t, own, e); !v.Good {
			t.Errorf("the %s certificate of a member: %+v", name, v)
		}
		e.For = certificate.ProfileClient
		pkitest.WantFinding(t, mustVerify(t, own, e), "purpose", verdict.Failed, "not for clients: issue one with --profile client")
	}

	// By the wrong CA of the right cluster.
	stray := certificate.EncodeCertificates(pkitest.Issue(t, r.ring.Load().cas.peer, certificate.Request{Profile: certificate.ProfileClient, CN: "alice"}).Leaf)
	pkitest.WantFinding(t, mustVerify(t, stray, w.evidenceFrom(r, stray, true, true)), "signature", verdict.Failed, "peer connections only")
	// Of another cluster with the same secret, and of another secret.
	for words, another := range map[string]*testEnv{"created with the same secret": {t: t, secret: w.secret, clock: w.clock, log: newFakeLog(t), members: map[uint64]bool{1: true}}, "belongs to trust domain": newTestEnv(t)} {
		others, _ := another.formCluster(1)
		foreign := certificate.EncodeCertificates(issueTo(t, others[0], "alice"))
		v := mustVerify(t, foreign, w.evidenceFrom(r, foreign, true, true))
		pkitest.WantFinding(t, v, "signature", verdict.Failed, words)
		if v.Good {
			t.Errorf("a foreign certificate is good: %+v", v)
		}
	}

	e := w.evidenceFrom(r, alice, true, true)
	e.Now = e.Now.Add(time.Hour)
	pkitest.WantFinding(t, mustVerify(t, alice, e), "clock", verdict.Warning, "differs from the member's by 1h0m0s")

	revoke(t, r, &pb.RevokeRequest{User: "alice"})
	pkitest.WantFinding(t, mustVerify(t, alice, w.evidenceFrom(r, alice, true, true)), "revocation", verdict.Failed, "revoked at "+pkitest.Start.UTC().Format(time.RFC3339))
	offline := certificate.EncodeCertificates(pkitest.Issue(t, r.ring.Load().cas.client, certificate.Request{Profile: certificate.ProfileClient, CN: "alice"}).Leaf)
	pkitest.WantFinding(t, mustVerify(t, offline, w.evidenceFrom(r, offline, true, true)), "revocation", verdict.Failed, "rejected by the members: ")
}

func TestJudge_replacedCA(t *testing.T) {
	w := newTestEnv(t)
	r := w.startHosts(1)[0]
	alice := certificate.EncodeCertificates(issueTo(t, r, "alice"))

	if _, err := r.Issuer().RotateCA(context.Background(), nil); err != nil {
		t.Fatal(err)
	}
	w.settle(r)

	v := mustVerify(t, alice, w.evidenceFrom(r, alice, true, true))
	pkitest.WantFinding(t, v, "signature", verdict.Warning, "trusted until it is retired: renew")
	if !v.Good {
		t.Errorf("not good although its CA is not retired: %v", v.Findings)
	}

	if _, err := r.Issuer().RetireCA(context.Background(), &pb.RetireCARequest{Confirmed: true}); err != nil {
		t.Fatal(err)
	}
	w.settle(r)
	v = mustVerify(t, alice, w.evidenceFrom(r, alice, true, true))
	pkitest.WantFinding(t, v, "signature", verdict.Failed, "which the cluster has retired: issue a new certificate")

	fresh := certificate.EncodeCertificates(issueTo(t, r, "alice"))
	pkitest.WantFinding(t, mustVerify(t, fresh, w.evidenceFrom(r, fresh, true, true)), "signature", verdict.OK, "by CA")
}
