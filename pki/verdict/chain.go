package verdict

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/internal/base/pemfile"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/internal/wording"
)

// checkSignature finds the CA that signed the certificate, and describes it.
func (j *verifier) checkSignature() {
	if slices.ContainsFunc(j.Cluster.GetClientRoots(), func(root []byte) bool { return bytes.Equal(root, j.cert.Raw) }) {
		j.v.addFinding("signature", OK, "self-signed: this is the root of the CA for the cluster's clients and servers")
		return
	}

	// Try the active CAs before the retired ones.
	for _, retired := range []bool{false, true} {
		for i, ca := range j.cas {
			if ca.retired != retired {
				continue
			}
			err := j.verifyChainTo(ca.cert)
			if err == nil {
				j.issuer = &j.cas[i]
				j.checkIssuer()
				return
			}
			if !certificate.IsUnknownAuthority(err) {
				j.v.addFinding("signature", Failed, "CA %q is not permitted to issue it: %v", ca.cert.Subject.CommonName, err)
				return
			}
		}
	}

	j.v.addFinding("signature", Failed, "%s", j.unknownIssuerReason())
}

// verifyChainTo verifies the signatures up to a CA. Dates have a finding of their own and must not matter
// here. So it tries two times: when the certificate becomes valid, and when the last of the chain
// does.
func (j *verifier) verifyChainTo(ca *x509.Certificate) error {
	o := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	o.Roots.AddCert(ca)
	latest := j.cert.NotBefore
	for _, c := range append(j.chain, ca) {
		if c != ca {
			o.Intermediates.AddCert(c)
		}
		if c.NotBefore.After(latest) {
			latest = c.NotBefore
		}
	}

	var err error
	for _, o.CurrentTime = range []time.Time{j.cert.NotBefore, latest} {
		if _, err = j.cert.Verify(o); err == nil {
			return nil
		}
	}
	return err
}

// checkIssuer describes the CA that signed.
func (j *verifier) checkIssuer() {
	ca := j.issuer
	name := j.issuer.cert.Subject.CommonName
	expiry := j.issuer.cert.NotAfter.UTC().Format(time.RFC3339)

	switch now := j.Now; {
	case ca.retired && j.cert.IsCA:
		j.v.addFinding("signature", Failed, "the cluster has retired this CA: distribute the new CA file to the programs that trust it")
	case ca.retired:
		j.v.addFinding("signature", Failed, "signed by CA %q, which the cluster has retired: issue a new certificate", name)
	case now.After(ca.cert.NotAfter):
		j.v.addFinding("signature", Failed, "signed by CA %q, which expired at %s: its certificates are no longer valid", name, expiry)
	case j.Cluster != nil && !j.cert.IsCA && ca.isPeerCA != (j.v.Profile == certificate.ProfilePeer):
		j.v.addFinding("signature", Failed, "signed by CA %q, which issues certificates for %s only: the members reject it", name, map[bool]string{true: "peer connections", false: "clients and servers"}[ca.isPeerCA])
	case ca.superseded:
		j.v.addFinding("signature", Warning, "signed by CA %q, which was replaced and is trusted until it is retired: renew the certificate", name)
	case certificate.ExpiresSoon(ca.cert, now):
		j.v.addFinding("signature", Warning, "signed by CA %q, which expires at %s, in %s: replace the CA before then", name, expiry, wording.Duration(ca.cert.NotAfter.Sub(now)))
	default:
		j.v.addFinding("signature", OK, "signed by CA %q", name)
	}
}

// unknownIssuerReason says why no known CA signed the certificate.
func (j *verifier) unknownIssuerReason() string {
	last := j.cert // the one whose issuer is missing
	// The chain may be in any order, so search it once for each of its certificates.
	for range j.chain {
		for _, c := range j.chain {
			if bytes.Equal(last.RawIssuer, c.RawSubject) && last.CheckSignatureFrom(c) == nil {
				last = c
			}
		}
	}

	issuer := wording.Printable(last.Issuer.CommonName)
	for _, ca := range j.cas {
		if !bytes.Equal(last.RawIssuer, ca.cert.RawSubject) {
			continue
		}
		if len(last.AuthorityKeyId) == 0 || bytes.Equal(last.AuthorityKeyId, ca.cert.SubjectKeyId) {
			return fmt.Sprintf("the signature of CA %q is invalid: the certificate was modified after it was signed, or is damaged", issuer)
		}
		if j.Cluster != nil {
			return fmt.Sprintf("signed by a different CA named %q: it belongs to another cluster created with the same secret, perhaps this cluster's predecessor", issuer)
		}
		return fmt.Sprintf("signed by a CA named %q, which is not the trusted CA of that name", issuer)
	}

	if bytes.Equal(last.RawIssuer, last.RawSubject) {
		return "self-signed, and not issued by a trusted CA"
	}

	foreign := fmt.Sprintf("signed by CA %q, which is not trusted here", issuer)
	if n, err := certificate.NameOf(j.cert); err == nil && j.Cluster != nil {
		if n.TrustDomain != j.Cluster.GetTrustDomain() {
			return fmt.Sprintf("%s: it belongs to trust domain %s, but this cluster is %s", foreign, n.TrustDomain, j.Cluster.GetTrustDomain())
		}
		return foreign + ": it is an admission certificate, which is valid only for joining while the cluster forms"
	}
	return foreign
}

// crlNextUpdate returns when the next revocation list of the certificate's issuer is due, the zero time
// if the list does not say.
func (j *verifier) crlNextUpdate() (nextUpdate time.Time) {
	blocks, _ := pemfile.Blocks(j.Lists) // the caller has already parsed the lists
	for _, b := range blocks {
		if list, err := x509.ParseRevocationList(b.Bytes); err == nil && bytes.Equal(list.RawIssuer, j.cert.RawIssuer) && list.NextUpdate.After(nextUpdate) {
			nextUpdate = list.NextUpdate
		}
	}
	return nextUpdate
}
