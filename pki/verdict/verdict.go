package verdict

import (
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/internal/base/pemfile"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/internal/wording"
)

// The states of a Finding.
const (
	OK      = "ok"
	Failed  = "failed"
	Warning = "warning" // the certificate is valid, but needs attention
	Unknown = "unknown" // the evidence does not say
)

// Finding is the result of one check of a certificate.
type Finding struct {
	Check string `json:"check"`
	State string `json:"state"`
	Text  string `json:"text"`
}

// Verdict says whether a certificate is valid, for what purpose, and until when.
type Verdict struct {
	Good    bool                `json:"good"`
	Profile certificate.Profile `json:"profile,omitempty"`
	Holder  string              `json:"holder,omitempty"`
	Serial  string              `json:"serial,omitempty"`
	Until   time.Time           `json:"until,omitzero"`
	// Findings are in the order in which they matter.
	Findings []Finding `json:"findings"`
}

// addFinding appends a Finding.
func (v *Verdict) addFinding(check, state, format string, args ...any) {
	v.Findings = append(v.Findings, Finding{check, state, fmt.Sprintf(format, args...)})
}

// Evidence has everything that Verify compares a certificate with.
type Evidence struct {
	Now time.Time
	// Key is the content of the certificate's key file, nil for none. KeyFile is the file's name.
	Key         []byte
	KeyFile     string
	Passphrases certificate.Passphrases
	// For is the purpose for which the certificate has to be valid, "" for any.
	For certificate.Profile
	// Cluster is the response of Issuer.Verify. If it is nil, CAs and Lists are used instead: the contents of
	// the CA file and the CRL file. ListsIn is the name of the latter.
	Cluster *pb.VerifyResponse
	CAs     []byte
	Lists   []byte // nil for none
	ListsIn string
}

// Verify checks the first certificate in a file. It returns an error only if the evidence cannot
// be used. The Verdict lists the faults of the certificate.
func Verify(text []byte, e Evidence) (*Verdict, error) {
	j := &verifier{Evidence: e, v: new(Verdict)}
	if err := j.loadTrustedCAs(); err != nil {
		return nil, err
	}
	if j.parseCertificate(text) {
		j.checkPurpose()
		j.checkSignature()
		j.checkValidity()
		j.checkKey(text)
		if err := j.checkRevocation(); err != nil {
			return nil, err
		}
		j.checkUser()
	}
	j.v.Good = !slices.ContainsFunc(j.v.Findings, func(f Finding) bool { return f.State == Failed })
	return j.v, nil
}

// A verifier is one run of Verify.
type verifier struct {
	Evidence
	v      *Verdict
	cas    []authority
	cert   *x509.Certificate
	chain  []*x509.Certificate // possible intermediates
	issuer *authority          // the issuer; nil if no known CA signed it
}

// authority is a CA that is trusted, or was.
type authority struct {
	cert       *x509.Certificate
	isPeerCA   bool // the peer CA of a cluster
	retired    bool
	superseded bool // the cluster has a newer one of the kind
}

// loadTrustedCAs loads the trusted CAs, from the cluster's response or else from the CA file.
func (j *verifier) loadTrustedCAs() error {
	for _, ca := range j.Cluster.GetAuthorities() {
		cert, err := x509.ParseCertificate(ca.GetCertificate())
		if err != nil {
			return fmt.Errorf("CA generation %d of the cluster: %w", ca.GetGeneration(), err)
		}
		newer := slices.ContainsFunc(j.Cluster.GetAuthorities(), func(other *pb.RunningCA) bool {
			return other.GetPeers() == ca.GetPeers() && other.GetGeneration() > ca.GetGeneration()
		})
		j.cas = append(j.cas, authority{cert, ca.GetPeers(), ca.GetRetired(), newer})
	}
	if j.Cluster != nil {
		return nil
	}

	if err := pemfile.RejectSecret(j.CAs); err != nil {
		return fmt.Errorf("--cacert: %w", err)
	}
	blocks, err := pemfile.Blocks(j.CAs)
	if err != nil {
		return fmt.Errorf("--cacert: %w", err)
	}

	for _, b := range blocks {
		if cert, parseErr := x509.ParseCertificate(b.Bytes); b.Type == pemfile.Certificate && parseErr == nil {
			j.cas = append(j.cas, authority{cert: cert})
		}
	}

	if len(j.cas) == 0 {
		return fmt.Errorf("--cacert: %w", pemfile.ErrNoCertificate)
	}
	return nil
}

// parseCertificate finds the certificate in the file.
func (j *verifier) parseCertificate(text []byte) bool {
	blocks, err := pemfile.Blocks(text)
	if err != nil && len(blocks) == 0 {
		j.v.addFinding("certificate", Failed, "%v", err)
		return false
	}

	descriptions := map[string]string{"PRIVATE KEY": "a private key", "CERTIFICATE REQUEST": "a certificate request", "X509 CRL": "a revocation list", "PUBLIC KEY": "a public key"}
	for _, b := range blocks {
		if b.Type != pemfile.Certificate {
			continue
		}
		cert, parseErr := x509.ParseCertificate(b.Bytes)
		switch {
		case parseErr != nil && j.cert == nil:
			j.v.addFinding("certificate", Failed, "damaged or truncated: copy the file again")
			return false
		case j.cert == nil:
			j.cert = cert
		case parseErr == nil:
			j.chain = append(j.chain, cert)
		}
	}
	if j.cert != nil {
		return true
	}

	contents := "no certificate"
	for kind, description := range descriptions {
		if strings.HasSuffix(blocks[0].Type, kind) {
			contents = description + " but no certificate"
		}
	}
	if err != nil {
		contents += ", and " + err.Error()
	}
	j.v.addFinding("certificate", Failed, "the file contains %s", contents)
	return false
}

// checkPurpose checks that the certificate is valid for the requested use, and fills in the Verdict's summary.
func (j *verifier) checkPurpose() {
	profile, use := purposeOf(j.cert)
	j.v.Profile = profile
	j.v.Holder = wording.Printable(certificate.Holder(j.cert))
	j.v.Serial = certificate.SerialText(j.cert.SerialNumber.Bytes())
	j.v.Until = j.cert.NotAfter.UTC()

	n, err := certificate.NameOf(j.cert)
	switch {
	case j.cert.IsCA && j.For != "":
		j.v.addFinding("purpose", Failed, "this is a CA certificate, which signs other certificates and cannot be used for %s", profileUsages[j.For])
	case j.cert.IsCA:
		j.v.addFinding("purpose", OK, "CA %q, for use as a trusted CA (--cacert)", wording.Printable(j.cert.Subject.CommonName))
	case use == "":
		j.v.addFinding("purpose", Failed, "valid for neither client nor server authentication")
	case j.For != "" && profile != "" && j.For != profile:
		j.v.addFinding("purpose", Failed, "valid for %s, not for %s: issue one with --profile %s", use, profileUsages[j.For], j.For)
	case profile == certificate.ProfileClient && err == nil && n.User != j.cert.Subject.CommonName:
		j.v.addFinding("purpose", Failed, "the user %q in the URI differs from the common name %q: the members reject it", n.User, j.cert.Subject.CommonName)
	default:
		j.v.addFinding("purpose", OK, "%s, for %s", j.v.Holder, use)
	}
}

var profileUsages = map[certificate.Profile]string{certificate.ProfileClient: "clients", certificate.ProfileServer: "servers", certificate.ProfilePeer: "members on their peer ports"}

// purposeOf returns the profile of a certificate, and its purpose in words. The profile is "" if the
// certificate is valid for all profiles. The words are empty if it is valid for none.
func purposeOf(cert *x509.Certificate) (certificate.Profile, string) {
	server := slices.Contains(cert.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	client := slices.Contains(cert.ExtKeyUsage, x509.ExtKeyUsageClientAuth)
	var p certificate.Profile
	switch {
	case len(cert.ExtKeyUsage)+len(cert.UnknownExtKeyUsage) == 0, slices.Contains(cert.ExtKeyUsage, x509.ExtKeyUsageAny):
		return "", "any use"
	case server && client:
		p = certificate.ProfilePeer
	case server:
		p = certificate.ProfileServer
	case client:
		p = certificate.ProfileClient
	}
	return p, profileUsages[p]
}

// checkValidity compares the dates of the certificate with the clocks.
func (j *verifier) checkValidity() {
	now := j.Now
	clockLocation := "here"
	if memberTime := j.Cluster.GetNow(); memberTime != 0 {
		const tolerated = time.Minute
		now = time.Unix(memberTime, 0)
		clockLocation = "on the member"
		if skew := j.Now.Sub(now); skew.Abs() > tolerated {
			j.v.addFinding("clock", Warning, "this host's clock differs from the member's by %s: synchronize it, or programs on this host may reject valid certificates", wording.Off(skew.Abs()))
		}
	}

	notBefore, notAfter := j.cert.NotBefore, j.cert.NotAfter
	switch {
	case now.Before(notBefore):
		j.v.addFinding("dates", Failed, "not valid before %s, and it is %s %s: the clock of this host or of the issuing host is off by %s", wording.Time(notBefore), wording.Time(now), clockLocation, wording.Off(notBefore.Sub(now)))
	case now.After(notAfter):
		j.v.addFinding("dates", Failed, "expired at %s, and it is %s %s: issue a new one, or synchronize the clock if it is wrong", wording.Time(notAfter), wording.Time(now), clockLocation)
	case certificate.ExpiresSoon(j.cert, now):
		j.v.addFinding("dates", Warning, "expires at %s, in %s: renew it", wording.Time(notAfter), wording.Duration(notAfter.Sub(now)))
	default:
		j.v.addFinding("dates", OK, "valid until %s", wording.Time(notAfter))
	}
}

// checkKey checks whether a key matches the certificate. The key is in the same file, or in one beside it.
func (j *verifier) checkKey(text []byte) {
	content := j.Key
	where := j.KeyFile
	if content == nil && certificate.HasKey(text) {
		content = text
		where = "the same file"
	}

	if content == nil && j.cert.IsCA {
		return // those who trust a CA do not have its key
	}
	if content == nil {
		j.v.addFinding("key", Unknown, "not checked: specify --key-file")
		return
	}

	key, err := j.Passphrases.ParseKey(content)
	switch {
	case errors.Is(err, certificate.ErrKeyLocked):
		j.v.addFinding("key", Unknown, "in %s: %v", where, err)
	case err != nil:
		j.v.addFinding("key", Failed, "in %s: %v", where, err)
	case !certificate.Matches(j.cert, key):
		j.v.addFinding("key", Failed, "the key in %s does not match the certificate", where)
	default:
		j.v.addFinding("key", OK, "the key in %s matches the certificate", where)
	}
}

// checkRevocation checks the revocation, by the cluster's answer or the lists.
func (j *verifier) checkRevocation() error {
	switch {
	case j.issuer == nil:
		return nil // only the issuer can revoke it
	case j.Cluster.GetRevoked() != 0:
		j.v.addFinding("revocation", Failed, "revoked at %s: issue a new one", time.Unix(j.Cluster.GetRevoked(), 0).UTC().Format(time.RFC3339))
	case j.Cluster.GetRefusal() != "":
		j.v.addFinding("revocation", Failed, "rejected by the members: %s", j.Cluster.GetRefusal())
	case j.Cluster != nil:
		j.v.addFinding("revocation", OK, "not revoked")
	case j.Lists == nil:
		j.v.addFinding("revocation", Unknown, "not checked: specify --crl-file, or query a cluster")
	default:
		lists, err := certificate.ParseRevocations(j.Lists)
		if err != nil {
			return fmt.Errorf("--crl-file %s: %w", j.ListsIn, err)
		}

		if lists.Has(j.cert) {
			j.v.addFinding("revocation", Failed, "revoked by %s: issue a new one", j.ListsIn)
		} else if nextUpdate := j.crlNextUpdate(); !nextUpdate.IsZero() && j.Now.After(nextUpdate) {
			j.v.addFinding("revocation", Warning, "not revoked by %s, but the list has been out of date since %s: fetch a new one", j.ListsIn, nextUpdate.UTC().Format(time.RFC3339))
		} else {
			j.v.addFinding("revocation", OK, "not revoked by %s", j.ListsIn)
		}
	}
	return nil
}

// checkUser checks whether the certificate's user exists.
func (j *verifier) checkUser() {
	name := j.cert.Subject.CommonName
	switch c := j.Cluster; {
	case c == nil || j.v.Profile != certificate.ProfileClient || j.issuer == nil:
	case c.GetRevoked() != 0, c.GetRefusal() != "": // the cluster does not look up the user of a rejected certificate
	case c.GetNameless():
		j.v.addFinding("user", Failed, "%q was deleted after the certificate was issued, so it authenticates no user: issue a new one", name)
	case !c.GetAuthentication():
		j.v.addFinding("user", OK, "authentication is disabled, so the certificate grants full access")
	case !c.GetUser():
		j.v.addFinding("user", Failed, "user %q does not exist: create it with conclave user add NAME --no-password", name)
	default:
		j.v.addFinding("user", OK, "%q exists", name)
	}
}
