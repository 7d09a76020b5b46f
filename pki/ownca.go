package pki

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/internal/base/problem"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/internal/wording"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// OwnCA returns the CA with its private key and the chain above it, so that a cluster can sign
// with it. It must be sent over TLS only.
func OwnCA(a *certificate.Authority) (*pb.OwnCA, error) {
	key, err := a.KeyDER()
	return &pb.OwnCA{Certificate: a.Certificate().Raw, Issuers: rawOf(a.Issuers()), Key: key}, err
}

// checkOwnCA returns the operator's own CA for certificates of clients and servers. It returns an
// error if the cluster cannot use it.
func (r *Renewer) checkOwnCA(ownCA *pb.OwnCA, t *pb.Trust) (*certificate.Authority, error) {
	if n := len(ownCA.GetIssuers()); n > ledger.MaxIssuers {
		return nil, fmt.Errorf("%d CAs are above it, up to %d are possible", n, ledger.MaxIssuers)
	}

	var certs []*x509.Certificate
	for _, der := range append([][]byte{ownCA.GetCertificate()}, ownCA.GetIssuers()...) {
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, errors.New("one of its certificates is damaged: import them again (conclave cert ca import)")
		}
		certs = append(certs, cert)
	}

	cert := certs[0]
	now := r.o.Now()
	if certificate.IsRoot(cert) {
		err := fmt.Errorf("CA %q is a root, and the cluster takes only one that a root has certified: make it with conclave cert ca init --csr", cert.Subject.CommonName)
		return nil, problem.CAIsRoot.Explain(err, "--ca-dir: CA %q is a root, but the cluster requires an intermediate CA", cert.Subject.CommonName)
	}
	issuers, err := certificate.CheckCA(cert, certs[1:], now, "its ca.csr")
	if err != nil {
		return nil, err
	}

	key, err := certificate.ParseKeyDER(ownCA.GetKey())
	if err != nil {
		return nil, err
	}
	a, err := certificate.JoinAuthority(cert, key, r.trustDomain, issuers...)
	if err != nil {
		return nil, err
	}

	if err := checkSuitable(a, t, now); err != nil {
		return nil, err
	}
	return a, r.checkConstraints(a)
}

// checkSuitable returns an error if the CA was one of the cluster's before, or cannot issue what
// the cluster needs.
func checkSuitable(a *certificate.Authority, t *pb.Trust, now time.Time) error {
	name := a.Certificate().Subject.CommonName
	if err := certificate.CheckPublicKey(a.Certificate().PublicKey); err != nil {
		return fmt.Errorf("CA %q: %w", name, err)
	}
	if a.Certificate().KeyUsage&x509.KeyUsageCRLSign == 0 {
		return fmt.Errorf("CA %q must not sign revocation lists: have its ca.csr signed with keyUsage keyCertSign and cRLSign", name)
	}
	if len(a.Certificate().SubjectKeyId) == 0 {
		return fmt.Errorf("the certificate of CA %q has no subjectKeyIdentifier, by which members know who signed what: have its ca.csr signed with one", name)
	}
	if expiry := firstToExpire(a.Certificate(), a.Issuers()).NotAfter; expiry.Before(now.Add(certificate.ClientLifetime)) {
		err := fmt.Errorf("CA %q, or one above it, ends at %s, and a client's certificate is good for %s: have its ca.csr signed for longer, and import that", name, wording.Time(expiry), wording.Duration(certificate.ClientLifetime))
		return problem.CAExpiresSoon.Explain(err, "--ca-dir: CA %q or its issuer expires at %s, but client certificates are valid for %s",
			name, wording.Time(expiry), wording.Duration(certificate.ClientLifetime))
	}

	generations, err := parseTrust(t)
	if err != nil {
		return err
	}
	if generations[len(generations)-1].clientCA.Equal(a.Certificate()) { // the answer to an earlier request was lost
		err := fmt.Errorf("CA %q signs for clients and servers already: go on with conclave cert renew and conclave cert ca retire", name)
		return problem.CAIsActive.Explain(err, "--ca-dir: CA %q is already active", name)
	}

	for _, g := range generations {
		for _, old := range []*x509.Certificate{g.clientCA, g.peer} {
			if bytes.Equal(old.SubjectKeyId, a.Certificate().SubjectKeyId) || bytes.Equal(old.RawSubjectPublicKeyInfo, a.Certificate().RawSubjectPublicKeyInfo) {
				return fmt.Errorf("CA %q has the key of CA generation %d of this cluster: make one with a new key (conclave cert ca init --csr)", name, g.generation)
			}
		}
	}
	return nil
}

// checkConstraints signs the kinds of certificates that the cluster needs, and discards them, because the CA
// or one above it may forbid names or uses.
func (r *Renewer) checkConstraints(a *certificate.Authority) error {
	name := a.Certificate().Subject.CommonName
	for _, ca := range append([]*x509.Certificate{a.Certificate()}, a.Issuers()...) {
		if limitsSubjects(ca) {
			return fmt.Errorf("CA %q lets certificates name only certain subjects (nameConstraints, directoryName), and those of conclave have a common name alone: have the ca.csr of %q signed without that",
				ca.Subject.CommonName, name)
		}
	}

	hosts := slices.Clone(r.o.ServerHosts)
	for _, m := range r.clusterMembers().GetMembers() {
		hosts = append(hosts, certificate.HostsOf(m.GetClientUrls()...)...)
	}

	for _, probe := range []struct {
		what string
		certificate.Request
	}{
		{"clients, with their user names as a URI of " + r.trustDomain, certificate.Request{Profile: certificate.ProfileClient, CN: "user"}},
		{"members, with the hosts " + wording.List(hosts, 8), certificate.Request{Profile: certificate.ProfileServer, Member: r.o.Member, Hosts: hosts}},
	} {
		probe.Now = r.o.Now()
		c, err := issueCredential(a, probe.Request)
		if err != nil {
			return err
		}
		if err := a.Allows(c.leaf(), probe.Profile); err != nil {
			return fmt.Errorf("CA %q, or one above it, forbids the certificates of %s (%w): have its ca.csr signed without such limits (nameConstraints, extendedKeyUsage)", name, probe.what, err)
		}
	}
	return nil
}

var (
	oidNameConstraints  = asn1.ObjectIdentifier{2, 5, 29, 30}
	oidBasicConstraints = asn1.ObjectIdentifier{2, 5, 29, 19}
)

// limitsSubjects reports whether a CA allows only subjects below some directory name (RFC 5280,
// section 4.2.1.10). OpenSSL checks that, Go does not.
func limitsSubjects(ca *x509.Certificate) bool {
	type subtree struct{ Base asn1.RawValue }
	var limits struct {
		Permitted []subtree `asn1:"optional,tag:0"`
		Excluded  []subtree `asn1:"optional,tag:1"`
	}
	const directoryName = 4
	for _, e := range ca.Extensions {
		if !e.Id.Equal(oidNameConstraints) {
			continue
		}
		if _, err := asn1.Unmarshal(e.Value, &limits); err != nil {
			return true
		}
		return slices.ContainsFunc(limits.Permitted, func(s subtree) bool { return s.Base.Tag == directoryName })
	}
	return false
}

// caWarnings warns of a CA chain that expires early, or that lacks extensions which strict clients require.
func caWarnings(a *certificate.Authority, now time.Time) (list []string) {
	// The day allows for the time until the CA was signed and imported.
	if expiry := firstToExpire(a.Certificate(), a.Issuers()).NotAfter; expiry.Before(now.Add(certificate.CALifetime - 24*time.Hour)) {
		list = append(list, fmt.Sprintf("CA %q or one of its issuers expires at %s, in %s (CAs created by conclave are valid for ten years): rotate it before then (conclave cert ca rotate)",
			a.Certificate().Subject.CommonName, wording.Time(expiry), wording.Duration(expiry.Sub(now))))
	}

	for _, c := range append([]*x509.Certificate{a.Certificate()}, a.Issuers()...) {
		critical := slices.ContainsFunc(c.Extensions, func(e pkix.Extension) bool { return e.Critical && e.Id.Equal(oidBasicConstraints) })
		var missing string
		switch {
		case !critical:
			missing = "critical basicConstraints"
		case c.KeyUsage == 0:
			missing = "keyUsage"
		case len(c.SubjectKeyId) == 0:
			missing = "subjectKeyIdentifier"
		case len(c.AuthorityKeyId) == 0 && !certificate.IsRoot(c):
			missing = "authorityKeyIdentifier"
		default:
			continue
		}
		list = append(list, fmt.Sprintf("the certificate of CA %q has no %s: strict clients, such as Python 3.13, reject the certificates that it issues",
			c.Subject.CommonName, missing))
	}
	return list
}
