package dnssrv

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/conclave-kv/conclave/bootstrap"
)

const serverRecord = tlsService + ".example.com. SRV 0 0 2380 m1.example.com."

func TestSource_behindLocalResolver(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		additional []string
		self       int
		missing    string
	}{
		"own record":  {[]string{"m1.example.com. A 192.0.2.1"}, 0, ""},
		"clone":       {[]string{"m1.example.com. A 192.0.2.2"}, bootstrap.Unknown, "192.0.2.2"},
		"no evidence": {[]string{"m2.example.com. A 192.0.2.1"}, bootstrap.Unknown, "line 2 of "},
	} {
		records := parseRecords(t, serverRecord, "m1.example.com. A 127.0.1.1")
		additional := parseRecords(t, c.additional...)
		stub := startFake(t, func(w dns.ResponseWriter, query *dns.Msg) {
			reply := new(dns.Msg).SetReply(query)
			reply.Answer = records
			reply.Extra = additional
			_ = w.WriteMsg(reply)
		})
		r := newSystemResolver(t, "127.0.0.1 localhost\n127.0.1.1 m1.example.com m1\n", "", stub.addr)
		source := Source{Resolver: r, Domain: "example.com.", Secure: true, Interfaces: hostWith("192.0.2.1")}

		answer, err := source.Lookup(t.Context(), bootstrap.Self{})
		if err != nil || answer.Self != c.self || !strings.Contains(strings.Join(answer.Missing, ""), c.missing) {
			t.Errorf("%s: %+v, %v", name, answer, err)
		}
	}
}

func TestResolver_upstream(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "resolv.conf")
	write(t, path, "nameserver 127.0.0.53\nnameserver 192.0.2.53\n")
	if got := upstreamServers([]string{path + ".missing", path}); !slices.Equal(got, []string{"192.0.2.53:53"}) {
		t.Errorf("upstream servers %q", got)
	}

	zone := startFake(t, respondWith(t, dns.RcodeSuccess, "example.com. NS ns.example.com.", "ns.example.com. A 192.0.2.54", "m1.a.example.com. A 192.0.2.1"))
	r := resolverFor(t, zone.addr)
	if got := r.zoneServers(t.Context(), "m1.a.example.com"); !slices.Equal(got, []string{"192.0.2.54:53"}) {
		t.Errorf("zone servers %q", got)
	}

	servers := []string{startFake(t, silent).addr, zone.addr}
	if got := r.lookupAt(t.Context(), servers, "m1.a.example.com"); !slices.Equal(got, addrs("192.0.2.1")) {
		t.Errorf("addresses %v", got)
	}
}

func TestSource_choiceOfClientRecord(t *testing.T) {
	t.Parallel()
	const fallback = "http://m1.example.com:2379"
	zone := respondWith(t, dns.RcodeSuccess, serverRecord, "m1.example.com. A 192.0.2.1",
		"front.example.com. A 198.51.100.1", "alias.example.com. A 198.51.100.1", "other.example.com. A 198.51.100.2",
		"all.example.com. A 198.51.100.1", "all.example.com. A 198.51.100.2")

	for _, c := range []struct {
		rcode         int
		targets, want string
	}{
		{dns.RcodeSuccess, "front m1", "http://m1.example.com:1"},
		{dns.RcodeSuccess, "front other all", "http://front.example.com:1"},
		{dns.RcodeSuccess, "front alias", fallback},
		{dns.RcodeSuccess, "all", fallback},
		{dns.RcodeRefused, "", fallback},
		{dns.RcodeServerFailure, "", ""},
	} {
		var lines []string
		for target := range strings.FieldsSeq(c.targets) {
			lines = append(lines, "_etcd-client._tcp.example.com. SRV 0 0 1 "+target+".example.com.")
		}
		clients := respondWith(t, c.rcode, lines...)
		server := startFake(t, func(w dns.ResponseWriter, query *dns.Msg) {
			if strings.HasPrefix(query.Question[0].Name, "_etcd-client") {
				clients(w, query)
				return
			}
			zone(w, query)
		})
		source := Source{Resolver: resolverFor(t, server.addr), Domain: "example.com", Secure: true, Interfaces: hostWith("192.0.2.1", "198.51.100.1")}

		answer, err := source.Lookup(t.Context(), bootstrap.Self{})
		waits := len(answer.Missing) > 0
		if err != nil || strings.Join(answer.ClientURLs, ",") != c.want || waits != (c.want == "") {
			t.Errorf("%+v: %+v, %v", c, answer, err)
		}
	}
}
