package certlint

import (
	"testing"
	"time"

	"github.com/zmap/zcrypto/x509"
	"github.com/zmap/zlint/v3"
	"github.com/zmap/zlint/v3/lint"

	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/vault"
)

// The certificates of each profile, and their CA, conform to the RFCs. The browsers' rules apply only to public CAs.
func TestCertificates_rulesOfTheRFCs(t *testing.T) {
	rules, err := lint.GlobalRegistry().Filter(lint.FilterOptions{IncludeSources: lint.SourceList{lint.RFC5280, lint.RFC5480, lint.RFC5891, lint.RFC8813}})
	if err != nil {
		t.Fatal(err)
	}

	assertConforms := func(name string, der []byte) {
		t.Helper()
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		for rule, r := range zlint.LintCertificateEx(cert, rules).Results {
			if r.Status > lint.Pass {
				t.Errorf("%s: %s: %v %s", name, rule, r.Status, r.Details)
			}
		}
	}

	now := time.Now()
	secret, err := vault.NewSecret(now)
	if err != nil {
		t.Fatal(err)
	}
	ca, err := certificate.NewAuthority(certificate.AuthorityOptions{CN: "conclave CA", TrustDomain: secret.TrustDomain(), Now: now})
	if err != nil {
		t.Fatal(err)
	}
	assertConforms("CA", ca.Certificate().Raw)

	key, err := certificate.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	csr, err := certificate.NewRequest(key)
	if err != nil {
		t.Fatal(err)
	}

	for _, r := range []certificate.Request{
		{Profile: certificate.ProfileClient, CN: "alice"},
		{Profile: certificate.ProfileServer, CN: "m1", Hosts: []string{"m1.example.com", "10.0.0.1", "::1"}},
		{Profile: certificate.ProfilePeer, Member: 7, Hosts: []string{"m1.example.com"}},
	} {
		r.CSR = csr
		r.Now = now
		cert, err := ca.Issue(r)
		if err != nil {
			t.Fatal(err)
		}
		assertConforms(string(r.Profile), cert.Raw)
	}
}
