package certificate_test

import (
	"crypto/x509"
	"errors"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

func TestNameOf_malformed(t *testing.T) {
	for _, s := range []string{
		"conclave://td/member/0", "conclave://td/member/", "conclave://td/member/1", "conclave://td/member/000000000000000G",
		"conclave://td/member/0000000000000ABC", "conclave://td/member/00000000000000001", "conclave:///member/0000000000000001",
		"conclave://TD/member/0000000000000001", "conclave://td/user/", "conclave://td/user/a/b", "conclave://td/other/x",
		"conclave://td/user/a?b=c", "conclave://td/user/a#b", "conclave://u@td/user/a", "conclave://td:1/user/a", "conclave:td/user/a",
		"conclave://td/user/%00", "conclave://td/user/%61", "conclave://td/user/a?", "conclave://td/user/a;b",
		"conclave://td/login/", "conclave://td/login/a/b", "conclave://td/login%2Fa", "conclave://td/%6Cogin/a", "conclave://td/user/../login/a",
	} {
		u, err := url.Parse(s)
		if err != nil {
			t.Fatal(err)
		}
		if n, err := certificate.NameOf(&x509.Certificate{URIs: []*url.URL{u}}); err == nil || errors.Is(err, certificate.ErrUnnamed) {
			t.Errorf("%s was parsed as %+v, %v", s, n, err)
		}
	}
}

// Each request of a client with a certificate reads its name.
func TestNameOf_userWithoutAllocations(t *testing.T) {
	cert := &x509.Certificate{URIs: []*url.URL{{Scheme: "conclave", Host: "td", Path: "/user/alice"}}}
	var n certificate.Name
	if allocs := testing.AllocsPerRun(100, func() { n, _ = certificate.NameOf(cert) }); allocs > 0 || n.User != "alice" {
		t.Errorf("read %+v with %v allocations", n, allocs)
	}
}

func TestIsTrustDomain_shapes(t *testing.T) {
	for s, want := range map[string]bool{
		"a": true, "0z.9-": true, strings.Repeat("a", 63): true,
		"": false, ".a": false, "-a": false, "aB": false, "a_": false, "a\n": false, "ü": false, strings.Repeat("a", 64): false,
	} {
		if got := certificate.IsTrustDomain(s); got != want {
			t.Errorf("%q: got %v", s, got)
		}
	}
}

// No user name can add the mark of a login, or remove it.
func TestIsLogin_mark(t *testing.T) {
	ca := pkitest.NewCA(t, certificate.AuthorityOptions{TrustDomain: "td"})
	for _, user := range []string{"alice", "../login/alice", "../user/alice"} {
		for _, login := range []bool{false, true} {
			cert := pkitest.Issue(t, ca, certificate.Request{Profile: certificate.ProfileClient, CN: user, Login: login}).Leaf
			n, err := certificate.NameOf(cert)
			if err != nil || n != (certificate.Name{TrustDomain: "td", User: user, Login: login}) || certificate.IsLogin(cert) != login {
				t.Errorf("%v is read as %+v, %v", cert.URIs, n, err)
			}
			if _, err := certificate.Renewal(cert); errors.Is(err, certificate.ErrRequest) != login {
				t.Errorf("renewal of %v: %v", cert.URIs, err)
			}
		}
	}

	if got := (certificate.Name{TrustDomain: "td", User: "a/b", Login: true}).URI().String(); got != "conclave://td/login/a%2Fb" {
		t.Errorf("the name is %s", got)
	}
}

func TestNameOf_count(t *testing.T) {
	member := certificate.Name{TrustDomain: "td", Member: 0xabc}.URI()
	user := certificate.Name{TrustDomain: "td", User: "root"}.URI()
	spiffe, err := url.Parse("spiffe://td/x")
	if err != nil {
		t.Fatal(err)
	}

	if _, err := certificate.NameOf(&x509.Certificate{URIs: []*url.URL{spiffe}}); !errors.Is(err, certificate.ErrUnnamed) {
		t.Errorf("no conclave name: %v", err)
	}
	if _, err := certificate.NameOf(&x509.Certificate{URIs: []*url.URL{member, user}}); err == nil {
		t.Error("two names were accepted")
	}
	if n, err := certificate.NameOf(&x509.Certificate{URIs: []*url.URL{spiffe, member}}); err != nil || n.Member != 0xabc || n.TrustDomain != "td" {
		t.Errorf("%+v, %v", n, err)
	}
}

func TestCleanHosts_forms(t *testing.T) {
	got, err := certificate.CleanHosts([]string{"N1.Example.COM.", "n1.example.com", " 10.0.0.1 ", "[::1]", "::1", "::ffff:10.0.0.1", "*.example.com", "a_b"})
	want := []string{"n1.example.com", "10.0.0.1", "::1", "*.example.com", "a_b"}
	if err != nil || !slices.Equal(got, want) {
		t.Fatalf("%v, %v; want %v", got, err, want)
	}

	for _, bad := range []string{"a..b", "-a", "a-", "*", "a.*.b", "a b", strings.Repeat("a", 64), strings.Repeat("a.", 130) + "a", "ü", "a/b", "%"} {
		if got, err := certificate.CleanHosts([]string{bad}); err == nil {
			t.Errorf("%q becomes %v", bad, got)
		}
	}

	many := make([]string, 257)
	for i := range many {
		many[i] = "h" + strconv.Itoa(i)
	}
	if _, err := certificate.CleanHosts(many); err == nil {
		t.Error("no bound on names")
	}
}

func TestHostsOf_urls(t *testing.T) {
	got := certificate.HostsOf("https://n1.example.com:2380", "https://0.0.0.0:2379", "https://[::]:2379", "https://[fd00::1]:2380", "unix://n1:1", "unixs:///run/Conclave.sock", "unixs://n1:1", "://", "https://10.0.0.1")
	if want := []string{"n1.example.com", "fd00::1", "conclave.sock", "n1", "10.0.0.1"}; !slices.Equal(got, want) {
		t.Fatalf("%v, want %v", got, want)
	}
}
