package dnssrv

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/bootstraptest"
)

// layoutRecords returns the records that Layout generates for the peers of a test world.
func layoutRecords(t *testing.T, world bootstraptest.World) []Record {
	t.Helper()
	var members []Member
	for i, p := range world.Peers {
		members = append(members, Member{ID: uint64(i + 1), Name: p.Name, PeerURLs: p.PeerURLs})
	}
	records, omission := Layout("example.com", members, func(_ Member, host string) []netip.Addr { return []netip.Addr{world.Hosts[host]} })
	if omission != "" {
		t.Error(omission)
	}
	return records
}

func TestLayout_conformance(t *testing.T) {
	bootstraptest.Run(t, func(t *testing.T, world bootstraptest.World) bootstrap.Source {
		return &Source{Resolver: resolverFor(t, serve(t, layoutRecords(t, world)...).Addr()), Domain: "example.com"}
	})
}

// Before the members are known the server fails every question, and members wait.
func TestLayout_forming(t *testing.T) {
	t.Parallel()
	bootstraptest.RunForming(t, func(t *testing.T, world bootstraptest.World) bootstraptest.Place {
		server := serve(t, layoutRecords(t, world)...)
		publish := func(records ...Record) {
			if err := server.SetRecords(records); err != nil {
				t.Error(err)
			}
		}
		return bootstraptest.Place{
			Source: func(t *testing.T) bootstrap.Source {
				return &Source{Resolver: resolverFor(t, server.Addr()), Domain: "example.com"}
			},
			Down: func() { publish(Record{Host: "example.com", Unknown: true}) },
			Up:   func() { publish(layoutRecords(t, world)...) },
		}
	})
}

func TestLayout_targets(t *testing.T) {
	t.Parallel()
	known := map[string][]netip.Addr{"in.example.com": addrs("192.0.2.7", "2001:db8::7")}

	for _, tt := range []struct {
		about   string
		members []Member
		want    string // as printed, without class and TTL
	}{
		{"an address gets the member's name", []Member{{1, "M_1", []string{"https://192.0.2.1:2380"}, []string{"https://192.0.2.1:2379"}}},
			"_etcd-client-ssl._tcp SRV 0 0 2379 m-1.example.com.; _etcd-server-ssl._tcp SRV 0 0 2380 m-1.example.com.; m-1 A 192.0.2.1"},
		{"a name outside stays", []Member{{1, "m1", []string{"http://m1.example.net:2380"}, []string{"http://M1.example.net.:2379"}}},
			"_etcd-client._tcp SRV 0 0 2379 m1.example.net.; _etcd-server._tcp SRV 0 0 2380 m1.example.net."},
		{"a name inside has its addresses", []Member{{1, "m1", []string{"http://in.example.com:2380"}, []string{"http://in.example.com:2379"}}},
			"_etcd-client._tcp SRV 0 0 2379 in.example.com.; _etcd-server._tcp SRV 0 0 2380 in.example.com.; in A 192.0.2.7; in AAAA 2001:db8::7"},
		{"clients come by another network", []Member{{1, "m1", []string{"http://192.0.2.1:2380"}, []string{"http://198.51.100.1:2379"}}},
			"_etcd-client._tcp SRV 0 0 2379 m1-client.example.com.; _etcd-server._tcp SRV 0 0 2380 m1.example.com.; m1-client A 198.51.100.1; m1 A 192.0.2.1"},
		{"what only its own host reaches is left out", []Member{{1, "m1", []string{"http://192.0.2.1:2380"}, []string{"http://localhost:2379", "http://127.0.0.1:2379", "unix:///run/x"}}},
			"_etcd-server._tcp SRV 0 0 2380 m1.example.com.; m1 A 192.0.2.1"},
		{"names that do not tell members apart", []Member{{0xa, "m", []string{"http://192.0.2.1:2380"}, nil}, {0xb, "m", []string{"http://192.0.2.2:2380"}, nil},
			{0xc, "ns", []string{"http://192.0.2.3:2380"}, nil}, {0xd, "", []string{"http://192.0.2.4:2380"}, nil}},
			"_etcd-server._tcp SRV 0 0 2380 m-a.example.com.; _etcd-server._tcp SRV 0 0 2380 m-b.example.com.; " +
				"_etcd-server._tcp SRV 0 0 2380 ns-c.example.com.; _etcd-server._tcp SRV 0 0 2380 d.example.com.; " +
				"d A 192.0.2.4; m-a A 192.0.2.1; m-b A 192.0.2.2; ns-c A 192.0.2.3"},
		{"one URL a member, of the kind that all have", []Member{{1, "m1", []string{"http://192.0.2.1:2380", "https://192.0.2.1:2381"}, nil}, {2, "m2", []string{"http://192.0.2.2:2380", "http://192.0.2.9:2380"}, nil}},
			"_etcd-server._tcp SRV 0 0 2380 m1.example.com.; _etcd-server._tcp SRV 0 0 2380 m2.example.com.; m1 A 192.0.2.1; m2 A 192.0.2.2"},
		{"all members or none", []Member{{1, "m1", []string{"https://192.0.2.1:2380"}, nil}, {2, "m2", []string{"http://192.0.2.2:2380"}, []string{"http://192.0.2.2:2379"}}},
			"_etcd-client._tcp SRV 0 0 2379 m2.example.com.; m2 A 192.0.2.2"},
	} {
		records, omission := Layout("Example.com.", tt.members, func(_ Member, host string) []netip.Addr { return known[host] })
		var out bytes.Buffer
		if err := Printers["bind"](&out, "example.com", records); err != nil {
			t.Fatal(err)
		}

		got := strings.ReplaceAll(strings.ReplaceAll(strings.TrimSpace(out.String()), ".example.com. 300 IN", ""), "\n", "; ")
		if got != tt.want {
			t.Errorf("%s:\n got %s\nwant %s", tt.about, got, tt.want)
		}
		if allListed := strings.Count(out.String(), "_etcd-server") == len(tt.members); allListed != (omission == "") {
			t.Errorf("%s: lack %q", tt.about, omission)
		}
	}
}

// A member's certificate is valid for every name that the zone can give the member.
func TestHostNames_coverLayout(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"m1", "ns", "Node_1.example.com", "", strings.Repeat("long", 60), "-", "größe"} {
		m := Member{ID: 1<<64 - 1, Name: name, PeerURLs: []string{"http://192.0.2.1:2380"}, ClientURLs: []string{"http://198.51.100.1:2379"}}
		twin := Member{ID: 1, Name: name, PeerURLs: []string{"http://192.0.2.2:2380"}}
		for _, members := range [][]Member{{m}, {m, twin}} {
			records, _ := Layout("example.com", members, nil)
			if _, err := newZone("example.com", 1, netip.Addr{}, records); err != nil {
				t.Error(err)
			}
			for _, r := range records {
				if r.Addr.IsValid() && r.Addr != netip.MustParseAddr("192.0.2.2") && !slices.Contains(HostNames("example.com", m), r.Host) {
					t.Errorf("%q is called %s, which is none of %v", name, r.Host, HostNames("example.com", m))
				}
			}
		}
	}
}

// The answer for a name that may exist is never NXDOMAIN, because resolvers would cache that.
func TestServer_unknown(t *testing.T) {
	t.Parallel()
	server := serve(t, Record{Host: "m1.example.com", Unknown: true}, Record{Host: "m1.example.com", Service: tlsService, Port: 2380})
	for name, want := range map[string]int{
		"m1.example.com.": dns.RcodeServerFailure, "x.M1.example.com.": dns.RcodeServerFailure,
		"m2.example.com.": dns.RcodeNameError, "example.com.": dns.RcodeSuccess,
	} {
		if reply := query(t, "udp", server.Addr(), name, dns.TypeA, nil); reply.Rcode != want || len(reply.Ns) == 0 != (want == dns.RcodeServerFailure) {
			t.Errorf("%s: %s", name, reply)
		}
	}
	if reply := query(t, "udp", server.Addr(), "_etcd-server-ssl._tcp.example.com.", dns.TypeSRV, nil); len(reply.Answer) != 1 {
		t.Errorf("the service: %s", reply)
	}
}

func TestPrinters_route53(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	if err := Printers["route53"](&out, "example.com", threeMembers()); err != nil {
		t.Fatal(err)
	}

	var batch struct {
		Changes []struct {
			Action            string
			ResourceRecordSet struct {
				Name, Type      string
				TTL             int
				ResourceRecords []struct{ Value string }
			}
		}
	}
	if err := json.Unmarshal(out.Bytes(), &batch); err != nil {
		t.Fatal(err)
	}

	const want = "[{UPSERT {_etcd-server-ssl._tcp.example.com. SRV 300 [{0 0 2380 infra0.example.com.} {0 0 2380 infra1.example.com.} {0 0 2380 infra2.example.com.}]}} " +
		"{UPSERT {infra0.example.com. A 300 [{192.0.2.10}]}} {UPSERT {infra1.example.com. A 300 [{192.0.2.11}]}} {UPSERT {infra2.example.com. A 300 [{192.0.2.12}]}}]"
	if got := fmt.Sprint(batch.Changes); got != want {
		t.Errorf("got %s", got)
	}
}
