package certificate_test

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"reflect"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

func TestIssue_copiesNothingFromOrdinaryRequests(t *testing.T) {
	const user = "alice@example.com"
	ca := pkitest.NewCA(t, certificate.AuthorityOptions{TrustDomain: "td"})
	key := pkitest.NewKey(t)
	issue := func(template x509.CertificateRequest) (*x509.Certificate, error) {
		template.Subject.CommonName = user
		return ca.Issue(certificate.Request{Profile: certificate.ProfileClient, CN: user, CSR: mustCSR(t, key, &template), Now: pkitest.Start})
	}
	with := func(value any, id ...int) x509.CertificateRequest {
		der, err := asn1.Marshal(value)
		testkit.Must(t, err)
		return x509.CertificateRequest{ExtraExtensions: []pkix.Extension{{Id: id, Critical: true, Value: der}}}
	}
	email := pkix.AttributeTypeAndValue{Type: asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 9, 1}, Value: "it@example.com"}

	plain, err := issue(x509.CertificateRequest{})
	testkit.Must(t, err)
	for name, request := range map[string]x509.CertificateRequest{
		"keytool's key identifier": with([]byte("id"), 2, 5, 29, 14),
		"CA:FALSE":                 with(struct{}{}, 2, 5, 29, 19),
		"key usages":               with(asn1.BitString{Bytes: []byte{0xe0}, BitLength: 3}, 2, 5, 29, 15),
		"serverAuth":               with([]asn1.ObjectIdentifier{{1, 3, 6, 1, 5, 5, 7, 3, 1}}, 2, 5, 29, 37),
		"nsComment":                with("comment", 2, 16, 840, 1, 113730, 1, 13),
		"cfssl's empty host":       {DNSNames: []string{""}},
		"step's DNS name":          {DNSNames: []string{user}},
		"step's address":           {EmailAddresses: []string{user}},
		"email:copy":               {EmailAddresses: []string{"it@example.com"}, Subject: pkix.Name{ExtraNames: []pkix.AttributeTypeAndValue{email}}},
	} {
		cert, err := issue(request)
		if err != nil {
			t.Errorf("%s: %v", name, err)
		} else if !reflect.DeepEqual(cert.Extensions, plain.Extensions) {
			t.Errorf("%s: the certificate has the extensions %v, want %v", name, cert.Extensions, plain.Extensions)
		}
	}

	_, err = issue(with(asn1.BitString{Bytes: []byte{0x04}, BitLength: 6}, 2, 5, 29, 15))
	pkitest.WantError(t, err, certificate.ErrRequest, "keyCertSign")
}
