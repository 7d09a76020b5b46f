package oldclients

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/filetls"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

// fakeCA has revoked the user "revoked".
type fakeCA struct {
	pkitest.Company
	server           tls.Certificate
	pending, retired bool
	atAdoption       []*pb.OldAccess
	own              *pb.OldAccess
}

func (f *fakeCA) RecordedOldAccess() ([]*pb.OldAccess, *pb.OldAccess) { return f.atAdoption, f.own }

func (f *fakeCA) HasCAs() bool { return !f.pending }

func (f *fakeCA) ClientIssuers() (valid, retired []*x509.Certificate) {
	if f.retired {
		return nil, []*x509.Certificate{f.Cert}
	}
	return []*x509.Certificate{f.Cert}, nil
}

func (f *fakeCA) ClientRevoked(presented []*x509.Certificate) error {
	if presented[0].Subject.CommonName == "revoked" {
		return certificate.ErrRevoked
	}
	return nil
}

func (f *fakeCA) ClientServer() *tls.Config {
	return &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		if f.pending {
			return nil, errors.New("no CAs")
		}
		c := &tls.Config{Certificates: []tls.Certificate{f.server}, ClientCAs: x509.NewCertPool()}
		c.ClientAuth = tls.RequireAndVerifyClientCert
		c.Time = func() time.Time { return pkitest.Start }
		c.ClientCAs.AddCert(f.Cert)
		c.VerifyConnection = func(cs tls.ConnectionState) error { return f.ClientRevoked(cs.VerifiedChains[0]) }
		return c, nil
	}}
}

func intermediate(t *testing.T, parent pkitest.Company, edit func(*x509.Certificate)) pkitest.Company {
	key := pkitest.NewKey(t)
	return pkitest.Company{Key: key, Cert: parent.Sign(t, key.Public(), edit)}
}

// issue returns a certificate followed by its issuer.
func issue(t *testing.T, ca pkitest.Company, name string, hosts ...string) tls.Certificate {
	key := pkitest.NewKey(t)
	leaf := ca.Sign(t, key.Public(), func(c *x509.Certificate) {
		c.Subject.CommonName = name
		c.IsCA = false
		c.KeyUsage = x509.KeyUsageDigitalSignature
		c.DNSNames, c.IPAddresses = certificate.SplitHosts(hosts)
	})
	return tls.Certificate{Certificate: [][]byte{leaf.Raw, ca.Cert.Raw}, PrivateKey: key, Leaf: leaf}
}

// fixture is a Port whose built-in CA is an intermediate of the old root CA.
type fixture struct {
	*Port
	root    pkitest.Company
	builtIn *fakeCA
	server  tls.Certificate
	now     time.Time
}

func (f *fixture) Certificate() (*tls.Certificate, error) { return &f.server, nil }

func newFixture(t *testing.T, verifiesClients bool) *fixture {
	f := &fixture{root: pkitest.NewCompany(t, "old root"), now: pkitest.Start}
	f.server = issue(t, f.root, "old", "old.example")
	ca := intermediate(t, f.root, nil)
	f.builtIn = &fakeCA{Company: ca, server: issue(t, ca, "built-in", "both.example", "new.example")}

	urls := []url.URL{{Scheme: "https", Host: "192.0.2.1:2379"}}
	o := Options{ClientURLs: urls, AdvertisedURLs: urls, Now: func() time.Time { return f.now }}
	o.ServerHosts = []string{"192.0.2.1"}
	f.builtIn.atAdoption = []*pb.OldAccess{{Anonymous: !verifiesClients}}
	if verifiesClients {
		o.TrustedCAFile = pkitest.WriteFile(t, "ca.pem", certificate.EncodeCertificates(f.root.Cert))
	}

	var err error
	o.Files, err = filetls.New(filetls.Options{Client: filetls.Port{Source: f, TrustedCAFile: o.TrustedCAFile}, Now: o.Now})
	if err != nil {
		t.Fatal(err)
	}

	f.Port = New(o)
	f.Use(f.builtIn, nil)
	return f
}

// classify connects as etcd's client does, which sends its certificate whichever CAs the server names.
func (f *fixture) classify(t *testing.T, cert tls.Certificate) string {
	client := pkitest.Outsider()
	client.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil }
	h := pkitest.Shake(t, client, f.tls())
	switch {
	case h.ServerErr != nil || f.Identify(&h.Server) != nil:
		return "refused"
	case len(h.Server.PeerCertificates) == 0:
		return "anonymous"
	case f.Revoked(h.Server.PeerCertificates) != nil:
		return "closed later"
	case f.IsBuiltIn(h.Server.VerifiedChains[0][0]):
		return "built-in"
	}
	return "old"
}

func TestPort_classifiesByIssuer(t *testing.T) {
	for _, verifies := range []bool{true, false} {
		f := newFixture(t, verifies)
		ca := f.builtIn.Company
		namesake := intermediate(t, f.root, func(c *x509.Certificate) { c.SubjectKeyId = ca.Cert.SubjectKeyId })
		below := intermediate(t, ca, func(c *x509.Certificate) { c.Subject.CommonName = "below" })

		for name, c := range map[string]struct {
			cert              tls.Certificate
			withCA, withoutCA string
		}{
			"none":                    {tls.Certificate{}, "refused", "anonymous"},
			"unrelated":               {issue(t, pkitest.NewCompany(t, "other"), "app"), "refused", "anonymous"},
			"old":                     {issue(t, f.root, "revoked"), "old", "anonymous"},
			"same issuer name and ID": {issue(t, namesake, "app"), "old", "anonymous"},
			"built-in":                {issue(t, ca, "app"), "built-in", "built-in"},
			"revoked":                 {issue(t, ca, "revoked"), "refused", "refused"},
			"indirect":                {issue(t, below, "app"), "refused", "anonymous"},
		} {
			want := c.withoutCA
			if verifies {
				want = c.withCA
			}
			if got := f.classify(t, c.cert); got != want {
				t.Errorf("%s, --trusted-ca-file %v: %s, want %s", name, verifies, got, want)
			}
		}
	}
}

func TestPort_oldRootDoesNotReviveRetiredCA(t *testing.T) {
	f := newFixture(t, true)
	f.builtIn.retired = true
	if got := f.classify(t, issue(t, f.builtIn.Company, "app")); got != "refused" {
		t.Error(got)
	}
}

func TestPort_serverCertificate(t *testing.T) {
	f := newFixture(t, true)
	expectCertificate := func(serverName, want string) {
		t.Helper()
		c, err := f.configFor(&tls.ClientHelloInfo{ServerName: serverName})
		if err != nil || c.Certificates[0].Leaf.Subject.CommonName != want {
			t.Errorf("%q does not get the %s certificate: %v", serverName, want, err)
		}
	}

	f.server = issue(t, f.root, "old", "both.example", "0.0.0.0")
	f.builtIn.pending = true
	expectCertificate("new.example", "old")
	f.builtIn.pending = false
	expectCertificate("new.example", "built-in")
	expectCertificate("both.example", "old")
	expectCertificate("neither.example", "old")
	expectCertificate("", "built-in")

	f.server = issue(t, f.root, "old", "192.0.2.1")
	expectCertificate("", "old")
	f.now = f.server.Leaf.NotAfter.Add(time.Second)
	expectCertificate("", "built-in")
	f.server = tls.Certificate{}
	expectCertificate("both.example", "built-in")
}

func TestAccess_anchorsAndWarnings(t *testing.T) {
	f := newFixture(t, true)
	check := func(anchor *x509.Certificate, warning string) {
		t.Helper()
		if got := f.Access().GetServerCas(); len(got) != 1 || string(got[0]) != string(anchor.Raw) {
			t.Errorf("the anchor is not %s", anchor.Subject)
		}
		if got := strings.Join(f.Warnings(), "\n"); !strings.Contains(got, warning) || (warning == "" && got != "") {
			t.Errorf("warnings %q, want %q", got, warning)
		}
	}

	f.server = issue(t, intermediate(t, f.root, nil), "old", "192.0.2.1")
	check(f.root.Cert, "")

	otherCA := pkitest.NewCompany(t, "other")
	f.server = issue(t, otherCA, "old", "192.0.2.2")
	check(otherCA.Cert, "192.0.2.1")

	f.server.Certificate = f.server.Certificate[:1]
	check(f.server.Leaf, "renewing that certificate locks out")

	f.server = tls.Certificate{Certificate: [][]byte{otherCA.Cert.Raw}, Leaf: otherCA.Cert}
	check(otherCA.Cert, "self-signed")

	if err := os.Remove(f.o.TrustedCAFile); err != nil {
		t.Fatal(err)
	}
	if a := f.Access(); a.GetAnonymous() || len(a.GetClientCas()) != 1 || len(f.Warnings()) != 1 {
		t.Errorf("without the CA's file: %v, %q", a, f.Warnings())
	}
	if !newFixture(t, false).Access().GetAnonymous() {
		t.Error("a port that requests no certificate is not reported")
	}
	if a := New(Options{ClientURLs: f.o.ClientURLs}).Access(); a != nil {
		t.Errorf("without old flags: %v", a)
	}
}

// A client that gets its ca.pem while the old certificate is invalid must still verify the renewed one.
func TestAccess_anchorIgnoresDates(t *testing.T) {
	const day = 24 * time.Hour
	start := pkitest.Start
	validFor := func(from, to time.Duration) func(*x509.Certificate) {
		return func(c *x509.Certificate) {
			c.Subject.CommonName = fmt.Sprint("valid for ", to-from)
			c.NotBefore = start.Add(from)
			c.NotAfter = start.Add(to)
		}
	}

	for name, c := range map[string]struct {
		issuer, leaf func(*x509.Certificate)
	}{
		"expired":              {validFor(0, 90*day), validFor(-day, 10*day)},
		"not valid yet":        {validFor(0, 90*day), validFor(30*day, 100*day)},
		"expired intermediate": {validFor(0, 10*day), validFor(-day, 90*day)},
	} {
		f := newFixture(t, true)
		issuer := intermediate(t, f.root, c.issuer)
		leaf := intermediate(t, issuer, c.leaf)
		f.server = tls.Certificate{Certificate: [][]byte{leaf.Cert.Raw, issuer.Cert.Raw}, PrivateKey: leaf.Key, Leaf: leaf.Cert}
		f.now = start.Add(20 * day)

		if got := f.Access().GetServerCas(); len(got) != 1 || string(got[0]) != string(f.root.Cert.Raw) {
			t.Errorf("%s: the anchor is not the old root", name)
		}
	}
}

func TestTrack_isBoundedAndForgets(t *testing.T) {
	f := newFixture(t, true)
	address := func(n int) net.Addr { return &net.TCPAddr{IP: net.IPv4(10, 0, byte(n>>8), byte(n))} }
	for _, ca := range []pkitest.Company{f.root, f.builtIn.Company} {
		f.Track(address(1), &tls.ConnectionState{PeerCertificates: []*x509.Certificate{issue(t, ca, "app").Leaf}})
	}

	for n := range 2 * maxClients {
		closed := f.Track(address(n), nil)
		closed()
		closed() // a second call must be harmless
	}
	if got := len(f.Clients()); got != maxClients+1 {
		t.Errorf("%d clients", got)
	}

	f.now = f.now.Add(retention + time.Second)
	got := f.Clients()
	if len(got) != 1 || got[0].GetWay() != "old-ca" || got[0].GetUser() != "app" || got[0].GetConnections() != 1 {
		t.Errorf("after an hour: %v", got)
	}
}

func TestPort_staysClosedWithoutTheOldCA(t *testing.T) {
	for name, change := range map[string]func(*fixture){
		"--client-cert-auth":     func(f *fixture) { f.o.ClientCertAuth = true },
		"closed at the adoption": func(f *fixture) { f.builtIn.atAdoption = []*pb.OldAccess{{}, {Member: 2, Anonymous: true}} },
		"added later":            func(f *fixture) { f.builtIn.atAdoption = []*pb.OldAccess{{Member: 2, HttpUrls: []string{"http://m2"}}} },
	} {
		f := newFixture(t, false)
		change(f)

		none := f.classify(t, tls.Certificate{})
		old := f.classify(t, issue(t, f.root, "app"))
		valid := f.classify(t, issue(t, f.builtIn.Company, "app"))
		revoked := f.classify(t, issue(t, f.builtIn.Company, "revoked"))
		if got := [4]string{none, old, revoked, valid}; got != [4]string{"refused", "refused", "refused", "built-in"} {
			t.Errorf("%s: %q", name, got)
		}
		if f.Access().GetAnonymous() {
			t.Errorf("%s: reported as open", name)
		}
	}
}

func TestPort_oldFlagsWaitForTheLedger(t *testing.T) {
	f := newFixture(t, true)
	f.builtIn.atAdoption = nil
	if got := f.classify(t, issue(t, f.root, "app")); got != "refused" || !slices.Contains(f.Warnings(), warnUnrecorded) {
		t.Errorf("before the record: %s, %q", got, f.Warnings())
	}
	f.builtIn.own = f.Access()
	if got := f.classify(t, issue(t, f.root, "app")); got != "old" {
		t.Errorf("after the record: %s", got)
	}
}

func TestPort_replacesAutoTLS(t *testing.T) {
	f := newFixture(t, false)
	f.o.AutoTLS = true
	for pending, want := range map[bool]string{true: "old", false: "built-in"} {
		f.builtIn.pending = pending
		c, err := f.configFor(&tls.ClientHelloInfo{ServerName: "old.example"})
		if err != nil || c.Certificates[0].Leaf.Subject.CommonName != want {
			t.Errorf("pending %t: not the %s certificate: %v", pending, want, err)
		}
		if len(f.Access().GetServerCas()) > 0 || slices.Contains(f.Warnings(), warnAutoTLS) != pending {
			t.Errorf("pending %t: %v, %q", pending, f.Access(), f.Warnings())
		}
	}
}

func TestWarnings_nameLostHosts(t *testing.T) {
	f := newFixture(t, true)
	f.o.ServerHosts = []string{"192.0.2.1", "kept.example"}
	f.o.ExtraHosts = []string{"kept.example"}
	f.server = issue(t, f.root, "old", "localhost", "KEPT.example", "lb.example", "0.0.0.0", "192.0.2.1", "192.0.2.9")
	if got := f.Warnings(); len(got) != 1 || !strings.HasSuffix(got[0], "--server-cert-hosts=kept.example,lb.example,192.0.2.9") {
		t.Errorf("%q", got)
	}
}

// The warning appears exactly if the adoption would change the certificate for a client without SNI.
func TestWarnings_clientsWithoutSNI(t *testing.T) {
	for host, want := range map[string]bool{"other.example": true, "0.0.0.0": true, "192.0.2.1": false} {
		f := newFixture(t, true)
		f.server = issue(t, f.root, "old", "old.example", host)

		f.builtIn.pending = true
		warned := slices.Contains(f.Warnings(), warnNoSNI)

		f.builtIn.pending = false
		c, err := f.configFor(new(tls.ClientHelloInfo))
		if err != nil {
			t.Fatal(err)
		}
		changed := !c.Certificates[0].Leaf.Equal(f.server.Leaf)

		if warned != want || changed != want {
			t.Errorf("%s: warned %t, certificate changed %t", host, warned, changed)
		}
		if slices.Contains(f.Warnings(), warnNoSNI) {
			t.Errorf("%s: the warning remains after the adoption", host)
		}
	}
}

func TestWarnings_hostOnlyInCommonName(t *testing.T) {
	f := newFixture(t, true)
	f.o.ServerHosts = append(f.o.ServerHosts, "kv.corp.example")
	for _, c := range []struct {
		commonName string
		hosts      []string
		warns      bool
	}{
		{"kv.corp.example", []string{"192.0.2.1"}, true},
		{"*.corp.example", nil, true},
		{"kv.corp.example", []string{"kv.corp.example"}, false},
		{"etcd server", []string{"192.0.2.1"}, false},
		{"192.0.2.1", []string{"192.0.2.1"}, false},
	} {
		f.server = issue(t, f.root, c.commonName, c.hosts...)
		if got := strings.Join(f.Warnings(), "\n"); strings.Contains(got, "common name") != c.warns {
			t.Errorf("%+v: got the warnings %q", c, got)
		}
	}
}
