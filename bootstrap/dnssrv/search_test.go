package dnssrv

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/conclave-kv/conclave/bootstrap"
)

// Members and clients complete a domain in libc's order, and take all records from one domain.
func TestSearch_srvRecords(t *testing.T) {
	t.Parallel()
	var records []Record
	for domain, port := range map[string]uint16{"kv.prod.example.com": 100, "kv.example.com": 200, "kv.example.com.dev.example.com": 300} {
		records = append(records,
			Record{Host: "a." + domain, Addr: netip.MustParseAddr("192.0.2.1"), Service: plainService, Port: port},
			Record{Host: "a." + domain, Service: "_etcd-client._tcp", Port: port + 1})
	}
	records = append(records, Record{Host: "a.kv.example.com", Service: "_etcd-client-ssl._tcp", Port: 202})
	// Move each SRV record into the subdomain of its host.
	for i, r := range records {
		records[i].Service += strings.TrimSuffix(strings.TrimPrefix(r.Host, "a"), ".example.com")
	}

	z, err := newZone("example.com", 1, netip.Addr{}, append(records, Record{Host: "_tcp.kv.down.example.com", Unknown: true}))
	if err != nil {
		t.Fatal(err)
	}
	server := startFake(t, func(w dns.ResponseWriter, query *dns.Msg) {
		reply := z.reply(query)
		if name := query.Question[0].Name; strings.HasSuffix(name, "._tcp.kv.") || strings.HasSuffix(name, ".broken.") {
			reply.Rcode = dns.RcodeServerFailure
		}
		_ = w.WriteMsg(reply)
	})

	const pod = "prod.example.com example.com\noptions ndots:5"
	// want lacks the last digit of the port: 0 for the peer URL, 1 for the client URL.
	for _, c := range []struct{ search, domain, want, fails string }{
		{pod, "kv", "a.kv.prod.example.com:10", ""},
		{pod, "KV.prod", "a.kv.prod.example.com:10", ""},
		{pod, "kv.example.com", "a.kv.example.com:20", ""},
		{"prod.example.com", "kv", "a.kv.prod.example.com:10", ""},
		{"refused.test prod.example.com", "kv", "a.kv.prod.example.com:10", ""},
		{"dev.example.com", "kv.example.com", "a.kv.example.com:20", ""},
		{"dev.example.com\noptions ndots:5", "kv.example.com", "a.kv.example.com.dev.example.com:30", ""},
		{"dev.example.com\noptions ndots:5", "kv.example.com.", "a.kv.example.com:20", ""},
		{"broken\noptions ndots:5", "kv.example.com", "a.kv.example.com:20", ""},
		{"down.example.com example.com", "kv", "", "SERVFAIL"},
		{pod, "kv.", "", "SERVFAIL"},
		{pod, "none", "", "domains searched: none.prod.example.com, none.example.com, none"},
	} {
		t.Run(c.domain+" in "+c.search, func(t *testing.T) {
			r := newSystemResolver(t, "", "search "+c.search+"\n", server.addr)
			source := &Source{Resolver: r, Domain: c.domain}
			answer, err := source.Lookup(t.Context(), bootstrap.Self{PeerURLs: []string{"http://" + c.want + "0"}})
			found, clientErr := ClientEndpoints(t.Context(), r, c.domain, "")
			if c.fails != "" {
				wantErrorContains(t, err, c.fails)
				wantErrorContains(t, clientErr, c.fails)
				return
			}

			client := []string{"http://" + c.want + "1"}
			if err != nil || answer.Self != 0 || len(answer.Missing) > 0 || !slices.Equal(answer.ClientURLs, client) {
				t.Errorf("member: %+v, %v", answer, err)
			}
			// Only kv.example.com has a TLS client record.
			if clientErr != nil || !slices.Equal(found.Plain, client) || len(found.TLS) > 0 != strings.HasSuffix(c.want, ":20") {
				t.Errorf("client: %+v, %v", found, clientErr)
			}
		})
	}

	secure := &Source{Resolver: newSystemResolver(t, "", "search "+pod+"\n", server.addr), Domain: "kv", Secure: true}
	if _, err := secure.Lookup(t.Context(), bootstrap.Self{}); !errors.Is(err, bootstrap.ErrRefused) {
		t.Errorf("a member with TLS finds plaintext records: %v", err)
	}
}

// A failed query does not change which hosts a name lists.
func TestLookupPublished_failureIsNotAbsence(t *testing.T) {
	t.Parallel()
	server := startFake(t, func(w dns.ResponseWriter, query *dns.Msg) {
		switch q := query.Question[0]; {
		case q.Name == "kv.", strings.HasSuffix(q.Name, ".down."), q.Name == "no-a.test." && q.Qtype == dns.TypeA,
			q.Name == "no-aaaa.test." && q.Qtype == dns.TypeAAAA:
			respondWith(t, dns.RcodeServerFailure)(w, query)
		case strings.HasSuffix(q.Name, ".refused."):
			respondWith(t, dns.RcodeRefused)(w, query)
		default:
			respondWith(t, dns.RcodeSuccess, q.Name+" 5 IN A 192.0.2.1", q.Name+" 5 IN AAAA 2001:db8::1")(w, query)
		}
	})

	for _, c := range []struct {
		search, name string
		want         int
	}{
		{"down test", "kv", 0},
		{"down test", "also-top-level", 0},
		{"refused test", "kv", 2},
		{"test\noptions ndots:0", "kv", 2},
		{"down\noptions ndots:5", "kv.test", 2},
		{"test", "no-a.test.", 0},
		{"test", "no-aaaa.test.", 1},
	} {
		r := newSystemResolver(t, "", "search "+c.search+"\n", server.addr)
		if got, err := r.LookupPublished(t.Context(), c.name); len(got) != c.want || errors.Is(err, ErrUnavailable) != (c.want == 0) {
			t.Errorf("%s in %s: got %v, %v", c.name, c.search, got, err)
		}
		if _, err := r.LookupHost(t.Context(), c.name); err != nil {
			t.Errorf("%s in %s cannot be dialed: %v", c.name, c.search, err)
		}
	}
}

func TestClientEndpoints_listedTwice(t *testing.T) {
	t.Parallel()
	server := startFake(t, respondWith(t, dns.RcodeSuccess,
		"_etcd-client._tcp.example.com. 5 IN SRV 0 0 2379 a.example.com.", "_etcd-client._tcp.example.com. 5 IN SRV 1 0 2379 A.example.com."))
	if found, err := ClientEndpoints(t.Context(), resolverFor(t, server.addr), "example.com", ""); err != nil || len(found.Plain) != 1 {
		t.Errorf("got %+v, %v", found, err)
	}
}
