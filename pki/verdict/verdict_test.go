package verdict_test

import (
	"bytes"
	"encoding/pem"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
	"github.com/conclave-kv/conclave/pki/verdict"
)

func TestVerify_files(t *testing.T) {
	authority := pkitest.NewCA(t, certificate.AuthorityOptions{TrustDomain: "td"})
	leaf := pkitest.Issue(t, authority, certificate.Request{Profile: certificate.ProfileClient, CN: "alice"}).Leaf
	ca := certificate.EncodeCertificates(authority.Certificate())
	alice := certificate.EncodeCertificates(leaf)
	tampered := bytes.Replace(leaf.Raw, []byte("alice"), []byte("malic"), 1)
	cut := bytes.Clone(leaf.Raw[:200])
	block := func(kind string, der []byte) []byte { return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}) }
	lists, err := authority.RevocationList(nil, pkitest.Start)
	if err != nil {
		t.Fatal(err)
	}

	for name, c := range map[string]struct {
		text         []byte
		after        time.Duration
		check, state string
		words        string
	}{
		"good":            {alice, 0, "signature", verdict.OK, "by CA"},
		"tampered":        {block("CERTIFICATE", tampered), 0, "signature", verdict.Failed, "modified after it was signed"},
		"cut":             {block("CERTIFICATE", cut), 0, "certificate", verdict.Failed, "damaged or truncated"},
		"cut text":        {alice[:300], 0, "certificate", verdict.Failed, "line 1 is damaged"},
		"a key":           {block("EC PRIVATE KEY", []byte{1}), 0, "certificate", verdict.Failed, "a private key but no certificate"},
		"not yet valid":   {alice, -time.Hour, "dates", verdict.Failed, "the clock of this host or of the issuing host is off by 55m0s"},
		"expired":         {alice, certificate.ClientLifetime + time.Hour, "dates", verdict.Failed, "expired at "},
		"ends soon":       {alice, certificate.ClientLifetime * 3 / 4, "dates", verdict.Warning, "in 22 days: renew it"},
		"CA expires soon": {alice, certificate.CALifetime * 3 / 4, "signature", verdict.Warning, "replace the CA before then"},
		"CA has expired":  {alice, certificate.CALifetime + time.Hour, "signature", verdict.Failed, "its certificates are no longer valid"},
		"the CA itself":   {ca, 0, "purpose", verdict.OK, "for use as a trusted CA"},
		"with no lists":   {alice, 0, "revocation", verdict.OK, "not revoked by crl.pem"},
		"with old lists":  {alice, certificate.ListLifetime + time.Hour, "revocation", verdict.Warning, "out of date since "},
		"nobody's":        {[]byte("hello"), 0, "certificate", verdict.Failed, "neither PEM nor DER"},
		"without a user":  {alice, 0, "key", verdict.Unknown, "--key-file"},
	} {
		t.Run(name, func(t *testing.T) {
			v, err := verdict.Verify(c.text, verdict.Evidence{Now: pkitest.Start.Add(c.after), CAs: ca, Lists: lists, ListsIn: "crl.pem"})
			if err != nil {
				t.Fatal(err)
			}
			pkitest.WantFinding(t, v, c.check, c.state, c.words)
			if alive := c.after <= certificate.ClientLifetime; v.Good != (c.state != verdict.Failed && alive) {
				t.Errorf("good: %t, %v", v.Good, v.Findings)
			}
		})
	}

	if _, err := verdict.Verify(alice, verdict.Evidence{Now: pkitest.Start, CAs: []byte("no CA")}); err == nil || !strings.HasPrefix(err.Error(), "--cacert: ") {
		t.Errorf("without a CA: %v", err)
	}
}
