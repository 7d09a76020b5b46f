package certificate_test

import (
	"crypto/x509"
	"reflect"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

func TestRenewal_asksForTheSame(t *testing.T) {
	ca := pkitest.NewCA(t, certificate.AuthorityOptions{TrustDomain: "td"})
	for _, want := range []certificate.Request{
		{Profile: certificate.ProfileClient, CN: "alice", Lifetime: time.Hour},
		{Profile: certificate.ProfileServer, CN: "web", Hosts: []string{"web.example.com", "10.0.0.1"}, Lifetime: 24 * time.Hour},
		{Profile: certificate.ProfilePeer, CN: "m1", Member: 7, Hosts: []string{"m1.example.com"}, Lifetime: certificate.MemberLifetime},
	} {
		got, err := certificate.Renewal(pkitest.Issue(t, ca, want).Leaf)
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%+v, %v; want %+v", got, err, want)
		}
	}
	_, err := certificate.Renewal(ca.Certificate())
	pkitest.WantError(t, err, certificate.ErrRequest, "CA")
	_, err = certificate.Renewal(&x509.Certificate{})
	pkitest.WantError(t, err, certificate.ErrRequest, "neither servers nor clients")
}

func TestRenewal_asksForTheLifetimeThatTheCACutShort(t *testing.T) {
	ca := pkitest.NewCA(t, certificate.AuthorityOptions{TrustDomain: "td", Lifetime: 48 * time.Hour})
	for _, lifetime := range []time.Duration{time.Hour, 48*time.Hour + time.Second, certificate.CALifetime} {
		cert := pkitest.Issue(t, ca, certificate.Request{Profile: certificate.ProfileClient, CN: "alice", Lifetime: lifetime}).Leaf
		if got, err := certificate.Renewal(cert); err != nil || got.Lifetime != lifetime {
			t.Errorf("renews for %v (%v), want %v", got.Lifetime, err, lifetime)
		}
		if len(cert.UnhandledCriticalExtensions) > 0 {
			t.Errorf("other programs reject the extensions %v", cert.UnhandledCriticalExtensions)
		}
	}
}
