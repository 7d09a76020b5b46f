package dnssrv

import (
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
)

// A change of resolv.conf is noticed by a running process.
func TestResolver_confChanges(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	conf := filepath.Join(dir, "resolv.conf")
	r, err := NewResolver(ResolverOptions{ConfFile: conf, HostsFile: filepath.Join(dir, "hosts")})
	if err != nil {
		t.Fatal(err)
	}

	servers := func() []string {
		r.conf.mu.Lock()
		r.conf.checked = time.Time{} // as if recheck had passed
		r.conf.mu.Unlock()
		p, err := r.policy(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return p.servers
	}

	if got := servers(); !slices.Equal(got, []string{"127.0.0.1:53", "[::1]:53"}) {
		t.Errorf("without a file: %v", got)
	}

	write(t, conf, "nameserver 192.0.2.53\nnameserver fe80::1%eth0\n")
	if got := servers(); !slices.Equal(got, []string{"192.0.2.53:53", "[fe80::1%eth0]:53"}) {
		t.Errorf("with the first file: %v", got)
	}

	write(t, conf, "nameserver 198.51.100.53\n")
	if got := servers(); !slices.Equal(got, []string{"198.51.100.53:53"}) {
		t.Errorf("with the second file: %v", got)
	}
}

func TestReadConf(t *testing.T) {
	standard := resolvConf{servers: []string{"127.0.0.1:53", "[::1]:53"}, ndots: 1, timeout: 5 * time.Second, attempts: 2}

	for _, e := range []struct {
		text, host, env string
		change          func(*resolvConf)
	}{
		{"", "m1", "", func(*resolvConf) {}},
		{"", "m1.example.com", "", func(c *resolvConf) { c.search = []string{"example.com"} }},
		{"search\n", "m1.example.com", "", func(c *resolvConf) { c.search = []string{"example.com"} }},
		{"search .\n", "m1.example.com", "", func(*resolvConf) {}},
		{"search a.test b.test.\ndomain c.test d.test\n", "m1.example.com", "", func(c *resolvConf) { c.search = []string{"c.test"} }},
		{"domain c.test\nsearch a.test\tb.test. # all\n#search x\n;search y\n", "m1.example.com", "", func(c *resolvConf) { c.search = []string{"a.test", "b.test"} }},
		{"search a.test\n", "m1", "LOCALDOMAIN=b.test c.test", func(c *resolvConf) { c.search = []string{"b.test", "c.test"} }},
		{"nameserver 10.0.0.1 ; first\nnameserver dns.test\nnameserver fd00::2\nnameserver 10.0.0.3\nnameserver 10.0.0.4\n", "m1", "",
			func(c *resolvConf) { c.servers = []string{"10.0.0.1:53", "[fd00::2]:53", "10.0.0.3:53"} }},
		{"options ndots:2 timeout:3\noptions attempts:4 rotate use-vc trust-ad edns0\n", "m1", "", func(c *resolvConf) {
			*c = resolvConf{servers: c.servers, ndots: 2, timeout: 3 * time.Second, attempts: 4, rotate: true, tcp: true}
		}},
		{"options ndots:99 timeout:99 attempts:99\n", "m1", "", func(c *resolvConf) { c.ndots, c.timeout, c.attempts = 15, 30*time.Second, 5 }},
		{"options timeout:0 attempts:0 ndots:x\n", "m1", "", func(c *resolvConf) { c.timeout, c.attempts = time.Second, 1 }},
		{"options ndots:2\n", "m1", "RES_OPTIONS=ndots:3 use-vc", func(c *resolvConf) { c.ndots, c.tcp = 3, true }},
	} {
		want := standard
		e.change(&want)

		got, err := readConf(strings.NewReader(e.text), e.host, func(name string) string {
			value, _ := strings.CutPrefix(e.env, name+"=")
			if value == e.env {
				return ""
			}
			return value
		})
		if err != nil || !reflect.DeepEqual(*got, want) {
			t.Errorf("%q on %s, %s: got %+v, %v, want %+v", e.text, e.host, e.env, got, err, want)
		}
	}
}

// The options that control how servers are queried.
func TestResolver_options(t *testing.T) {
	t.Parallel()
	answer := respondWith(t, dns.RcodeSuccess, "m1.example.com. 5 IN A 192.0.2.1")
	one := startFake(t, answer)
	two := startFake(t, answer)
	r := newSystemResolver(t, "", "options rotate use-vc\n", one.addr, two.addr)
	for range 4 {
		if got, err := r.LookupHost(t.Context(), "m1.example.com"); err != nil || !slices.Equal(got, addrs("192.0.2.1")) {
			t.Fatalf("got %v, %v", got, err)
		}
	}
	for _, s := range []*fakeServer{one, two} {
		if s.queries.Load() == 0 || s.tcp.Load() != s.queries.Load() {
			t.Errorf("a server was asked %d times, %d of them over TCP", s.queries.Load(), s.tcp.Load())
		}
	}
}

func FuzzParseHosts(tf *testing.F) {
	f := testfuzz.New(tf, 300)
	f.Add("127.0.0.1 localhost\n::1 ip6-localhost # x\n")
	f.Add("fe80::1%eth0 a\nnonsense\n1.2.3.4\n")
	f.Fuzz(func(t *testing.T, text string) {
		hosts, err := parseHosts(strings.NewReader(text))
		if err != nil {
			return
		}
		for name, list := range hosts {
			if name != strings.ToLower(name) || len(list) == 0 {
				t.Errorf("%q: %v", name, list)
			}
		}
	})
}
