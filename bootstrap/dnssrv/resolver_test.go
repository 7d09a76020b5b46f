package dnssrv

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
)

const singleAttempt = "options timeout:1 attempts:1\n"

// manyAttempts has the same timeout of one second, but enough attempts to outlast a stall of the machine.
const manyAttempts = "options timeout:1 attempts:5\n"

func TestResolver_srv(t *testing.T) {
	t.Parallel()
	server := serve(t,
		Record{Host: "Infra1.Example.com.", Service: tlsService, Port: 2381},
		Record{Host: "infra0.example.com", Service: tlsService, Port: 2380})
	got, err := resolverFor(t, server.Addr()).LookupSRV(t.Context(), "etcd-server-ssl", "EXAMPLE.com.")
	if err != nil {
		t.Fatal(err)
	}
	want := []SRV{{Target: "infra0.example.com", Port: 2380}, {Target: "infra1.example.com", Port: 2381}}
	if !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestResolver_srvOrder(t *testing.T) {
	t.Parallel()
	server := startFake(t, respondWith(t, dns.RcodeSuccess,
		"_x._tcp.example.com. 5 IN SRV 20 0 1 a.example.com.",
		"_x._tcp.example.com. 5 IN SRV 10 1 3 c.example.com.",
		"_x._tcp.example.com. 5 IN SRV 10 9 2 b.example.com.",
		"_x._tcp.example.com. 5 IN SRV 10 1 2 c.example.com."))
	got, err := resolverFor(t, server.addr).LookupSRV(t.Context(), "x", "example.com")
	if err != nil {
		t.Fatal(err)
	}
	want := []SRV{{"b.example.com", 2, 10, 9}, {"c.example.com", 2, 10, 1}, {"c.example.com", 3, 10, 1}, {"a.example.com", 1, 20, 0}}
	if !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// A packet that does not answer the query is ignored, and the answer after it is still
// accepted.
func TestResolver_garbage(t *testing.T) {
	t.Parallel()
	good := parseRecords(t, "infra0.example.com. 5 IN A 192.0.2.1")
	evil := parseRecords(t, "infra0.example.com. 5 IN A 203.0.113.66")
	forge := func(query *dns.Msg, change func(*dns.Msg)) *dns.Msg {
		reply := new(dns.Msg).SetReply(query)
		reply.Answer = evil
		change(reply)
		return reply
	}

	server := startFake(t, func(w dns.ResponseWriter, query *dns.Msg) {
		_, _ = w.Write([]byte("not DNS"))
		_, _ = w.Write([]byte(strings.Repeat("not DNS at all ", 9)))
		_ = w.WriteMsg(forge(query, func(m *dns.Msg) { m.Id++ }))
		_ = w.WriteMsg(forge(query, func(m *dns.Msg) { m.Question[0].Name = "other.example.com." }))
		_ = w.WriteMsg(forge(query, func(m *dns.Msg) { m.Question[0].Qtype = dns.TypeMX }))
		_ = w.WriteMsg(forge(query, func(m *dns.Msg) { m.Question = nil }))
		_ = w.WriteMsg(forge(query, func(m *dns.Msg) { m.Response = false }))

		reply := new(dns.Msg).SetReply(query)
		if query.Question[0].Qtype == dns.TypeA {
			reply.Answer = good
		}
		_ = w.WriteMsg(reply)
	})

	got, err := resolverFor(t, server.addr).LookupHost(t.Context(), "infra0.example.com")
	if err != nil || !slices.Equal(got, addrs("192.0.2.1")) {
		t.Errorf("got %v, %v", got, err)
	}
}

// If a server sends only garbage, the next one is asked.
func TestResolver_garbageOnly(t *testing.T) {
	t.Parallel()
	flood := startFake(t, func(w dns.ResponseWriter, query *dns.Msg) {
		reply := new(dns.Msg).SetReply(query)
		reply.Id++
		for range maxMalformed + 8 {
			_ = w.WriteMsg(reply)
		}
	})
	good := serve(t, Record{Host: "infra0.example.com", Addr: netip.MustParseAddr("192.0.2.1")})
	got, err := newSystemResolver(t, "", manyAttempts, flood.addr, good.Addr()).LookupHost(t.Context(), "infra0.example.com")
	if err != nil || !slices.Equal(got, addrs("192.0.2.1")) {
		t.Errorf("got %v, %v", got, err)
	}

	_, err = newSystemResolver(t, "", singleAttempt, flood.addr).LookupHost(t.Context(), "infra0.example.com")
	if !errors.Is(err, ErrUnavailable) {
		t.Errorf("error %v", err)
	}
}

// Records for names other than the queried one are ignored.
func TestResolver_foreignRecords(t *testing.T) {
	t.Parallel()
	server := startFake(t, respondWith(t, dns.RcodeSuccess,
		"other.example.com. 5 IN A 203.0.113.66", "alias.example.com. 5 IN CNAME other.example.com."))
	got, err := resolverFor(t, server.addr).LookupHost(t.Context(), "infra0.example.com")
	if !errors.Is(err, ErrNotFound) {
		t.Errorf("got %v, %v", got, err)
	}
}

// The next server is tried after one that is down, fails, refuses, sends a referral, or never responds.
func TestResolver_allServers(t *testing.T) {
	t.Parallel()
	lame := startFake(t, func(w dns.ResponseWriter, query *dns.Msg) {
		reply := new(dns.Msg).SetReply(query)
		reply.Ns = parseRecords(t, "com. 5 IN NS a.gtld-servers.net.")
		_ = w.WriteMsg(reply)
	})
	good := serve(t, Record{Host: "infra0.example.com", Addr: netip.MustParseAddr("192.0.2.1")})

	for name, bad := range map[string]string{
		"absent":   deadServer(t),
		"SERVFAIL": startFake(t, respondWith(t, dns.RcodeServerFailure)).addr,
		"REFUSED":  startFake(t, respondWith(t, dns.RcodeRefused)).addr,
		"lame":     lame.addr,
		"silent":   startFake(t, silent).addr,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			got, err := newSystemResolver(t, "", manyAttempts, bad, good.Addr()).LookupHost(t.Context(), "infra0.example.com")
			if err != nil || !slices.Equal(got, addrs("192.0.2.1")) {
				t.Errorf("got %v, %v", got, err)
			}
		})
	}
}

// A peer's dial has no more time than resolv.conf gives to one server.
func TestResolver_deadlineIsShared(t *testing.T) {
	t.Parallel()
	good := serve(t, Record{Host: "infra0.example.com", Addr: netip.MustParseAddr("192.0.2.1")})
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	got, err := newSystemResolver(t, "", "options timeout:30\n", startFake(t, silent).addr, good.Addr()).LookupHost(ctx, "infra0.example.com")
	if err != nil || !slices.Equal(got, addrs("192.0.2.1")) {
		t.Errorf("got %v, %v", got, err)
	}
}

// A name that does not exist and a lookup that fails are different errors.
func TestResolver_notFoundIsNotFailure(t *testing.T) {
	t.Parallel()
	server := serve(t, Record{Host: "infra0.example.com", Service: tlsService, Port: 1})
	_, err := resolverFor(t, server.Addr()).LookupHost(t.Context(), "nobody.example.com")
	if !errors.Is(err, ErrNotFound) || errors.Is(err, ErrUnavailable) {
		t.Errorf("NXDOMAIN gives %v", err)
	}
	wantErrorContains(t, err, "nobody.example.com", "NXDOMAIN", server.Addr())

	_, err = resolverFor(t, server.Addr()).LookupHost(t.Context(), "_tcp.example.com")
	if !errors.Is(err, ErrNotFound) {
		t.Errorf("a name without addresses gives %v", err)
	}
	wantErrorContains(t, err, "no ", " record")

	fails := startFake(t, respondWith(t, dns.RcodeServerFailure))
	_, err = resolverFor(t, fails.addr).LookupHost(t.Context(), "infra0.example.com")
	if errors.Is(err, ErrNotFound) || !errors.Is(err, ErrUnavailable) {
		t.Errorf("SERVFAIL gives %v", err)
	}
	wantErrorContains(t, err, "returned SERVFAIL", fails.addr)
}

// The option attempts sets the number of rounds over the servers.
func TestResolver_attempts(t *testing.T) {
	t.Parallel()
	fails := startFake(t, respondWith(t, dns.RcodeServerFailure))
	r := newSystemResolver(t, "", "options attempts:3\n", fails.addr)
	if _, err := r.LookupSRV(t.Context(), "x", "example.com"); err == nil {
		t.Fatal("no error")
	}
	if n := fails.queries.Load(); n != 3 {
		t.Errorf("asked %d times, want 3", n)
	}
}

// A lookup returns when its context is done, even if the servers do not respond.
func TestResolver_contextDone(t *testing.T) {
	t.Parallel()
	arrived := make(chan struct{}, 8)
	quiet := startFake(t, func(dns.ResponseWriter, *dns.Msg) { arrived <- struct{}{} })
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		<-arrived
		cancel()
	}()
	start := time.Now()
	_, err := newSystemResolver(t, "", "options timeout:30\n", quiet.addr).LookupSRV(ctx, "x", "example.com")
	if !errors.Is(err, context.Canceled) || time.Since(start) > 10*time.Second {
		t.Errorf("error %v after %s", err, time.Since(start))
	}
}

// Servers from before EDNS0 are asked without it. Some return the header alone.
func TestResolver_noEDNS(t *testing.T) {
	t.Parallel()
	for _, bare := range []bool{false, true} {
		server := startFake(t, func(w dns.ResponseWriter, query *dns.Msg) {
			if query.IsEdns0() != nil {
				reply := new(dns.Msg).SetRcode(query, dns.RcodeFormatError)
				if bare {
					reply.Question = nil
				}
				_ = w.WriteMsg(reply)
				return
			}
			respondWith(t, dns.RcodeSuccess, "infra0.example.com. 5 IN A 192.0.2.1")(w, query)
		})

		got, err := resolverFor(t, server.addr).LookupHost(t.Context(), "infra0.example.com")
		if err != nil || !slices.Equal(got, addrs("192.0.2.1")) {
			t.Errorf("without a question %v: got %v, %v", bare, got, err)
		}
	}
}

func TestResolver_aliases(t *testing.T) {
	t.Parallel()
	whole := respondWith(t, dns.RcodeSuccess, "b.example.com. 5 IN CNAME c.example.com.",
		"a.example.com. 5 IN CNAME B.example.com.", "C.example.com. 5 IN A 192.0.2.1")
	piecemeal := func(w dns.ResponseWriter, query *dns.Msg) {
		line := map[string]string{
			"a.example.com.": "a.example.com. 5 IN CNAME b.example.com.",
			"b.example.com.": "b.example.com. 5 IN CNAME c.example.com.",
			"c.example.com.": "c.example.com. 5 IN A 192.0.2.1",
		}[query.Question[0].Name]
		respondWith(t, dns.RcodeSuccess, line)(w, query)
	}

	for name, handler := range map[string]func(dns.ResponseWriter, *dns.Msg){"inOneAnswer": whole, "oneByOne": piecemeal} {
		got, err := resolverFor(t, startFake(t, handler).addr).LookupHost(t.Context(), "a.example.com")
		if err != nil || !slices.Equal(got, addrs("192.0.2.1")) {
			t.Errorf("%s: got %v, %v", name, got, err)
		}
	}

	srv := startFake(t, respondWith(t, dns.RcodeSuccess,
		"_x._tcp.example.com. 5 IN CNAME _x._tcp.example.net.", "_x._tcp.example.net. 5 IN SRV 0 0 1 a.example.net."))
	if got, err := resolverFor(t, srv.addr).LookupSRV(t.Context(), "x", "example.com"); err != nil || len(got) != 1 {
		t.Errorf("SRV behind an alias: %v, %v", got, err)
	}
}

func TestResolver_aliasLoop(t *testing.T) {
	t.Parallel()
	inOne := startFake(t, respondWith(t, dns.RcodeSuccess, "a.example.com. 5 IN CNAME b.example.com.", "b.example.com. 5 IN CNAME a.example.com."))
	_, err := resolverFor(t, inOne.addr).LookupHost(t.Context(), "a.example.com")
	wantErrorContains(t, err, "aliases (CNAME) in a row")

	var n atomic.Int64
	endless := startFake(t, func(w dns.ResponseWriter, query *dns.Msg) {
		name := query.Question[0].Name
		respondWith(t, dns.RcodeSuccess, fmt.Sprintf("%s 5 IN CNAME x%d.example.com.", name, n.Add(1)))(w, query)
	})
	_, err = resolverFor(t, endless.addr).LookupHost(t.Context(), "a.example.com")
	wantErrorContains(t, err, "aliases (CNAME) in a row")
	if queries := endless.queries.Load(); queries > 2*(maxCNAMEChain+1) {
		t.Errorf("followed for %d queries", queries)
	}

	dangling := startFake(t, respondWith(t, dns.RcodeNameError, "a.example.com. 5 IN CNAME gone.example.com."))
	_, err = resolverFor(t, dangling.addr).LookupHost(t.Context(), "a.example.com")
	wantErrorContains(t, err, "alias of gone.example.com", "NXDOMAIN")
}

func TestResolver_addressesOfBothFamilies(t *testing.T) {
	t.Parallel()
	server := serve(t,
		Record{Host: "infra0.example.com", Addr: netip.MustParseAddr("2001:db8::1")},
		Record{Host: "infra0.example.com", Addr: netip.MustParseAddr("192.0.2.9")},
		Record{Host: "infra0.example.com", Addr: netip.MustParseAddr("192.0.2.1")})
	got, err := resolverFor(t, server.Addr()).LookupHost(t.Context(), "infra0.example.com.")
	if err != nil || !slices.Equal(got, addrs("192.0.2.1", "192.0.2.9", "2001:db8::1")) {
		t.Errorf("got %v, %v", got, err)
	}
}

// One family's failure or slowness does not hide the other's addresses.
func TestResolver_oneFamilyFails(t *testing.T) {
	t.Parallel()
	for name, other := range map[string]func(dns.ResponseWriter, *dns.Msg){
		"SERVFAIL": respondWith(t, dns.RcodeServerFailure), "silent": silent,
	} {
		server := startFake(t, func(w dns.ResponseWriter, query *dns.Msg) {
			if query.Question[0].Qtype == dns.TypeAAAA {
				other(w, query)
				return
			}
			respondWith(t, dns.RcodeSuccess, "infra0.example.com. 5 IN A 192.0.2.1")(w, query)
		})
		start := time.Now()
		got, err := newSystemResolver(t, "", "options timeout:30\n", server.addr).LookupHost(t.Context(), "infra0.example.com")
		if err != nil || !slices.Equal(got, addrs("192.0.2.1")) || time.Since(start) > 10*time.Second {
			t.Errorf("%s: got %v, %v after %s", name, got, err, time.Since(start))
		}
	}
}

func TestResolver_hostsFile(t *testing.T) {
	t.Parallel()
	server := serve(t, Record{Host: "infra0.example.com", Addr: netip.MustParseAddr("192.0.2.1")})
	r := newSystemResolver(t, "10.0.0.7 Infra0.Example.com infra0 # comment 10.9.9.9\nnonsense line\nfd00::7 infra0.example.com\n", singleAttempt, server.Addr())
	for host, want := range map[string][]netip.Addr{
		"infra0.example.com":  addrs("10.0.0.7", "fd00::7"),
		"INFRA0":              addrs("10.0.0.7"),
		"192.0.2.77":          addrs("192.0.2.77"),
		"::ffff:192.0.2.77":   addrs("192.0.2.77"),
		"localhost":           addrs("127.0.0.1", "::1"),
		"sub.localhost":       addrs("127.0.0.1", "::1"),
		"infra0.example.com.": addrs("10.0.0.7", "fd00::7"),
	} {
		if got, err := r.LookupHost(t.Context(), host); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got %v, %v; want %v", host, got, err, want)
		}
	}
}

// Short names are completed from the search list as libc does it: before the
// name itself when it has fewer than ndots dots, else after.
func TestResolver_searchList(t *testing.T) {
	t.Parallel()
	server := serve(t,
		Record{Host: "infra0.example.com", Addr: netip.MustParseAddr("192.0.2.1")},
		Record{Host: "a.b.example.com", Addr: netip.MustParseAddr("192.0.2.2")},
		Record{Host: "infra0.example.com.example.com", Addr: netip.MustParseAddr("192.0.2.3")})
	r := newSystemResolver(t, "", "search other.test example.com\noptions ndots:2 attempts:1\n", server.Addr())
	for host, want := range map[string]string{
		"infra0": "192.0.2.1", "a.b": "192.0.2.2", "infra0.example.com": "192.0.2.1", "infra0.example.com.": "192.0.2.1",
	} {
		if got, err := r.LookupHost(t.Context(), host); err != nil || !slices.Equal(got, addrs(want)) {
			t.Errorf("%s: got %v, %v; want %s", host, got, err, want)
		}
	}
	// This server refuses other.test, so it is unknown whether the name exists.
	if _, err := r.LookupHost(t.Context(), "nobody"); !errors.Is(err, ErrUnavailable) {
		t.Errorf("error %v", err)
	}
}

// With --discovery-srv-server no other server is queried and the search list is ignored, but the hosts
// file still applies.
func TestResolver_explicitServer(t *testing.T) {
	t.Parallel()
	system := startFake(t, respondWith(t, dns.RcodeSuccess, "infra0.example.com. 5 IN A 203.0.113.66"))
	chosen := serve(t, Record{Host: "infra0.example.com", Addr: netip.MustParseAddr("192.0.2.1")})
	r := newSystemResolver(t, "10.0.0.7 known\n", "search example.com\n", system.addr)
	r.server = chosen.Addr()

	if got, err := r.LookupHost(t.Context(), "infra0.example.com"); err != nil || !slices.Equal(got, addrs("192.0.2.1")) {
		t.Errorf("got %v, %v", got, err)
	}
	if got, err := r.LookupHost(t.Context(), "known"); err != nil || !slices.Equal(got, addrs("10.0.0.7")) {
		t.Errorf("got %v, %v", got, err)
	}
	if got, err := r.LookupHost(t.Context(), "infra0"); err == nil {
		t.Errorf("completed to %v", got)
	}
	if n := system.queries.Load(); n != 0 {
		t.Errorf("the system's server was asked %d times", n)
	}

	// A server given by name is found through the system.
	_, port, _ := net.SplitHostPort(chosen.Addr())
	r = newSystemResolver(t, "127.0.0.1 dns.corp\n", "", system.addr)
	r.server = net.JoinHostPort("dns.corp", port)
	if got, err := r.LookupHost(t.Context(), "infra0.example.com"); err != nil || !slices.Equal(got, addrs("192.0.2.1")) {
		t.Errorf("got %v, %v", got, err)
	}
}

// If the server's own name does not resolve, the error is not about the queried name.
func TestResolver_explicitServerUnknown(t *testing.T) {
	t.Parallel()
	system := serve(t)
	r := newSystemResolver(t, "", "", system.Addr())
	r.server = "dns.example.com:53"
	_, err := r.LookupSRV(t.Context(), "x", "example.net")
	if errors.Is(err, ErrNotFound) || !errors.Is(err, ErrUnavailable) {
		t.Errorf("error %v", err)
	}
	wantErrorContains(t, err, "the host of --discovery-srv-server dns.example.com:53 does not resolve: no such name (NXDOMAIN)")
}

func TestNewResolver_server(t *testing.T) {
	for text, want := range map[string]string{
		"10.0.0.53:5353": "10.0.0.53:5353", "10.0.0.53": "10.0.0.53:53", "fd00::53": "[fd00::53]:53",
		"[fd00::53]": "[fd00::53]:53", "[fd00::53]:5353": "[fd00::53]:5353", "DNS.corp": "dns.corp:53", "dns.corp:5353": "dns.corp:5353",
	} {
		if r, err := NewResolver(ResolverOptions{Server: text}); err != nil || r.server != want {
			t.Errorf("%s: %+v, %v", text, r, err)
		}
	}
	for _, text := range []string{":53", "dns.corp:", "dns.corp:0", "dns.corp:99999", "dns.corp:x", "a b:53", "http://dns.corp:53", "a:b:c"} {
		_, err := NewResolver(ResolverOptions{Server: text})
		wantErrorContains(t, err, "--discovery-srv-server", fmt.Sprintf("%q", text), "host:port")
	}
}

// For any response, following its aliases terminates, and yields only records of the queried type.
func FuzzFollow(tf *testing.F) {
	f := testfuzz.New(tf, 300)
	reply := new(dns.Msg).SetQuestion("a.example.com.", dns.TypeA)
	for _, line := range []string{"a.example.com. 5 IN CNAME b.example.com.", "b.example.com. 5 IN A 192.0.2.1", "b.example.com. 5 IN CNAME a.example.com."} {
		rr, err := dns.NewRR(line)
		if err != nil {
			f.Fatal(err)
		}
		reply.Answer = append(reply.Answer, rr)
	}

	packet, err := reply.Pack()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(packet)

	f.Fuzz(func(t *testing.T, packet []byte) {
		m := new(dns.Msg)
		if m.Unpack(packet) != nil || len(m.Question) == 0 {
			return
		}

		found, _, hops := followCNAMEs(m.Answer, m.Question[0].Name, dns.TypeA)
		if hops > maxCNAMEChain+1 {
			t.Errorf("%d hops", hops)
		}
		for _, rr := range found {
			if rr.Header().Rrtype != dns.TypeA {
				t.Errorf("found %s", rr)
			}
		}
		_ = addrsOf(found)
	})
}
