package certificate_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"math/big"
	"net"
	"net/url"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

func TestAuthority_profilesUnderOpenSSL(t *testing.T) {
	a := pkitest.NewCA(t, certificate.AuthorityOptions{TrustDomain: "td"})
	pkitest.Strict(t, "any", a.Certificate(), a.Certificate())

	for _, c := range []struct {
		req      certificate.Request
		uses     []x509.ExtKeyUsage
		purposes []string
		uri      string
	}{
		{certificate.Request{Profile: certificate.ProfilePeer, Member: 0xabc, Hosts: []string{"n1.example.com", "10.0.0.1"}},
			[]x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}, []string{"sslserver", "sslclient"}, "conclave://td/member/0000000000000abc"},
		{certificate.Request{Profile: certificate.ProfileServer, Member: 1, Hosts: []string{"n1.example.com", "::1"}},
			[]x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}, []string{"sslserver"}, "conclave://td/member/0000000000000001"},
		{certificate.Request{Profile: certificate.ProfileClient, CN: "admin"},
			[]x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}, []string{"sslclient"}, "conclave://td/user/admin"},
	} {
		cert := pkitest.Issue(t, a, c.req).Leaf
		if !slices.Equal(cert.ExtKeyUsage, c.uses) || cert.KeyUsage != x509.KeyUsageDigitalSignature {
			t.Errorf("%s: uses %v, %v", c.req.Profile, cert.ExtKeyUsage, cert.KeyUsage)
		}
		if len(cert.URIs) != 1 || cert.URIs[0].String() != c.uri {
			t.Errorf("%s: URIs %v", c.req.Profile, cert.URIs)
		}

		for _, p := range c.purposes {
			pkitest.Strict(t, p, a.Certificate(), cert)
		}
		if bits := cert.SerialNumber.BitLen(); bits < 128 || bits > 159 {
			t.Errorf("%s: serial number of %d bits", c.req.Profile, bits)
		}
		if len(cert.SubjectKeyId) == 0 || string(cert.AuthorityKeyId) != string(a.Certificate().SubjectKeyId) {
			t.Errorf("%s: key ids %x, %x", c.req.Profile, cert.SubjectKeyId, cert.AuthorityKeyId)
		}
	}
}

func TestAuthority_wrongPurposeUnderOpenSSL(t *testing.T) {
	a := pkitest.NewCA(t, certificate.AuthorityOptions{TrustDomain: "td"})
	client := pkitest.Issue(t, a, certificate.Request{Profile: certificate.ProfileClient, CN: "admin"}).Leaf
	out, err := pkitest.OpenSSL(t, "verify", "-purpose", "sslserver", "-attime", strconv.FormatInt(pkitest.Start.Unix(), 10),
		"-CAfile", pkitest.WriteFile(t, "ca.pem", certificate.EncodeCertificates(a.Certificate())), pkitest.WriteFile(t, "c.pem", certificate.EncodeCertificates(client)))
	if err == nil {
		t.Fatalf("openssl accepts a client certificate as a server's: %s", out)
	}
}

func TestAuthority_dates(t *testing.T) {
	a := pkitest.NewCA(t, certificate.AuthorityOptions{Lifetime: 40 * 24 * time.Hour})
	if !a.Certificate().NotAfter.Equal(pkitest.Start.Add(40*24*time.Hour)) || !a.Certificate().NotBefore.Equal(pkitest.Start.Add(-certificate.Backdate)) {
		t.Fatalf("CA from %v to %v", a.Certificate().NotBefore, a.Certificate().NotAfter)
	}

	for _, c := range []struct {
		profile        certificate.Profile
		life           time.Duration
		at, begin, end time.Time
	}{
		{certificate.ProfileServer, 0, pkitest.Start, pkitest.Start.Add(-certificate.Backdate), pkitest.Start.Add(certificate.MemberLifetime)},
		{certificate.ProfileServer, time.Second, pkitest.Start.Add(time.Hour), pkitest.Start.Add(time.Hour - certificate.Backdate), pkitest.Start.Add(time.Hour + time.Second)},
		{certificate.ProfileClient, 0, pkitest.Start, pkitest.Start.Add(-certificate.Backdate), a.Certificate().NotAfter}, // 90 days, clamped
		{certificate.ProfileServer, time.Hour, pkitest.Start.Add(-2 * time.Minute), a.Certificate().NotBefore, pkitest.Start.Add(58 * time.Minute)},
	} {
		req := certificate.Request{Profile: c.profile, CN: "x", Lifetime: c.life, Now: c.at}
		if c.profile == certificate.ProfileServer {
			req.Hosts = []string{"x"}
		}
		cert := pkitest.Issue(t, a, req).Leaf
		if !cert.NotBefore.Equal(c.begin) || !cert.NotAfter.Equal(c.end) {
			t.Errorf("%s for %v: from %v to %v", c.profile, c.life, cert.NotBefore, cert.NotAfter)
		}
	}

	issue := func(req certificate.Request) error {
		req.Profile = certificate.ProfileClient
		req.CN = "x"
		req.CSR = pkitest.NewRequest(t, pkitest.NewKey(t))
		_, err := a.Issue(req)
		return err
	}

	pkitest.WantError(t, issue(certificate.Request{Now: pkitest.Start.Add(-time.Hour)}), certificate.ErrClock, "clock", "off by about 1h0m")
	pkitest.WantError(t, issue(certificate.Request{Now: pkitest.Start.Add(41 * 24 * time.Hour)}), certificate.ErrClock, "expired")
	for _, life := range []time.Duration{-time.Hour, -time.Millisecond, time.Millisecond, time.Second - 1} {
		pkitest.WantError(t, issue(certificate.Request{Now: pkitest.Start, Lifetime: life}), certificate.ErrRequest, "--lifetime "+life.String(), "positive duration")
	}
	if err := issue(certificate.Request{Now: pkitest.Start, Lifetime: time.Second}); err != nil {
		t.Error(err)
	}
}

func TestAuthority_refusesRequests(t *testing.T) {
	a := pkitest.NewCA(t, certificate.AuthorityOptions{TrustDomain: "td"})
	csr := pkitest.NewRequest(t, pkitest.NewKey(t))
	long := string(slices.Repeat([]byte("x"), 65))

	for name, c := range map[string]struct {
		req  certificate.Request
		word string
	}{
		"no profile":       {certificate.Request{CN: "a"}, "--profile"},
		"cross profile":    {certificate.Request{Profile: "cross", CN: "a"}, "--profile"},
		"client no name":   {certificate.Request{Profile: certificate.ProfileClient}, "--cn"},
		"client with host": {certificate.Request{Profile: certificate.ProfileClient, CN: "a", Hosts: []string{"h"}}, "--hosts"},
		"client as member": {certificate.Request{Profile: certificate.ProfileClient, CN: "a", Member: 1}, "--profile server or peer"},
		"long name":        {certificate.Request{Profile: certificate.ProfileClient, CN: long}, "65 characters"},
		"space behind":     {certificate.Request{Profile: certificate.ProfileClient, CN: "root "}, "space around"},
		"zero width":       {certificate.Request{Profile: certificate.ProfileClient, CN: "ro\u200bot"}, "invisible"},
		"right to left":    {certificate.Request{Profile: certificate.ProfileClient, CN: "\u202etoor"}, "invisible"},
		"control":          {certificate.Request{Profile: certificate.ProfileClient, CN: "a\x00b"}, "control"},
		"server no host":   {certificate.Request{Profile: certificate.ProfileServer, CN: "a"}, "--hosts"},
		"server no name":   {certificate.Request{Profile: certificate.ProfileServer, Hosts: []string{"h"}}, "--cn"},
		"URL as host":      {certificate.Request{Profile: certificate.ProfileServer, CN: "a", Hosts: []string{"https://h:1"}}, "no scheme"},
		"URI as host":      {certificate.Request{Profile: certificate.ProfileServer, CN: "a", Hosts: []string{"conclave://td/user/root"}}, "no scheme"},
		"mail as host":     {certificate.Request{Profile: certificate.ProfileServer, CN: "a", Hosts: []string{"a@b.c"}}, "neither a DNS name"},
		"port":             {certificate.Request{Profile: certificate.ProfileServer, CN: "a", Hosts: []string{"h:2379"}}, "no port"},
		"zone":             {certificate.Request{Profile: certificate.ProfileServer, CN: "a", Hosts: []string{"fe80::1%eth0"}}, "zone"},
		"empty host":       {certificate.Request{Profile: certificate.ProfileServer, CN: "a", Hosts: []string{""}}, "--hosts"},
	} {
		t.Run(name, func(t *testing.T) {
			c.req.CSR = csr
			c.req.Now = pkitest.Start
			_, err := a.Issue(c.req)
			pkitest.WantError(t, err, certificate.ErrRequest, c.word)
		})
	}
}

// mustCSR makes a request from a template with Go's own encoder.
func mustCSR(t *testing.T, key any, tmpl *x509.CertificateRequest) []byte {
	t.Helper()
	der, err := x509.CreateCertificateRequest(rand.Reader, tmpl, key)
	if err != nil {
		t.Fatal(err)
	}
	return der
}

// rsaCSR makes a request for an RSA key of that many bits, which nobody could
// have generated, with a signature of zeros.
func rsaCSR(t *testing.T, bits int) []byte {
	t.Helper()
	n := new(big.Int).Lsh(big.NewInt(1), uint(bits-1))
	key, err := x509.MarshalPKIXPublicKey(&rsa.PublicKey{N: n.Or(n, big.NewInt(1)), E: 1<<31 - 1})
	if err != nil {
		t.Fatal(err)
	}

	type info struct {
		Version    int
		Subject    pkix.RDNSequence
		Key        asn1.RawValue
		Attributes []asn1.RawValue `asn1:"tag:0,set"`
	}

	der, err := asn1.Marshal(struct {
		Info      info
		Algorithm pkix.AlgorithmIdentifier
		Signature asn1.BitString
	}{
		info{Key: asn1.RawValue{FullBytes: key}},
		pkix.AlgorithmIdentifier{Algorithm: asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 1, 11}, Parameters: asn1.NullRawValue},
		asn1.BitString{Bytes: make([]byte, bits/8), BitLength: bits},
	})
	if err != nil {
		t.Fatal(err)
	}
	return der
}

func TestAuthority_csrAskingForMore(t *testing.T) {
	a := pkitest.NewCA(t, certificate.AuthorityOptions{TrustDomain: "td"})
	key := pkitest.NewKey(t)
	uri, err := url.Parse("conclave://td/user/root")
	if err != nil {
		t.Fatal(err)
	}
	isCA, err := asn1.Marshal(struct{ CA bool }{true})
	if err != nil {
		t.Fatal(err)
	}

	shortRSAKey, err := rsa.GenerateKey(rand.Reader, 1024)
	if err != nil {
		t.Fatal(err)
	}
	weakCurveKey, err := ecdsa.GenerateKey(elliptic.P224(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}

	badSignature := mustCSR(t, key, &x509.CertificateRequest{})
	badSignature[len(badSignature)-1] ^= 1
	hugeRSA := rsaCSR(t, 100_000)

	for name, c := range map[string]struct {
		csr  []byte
		word string
	}{
		"another user":  {mustCSR(t, key, &x509.CertificateRequest{Subject: pkix.Name{CommonName: "root"}}), "root"},
		"name and unit": {mustCSR(t, key, &x509.CertificateRequest{Subject: pkix.Name{CommonName: "root", OrganizationalUnit: []string{"admin"}}}), "CN=root"},
		"URI":           {mustCSR(t, key, &x509.CertificateRequest{URIs: []*url.URL{uri}}), "user/root"},
		"e-mail":        {mustCSR(t, key, &x509.CertificateRequest{EmailAddresses: []string{"a@b.c"}}), "a@b.c"},
		"DNS name":      {mustCSR(t, key, &x509.CertificateRequest{DNSNames: []string{"bank.example"}}), "bank.example"},
		"address":       {mustCSR(t, key, &x509.CertificateRequest{IPAddresses: []net.IP{net.IPv4(1, 2, 3, 4)}}), "1.2.3.4"},
		"CA":            {mustCSR(t, key, &x509.CertificateRequest{ExtraExtensions: []pkix.Extension{{Id: asn1.ObjectIdentifier{2, 5, 29, 19}, Value: isCA}}}), "2.5.29.19"},
		"garbage":       {[]byte("garbage"), "PKCS#10"},
		"nothing":       {nil, "PKCS#10"},
		"huge":          {mustCSR(t, key, &x509.CertificateRequest{DNSNames: slices.Repeat([]string{"a.example.com"}, 3000)}), "at most 32768"},
		"bad signature": {badSignature, "signature"},
		"long RSA":      {hugeRSA, "100000 bits"}, // rejected before its signature is checked
		"short RSA":     {mustCSR(t, shortRSAKey, &x509.CertificateRequest{}), "1024 bits"},
		"weak curve":    {mustCSR(t, weakCurveKey, &x509.CertificateRequest{}), "P-224"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := a.Issue(certificate.Request{Profile: certificate.ProfileClient, CN: "admin", CSR: c.csr, Now: pkitest.Start})
			pkitest.WantError(t, err, certificate.ErrRequest, c.word)
		})
	}

	permittedCSR := mustCSR(t, key, &x509.CertificateRequest{Subject: pkix.Name{CommonName: "n1"}, DNSNames: []string{"n1"}})
	cert, err := a.Issue(certificate.Request{Profile: certificate.ProfileServer, CN: "n1", Hosts: []string{"n1", "n2"}, CSR: permittedCSR, Now: pkitest.Start})
	if err != nil || len(cert.DNSNames) != 2 {
		t.Fatalf("a CSR with only permitted names: %v", err)
	}
}

func TestAuthority_userNamesRoundTrip(t *testing.T) {
	a := pkitest.NewCA(t, certificate.AuthorityOptions{TrustDomain: "td"})
	for _, user := range []string{
		"admin", "bob@example.com", "a/b", "a;b", "conclave: x@y;", "a b", "ü", "a%2Fb", "a?b#c", "..", "1.2.3.4", `quo"te`, "a+b", "a,b@c;",
	} {
		cert := pkitest.Issue(t, a, certificate.Request{Profile: certificate.ProfileClient, CN: user}).Leaf
		n, err := certificate.NameOf(cert)
		if err != nil || n.User != user || n.Member != 0 || cert.Subject.CommonName != user {
			t.Errorf("user %q becomes %+v, %v (%v)", user, n, err, cert.URIs)
		}
	}
}

func TestNewAuthority_notACA(t *testing.T) {
	a := pkitest.NewCA(t, certificate.AuthorityOptions{})
	leaf := pkitest.Issue(t, a, certificate.Request{Profile: certificate.ProfileClient, CN: "x"})
	key, _ := x509.MarshalPKCS8PrivateKey(leaf.PrivateKey)
	if _, err := certificate.ParseAuthority(leaf.Leaf.Raw, key, ""); err == nil {
		t.Fatal("a client certificate became a CA")
	}
	if _, err := certificate.ParseAuthority(a.Certificate().Raw, key, ""); err == nil {
		t.Fatal("the key of another certificate was accepted")
	}
}

func TestKey_isPKCS8(t *testing.T) {
	b, err := certificate.EncodeKey(pkitest.NewKey(t))
	if err != nil {
		t.Fatal(err)
	}
	block, _ := pem.Decode(b)
	if block == nil || block.Type != "PRIVATE KEY" {
		t.Fatalf("key form %v", block)
	}
	if out, err := pkitest.OpenSSL(t, "pkey", "-in", pkitest.WriteFile(t, "key.pem", b), "-noout", "-check"); err != nil {
		t.Fatalf("openssl pkey: %s", out)
	}
}
