package pki

import (
	"bytes"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/ledger"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

// issueUnder generates a key, and signs its certificate with the company's CA. It is a CA certificate
// unless edit changes that.
func issueUnder(t *testing.T, c pkitest.Company, edit func(*x509.Certificate)) (*x509.Certificate, crypto.Signer) {
	t.Helper()
	key := pkitest.NewKey(t)
	return c.Sign(t, key.Public(), func(cert *x509.Certificate) {
		cert.NotAfter = pkitest.Start.Add(certificate.CALifetime)
		cert.MaxPathLenZero = true
		if edit != nil {
			edit(cert)
		}
	}), key
}

// newIntermediate creates an intermediate CA under the company's root.
func newIntermediate(t *testing.T, c pkitest.Company, edit func(*x509.Certificate)) *certificate.Authority {
	t.Helper()
	cert, key := issueUnder(t, c, edit)
	a, err := certificate.JoinAuthority(cert, key, "", c.Cert)
	must(t, err)
	return a
}

// longLivedCompany has a root that outlives the CAs below it.
func longLivedCompany(t *testing.T) pkitest.Company {
	t.Helper()
	c := pkitest.Company{Key: pkitest.NewKey(t)}
	c.Cert = c.Sign(t, c.Key.Public(), func(cert *x509.Certificate) {
		cert.Subject.CommonName = "company"
		cert.NotAfter = pkitest.Start.Add(2 * certificate.CALifetime)
	})
	return c
}

func rotateTo(r *Renewer, ca *certificate.Authority) (*pb.TrustResponse, error) {
	own, err := OwnCA(ca)
	if err != nil {
		return nil, err
	}
	return r.Issuer().RotateCA(context.Background(), &pb.RotateCARequest{ClientCa: own})
}

// issueWithChain issues a user's certificate, and returns it with its chain, and the CA bundle.
func issueWithChain(t *testing.T, r *Renewer, name string) (cert tls.Certificate, caPEM []byte) {
	t.Helper()
	key := pkitest.NewKey(t)
	resp, err := r.Issuer().Issue(context.Background(), ledger.Caller{}, &pb.IssueRequest{Profile: "client", Cn: name, Csr: pkitest.NewRequest(t, key)})
	must(t, err)
	certs, err := certificate.ParseCertificates(resp.GetCertificatePem())
	must(t, err)
	return tls.Certificate{Certificate: rawOf(certs), PrivateKey: key, Leaf: certs[0]}, resp.GetCaPem()
}

func poolOf(t *testing.T, text []byte) *x509.CertPool {
	t.Helper()
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		t.Fatal("no CA in it")
	}
	return pool
}

func retire(t *testing.T, r *Renewer) {
	t.Helper()
	if _, err := r.Issuer().RetireCA(context.Background(), &pb.RetireCARequest{Confirmed: true}); err != nil {
		t.Fatal(err)
	}
}

// From the cluster's own CA to one of the company, and back.
func TestRotateCA_belowCompanyRoot(t *testing.T) {
	t.Parallel()
	w := newTestEnv(t)
	m := w.startHosts(2)
	company := longLivedCompany(t)
	root := poolOf(t, certificate.EncodeCertificates(company.Cert))
	alice, aliceTrusts := issueUserCert(t, m[0], "alice")

	ca := newIntermediate(t, company, nil)
	status, err := rotateTo(m[0], ca)
	if err != nil || len(status.GetWarnings()) != 0 || status.GetCas()[1].GetRoot() != "company" {
		t.Fatalf("%v, %v", status, err)
	}
	_, err = rotateTo(m[1], ca)
	pkitest.WantError(t, err, certificate.ErrRequest, "signs for clients and servers already")

	// During the rotation, certificates of both CAs are accepted.
	w.settle(m...)
	bob, bobTrusts := issueWithChain(t, m[1], "bob")
	for _, r := range m {
		wantPeersConnect(t, m[0], m[1])
		must(t, errors.Join(dialClientPort(t, r, alice, aliceTrusts), dialClientPort(t, r, bob, poolOf(t, bobTrusts))))
	}

	// Once the previous CA is retired, clients need to trust only the company's root.
	retire(t, m[0])
	w.settle(m...)
	for _, r := range m {
		if err := dialClientPort(t, r, bob, root); err != nil {
			t.Fatalf("a client that trusts only the root: %v", err)
		}
		server := r.ring.Load().server
		pkitest.Strict(t, "sslserver", company.Cert, server.leaf(), ca.Certificate())
		if len(server.tls.Certificate) != 2 {
			t.Fatalf("member %x shows %d certificates", r.o.Member, len(server.tls.Certificate))
		}
	}

	pkitest.Strict(t, "sslclient", company.Cert, bob.Leaf, ca.Certificate())
	if _, trusts := issueWithChain(t, m[0], "carol"); string(trusts) != string(certificate.EncodeCertificates(company.Cert)) {
		t.Fatalf("the CA bundle is %s", trusts)
	}
	if trusts, err := ClientCAs(m[0].o.DataDir); err != nil || string(trusts) != string(certificate.EncodeCertificates(company.Cert)) {
		t.Fatalf("the CA bundle is %s (%v)", trusts, err)
	}

	list, err := m[0].Issuer().RevocationList(context.Background(), nil)
	must(t, err)
	if _, err := certificate.ParseRevocations(list.GetCrlPem()); err != nil {
		t.Fatal(err)
	}

	// After a restart, with what is on disk.
	restarted := w.run(m[1].o)
	w.join(restarted)
	must(t, dialClientPort(t, restarted, bob, root))

	// The next rotation returns to CAs that the cluster generates.
	if _, err := m[0].Issuer().RotateCA(context.Background(), nil); err != nil {
		t.Fatal(err)
	}
	w.settle(m...)
	dora, doraTrusts := issueWithChain(t, m[0], "dora")
	must(t, errors.Join(dialClientPort(t, m[0], bob, root), dialClientPort(t, m[0], dora, poolOf(t, doraTrusts))))

	retire(t, m[0])
	w.settle(m...)
	must(t, dialClientPort(t, m[0], dora, poolOf(t, doraTrusts)))
	if dialClientPort(t, m[0], bob, poolOf(t, doraTrusts)) == nil {
		t.Fatal("the client port accepts a certificate of a retired CA")
	}

	if _, err := rotateTo(m[0], ca); err == nil {
		t.Fatal("the CA of an earlier generation came back")
	} else {
		pkitest.WantError(t, err, certificate.ErrRequest, "has the key of CA generation 2", "--csr")
	}
}

// Rotates through intermediate CAs of the same root, one for each common key type.
func TestRotateCA_keysOfCompanies(t *testing.T) {
	t.Parallel()
	w := newTestEnv(t)
	m := w.startHosts(1)
	company := longLivedCompany(t)

	ofRSA, err := rsa.GenerateKey(rand.Reader, 2048)
	must(t, err)
	ofP384, err := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	must(t, err)
	_, ofEd25519, err := ed25519.GenerateKey(rand.Reader)
	must(t, err)

	for i, key := range []crypto.Signer{ofRSA, ofP384, ofEd25519} {
		cert := company.Sign(t, key.Public(), func(c *x509.Certificate) { c.NotAfter = pkitest.Start.Add(certificate.CALifetime) })
		ca, err := certificate.JoinAuthority(cert, key, "", company.Cert)
		must(t, err)
		if _, err := rotateTo(m[0], ca); err != nil {
			t.Fatalf("%T: %v", key, err)
		}
		w.settle(m...)

		alice, trusts := issueWithChain(t, m[0], "alice")
		if i > 0 && string(trusts) != string(certificate.EncodeCertificates(company.Cert)) {
			t.Fatalf("the root is there more than once: %s", trusts)
		}

		retire(t, m[0])
		w.settle(m...)
		if err := dialClientPort(t, m[0], alice, poolOf(t, certificate.EncodeCertificates(company.Cert))); err != nil {
			t.Fatalf("%T: %v", key, err)
		}
		pkitest.Strict(t, "sslserver", company.Cert, m[0].ring.Load().server.leaf(), cert)
	}
}

// Other certificates under the company's root are rejected.
func TestRotateCA_companyCAGrantsNoAccess(t *testing.T) {
	w := newTestEnv(t)
	m := w.startHosts(1)
	company := longLivedCompany(t)
	ca := newIntermediate(t, company, func(c *x509.Certificate) { c.MaxPathLenZero = false })
	if _, err := rotateTo(m[0], ca); err != nil {
		t.Fatal(err)
	}
	w.settle(m...)
	retire(t, m[0])
	w.settle(m...)

	roots := poolOf(t, certificate.EncodeCertificates(company.Cert))
	root, err := certificate.JoinAuthority(company.Cert, company.Key, "")
	must(t, err)

	rootCertFrom := func(issuer *certificate.Authority, intermediates ...*x509.Certificate) tls.Certificate {
		t.Helper()
		var err error
		if issuer, err = certificate.JoinAuthority(issuer.Certificate(), pkitest.KeyOf(t, issuer), w.secret.TrustDomain()); err != nil {
			t.Fatal(err)
		}
		cert := pkitest.Issue(t, issuer, certificate.Request{Profile: certificate.ProfileClient, CN: "root"})
		cert.Certificate = append(cert.Certificate, rawOf(intermediates)...)
		return cert
	}

	must(t, dialClientPort(t, m[0], rootCertFrom(ca, ca.Certificate()), roots))
	sibling := newIntermediate(t, company, func(c *x509.Certificate) { c.Subject.CommonName = "another department" })
	parent := companyOf(t, ca)
	below := newIntermediate(t, parent, func(c *x509.Certificate) { c.Subject.CommonName = "below" })

	for name, cert := range map[string]tls.Certificate{
		"by the root":              rootCertFrom(root),
		"by another department":    rootCertFrom(sibling, sibling.Certificate()),
		"by a CA below that of it": rootCertFrom(below, below.Certificate(), ca.Certificate()),
	} {
		if dialClientPort(t, m[0], cert, roots) == nil {
			t.Errorf("the client port accepts a certificate signed %s", name)
		}
	}
}

// companyOf lets a CA certify others.
func companyOf(t *testing.T, a *certificate.Authority) pkitest.Company {
	return pkitest.Company{Cert: a.Certificate(), Key: pkitest.KeyOf(t, a)}
}

// A stolen host had the key of the company's CA, so clients must stop trusting the root.
func TestEvict_ownCA(t *testing.T) {
	t.Parallel()
	w := newTestEnv(t)
	m := w.startHosts(2)
	company := longLivedCompany(t)
	if _, err := rotateTo(m[0], newIntermediate(t, company, nil)); err != nil {
		t.Fatal(err)
	}
	w.settle(m...)
	retire(t, m[0])
	w.settle(m...)

	alice, root := issueWithChain(t, m[0], "alice")
	resp, err := m[0].Issuer().Evict(context.Background(), &pb.EvictRequest{Member: 2, Confirmed: true})
	if err != nil || len(resp.GetRenew()) != 1 || resp.GetTrust().GetCas()[2].GetRoot() != "" {
		t.Fatalf("%v, %v", resp, err)
	}
	w.settle(m[0])
	must(t, dialClientPort(t, m[0], alice, poolOf(t, root)))

	retire(t, m[0])
	w.settle(m[0])
	bob, trusts := issueWithChain(t, m[0], "bob")
	must(t, dialClientPort(t, m[0], bob, poolOf(t, trusts)))
	if bytes.Contains(trusts, root) || dialClientPort(t, m[0], alice, poolOf(t, trusts)) == nil {
		t.Fatal("the company's CA is still trusted")
	}
}

// An unsuitable CA or chain is reported before anything changes.
func TestRotateCA_refusesOwnCA(t *testing.T) {
	w := newTestEnv(t)
	m := w.startHosts(1)
	company := longLivedCompany(t)

	weak, err := rsa.GenerateKey(rand.Reader, 1024) //nolint:gosec // to be refused
	must(t, err)
	department, err := asn1.Marshal(pkix.Name{Organization: []string{"Example"}}.ToRDNSequence())
	must(t, err)
	// The DER of a name constraints extension whose only permitted subtree is a directoryName.
	subjects := slices.Concat([]byte{0x30, byte(len(department) + 6), 0xa0, byte(len(department) + 4), 0x30, byte(len(department) + 2), 0xa4, byte(len(department))}, department)

	withEditedCert := func(edit func(*x509.Certificate)) func(*pb.OwnCA) {
		return func(own *pb.OwnCA) {
			cert, key := issueUnder(t, company, edit)
			keyDER, err := x509.MarshalPKCS8PrivateKey(key)
			must(t, err)
			proto.Reset(own)
			proto.Merge(own, &pb.OwnCA{Certificate: cert.Raw, Issuers: [][]byte{company.Cert.Raw}, Key: keyDER})
		}
	}

	for name, c := range map[string]struct {
		spoil func(*pb.OwnCA)
		want  string
	}{
		"nothing in it":     {func(own *pb.OwnCA) { proto.Reset(own) }, "damaged"},
		"damaged":           {func(own *pb.OwnCA) { own.Certificate = own.GetCertificate()[:99] }, "damaged"},
		"no key":            {func(own *pb.OwnCA) { own.Key = nil }, "not a PKCS#8 private key"},
		"another key":       {func(own *pb.OwnCA) { own.Key, _ = x509.MarshalPKCS8PrivateKey(pkitest.NewKey(t)) }, "does not belong"},
		"no root":           {func(own *pb.OwnCA) { own.Issuers = nil }, `the CA "company", which has issued`},
		"too many above it": {func(own *pb.OwnCA) { own.Issuers = make([][]byte, 9) }, "9 CAs are above it"},
		"the root itself":   {func(own *pb.OwnCA) { own.Certificate = company.Cert.Raw }, "is a root"},
		"no CA": {withEditedCert(func(c *x509.Certificate) {
			c.IsCA = false
			c.MaxPathLenZero = false
			c.KeyUsage = x509.KeyUsageDigitalSignature
		}), "not that of a CA"},
		"signs no lists":   {withEditedCert(func(c *x509.Certificate) { c.KeyUsage = x509.KeyUsageCertSign }), "cRLSign"},
		"ended":            {withEditedCert(func(c *x509.Certificate) { c.NotAfter = pkitest.Start.Add(-time.Minute) }), "expired at"},
		"ends soon":        {withEditedCert(func(c *x509.Certificate) { c.NotAfter = pkitest.Start.Add(certificate.ClientLifetime - time.Hour) }), "signed for longer"},
		"for servers only": {withEditedCert(func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth} }), "forbids the certificates of clients"},
		"other URIs":       {withEditedCert(func(c *x509.Certificate) { c.PermittedURIDomains = []string{"example.com"} }), "forbids the certificates of clients"},
		"other hosts":      {withEditedCert(func(c *x509.Certificate) { c.PermittedDNSDomains = []string{"example.com"} }), "forbids the certificates of members"},
		"certain subjects": {withEditedCert(func(c *x509.Certificate) {
			c.ExtraExtensions = []pkix.Extension{{Id: oidNameConstraints, Value: subjects}}
		}), "directoryName"},
		"the cluster's own":  {nil, "is a root"},
		"a key that is weak": {nil, "RSA key of 1024 bits"},
	} {
		t.Run(name, func(t *testing.T) {
			own, err := OwnCA(newIntermediate(t, company, nil))
			must(t, err)
			switch name {
			case "the cluster's own":
				if own, err = OwnCA(m[0].ring.Load().cas.client); err != nil {
					t.Fatal(err)
				}
			case "a key that is weak":
				own.Certificate = company.Sign(t, weak.Public(), func(c *x509.Certificate) { c.NotAfter = pkitest.Start.Add(certificate.CALifetime) }).Raw
				own.Key, _ = x509.MarshalPKCS8PrivateKey(weak)
			default:
				c.spoil(own)
			}

			before := w.member(1).Ledger()
			_, err = m[0].Issuer().RotateCA(context.Background(), &pb.RotateCARequest{ClientCa: own})
			pkitest.WantError(t, err, certificate.ErrRequest, "--ca-dir: ", c.want)
			if w.member(1).Ledger() != before {
				t.Fatal("the ledger has changed")
			}
		})
	}
}

func TestRotateCA_warnsOfOwnCA(t *testing.T) {
	w := newTestEnv(t)
	m := w.startHosts(1)
	short := pkitest.NewCompany(t, "company") // 1000 hours
	_, err := rotateTo(m[0], newIntermediate(t, short, nil))
	pkitest.WantError(t, err, certificate.ErrRequest, "signed for longer")

	status, err := rotateTo(m[0], newIntermediate(t, longLivedCompany(t), func(c *x509.Certificate) { c.NotAfter = pkitest.Start.Add(certificate.CALifetime / 2) }))
	if err != nil || len(status.GetWarnings()) != 1 {
		t.Fatalf("%v, %v", status.GetWarnings(), err)
	}
	pkitest.WantError(t, fmt.Errorf("%s", status.GetWarnings()[0]), nil, "in 1825 days", "cert ca rotate")
	if expiry := status.GetCas()[1].GetNotAfter(); expiry != pkitest.Start.Add(certificate.CALifetime/2).Unix() {
		t.Errorf("the CAs expire at %v", time.Unix(expiry, 0))
	}
}
