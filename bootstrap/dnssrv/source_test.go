package dnssrv

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/bootstraptest"
	"github.com/conclave-kv/conclave/internal/testkit"
)

func TestMain(m *testing.M) { testkit.RunParallel(m) }

// recordsOf returns the SRV and address records of the peers of a test world.
func recordsOf(t *testing.T, world bootstraptest.World) (records []Record) {
	t.Helper()
	for _, p := range world.Peers {
		u, err := url.Parse(p.PeerURLs[0])
		if err != nil {
			t.Fatal(err)
		}
		port, err := strconv.ParseUint(u.Port(), 10, 16)
		if err != nil {
			t.Fatal(err)
		}
		records = append(records, Record{Host: u.Hostname(), Addr: world.Hosts[u.Hostname()], Service: plainService, Port: uint16(port)})
		if addr, ok := world.IPv6[u.Hostname()]; ok {
			records = append(records, Record{Host: u.Hostname(), Addr: addr})
		}
	}
	return records
}

func TestSource_conformance(t *testing.T) {
	bootstraptest.Run(t, func(t *testing.T, world bootstraptest.World) bootstrap.Source {
		return &Source{Resolver: resolverFor(t, serve(t, recordsOf(t, world)...).Addr()), Domain: "example.com"}
	})
}

func TestSource_ownHost(t *testing.T) {
	bootstraptest.RunOwnHost(t, func(t *testing.T, world bootstraptest.World) bootstrap.Source {
		var local []string
		for _, addr := range world.Local {
			local = append(local, addr.String())
		}
		return &Source{Resolver: resolverFor(t, serve(t, recordsOf(t, world)...).Addr()), Domain: "example.com", Interfaces: hostWith(local...)}
	})
}

// The members' records may be published after the members were started.
func TestSource_forming(t *testing.T) {
	t.Parallel()
	bootstraptest.RunForming(t, func(t *testing.T, world bootstraptest.World) bootstraptest.Place {
		records := recordsOf(t, world)
		server := serve(t, records...)
		publish := func(records ...Record) {
			if err := server.SetRecords(records); err != nil {
				t.Error(err)
			}
		}
		return bootstraptest.Place{
			Source: func(t *testing.T) bootstrap.Source {
				return &Source{Resolver: resolverFor(t, server.Addr()), Domain: "example.com"}
			},
			Down: func() { publish() },
			Up:   func() { publish(records...) },
		}
	})
}

// member is a TLS member's record and address.
func member(host, addr string, port uint16) Record {
	r := Record{Host: host + ".example.com", Service: tlsService, Port: port}
	if addr != "" {
		r.Addr = netip.MustParseAddr(addr)
	}
	return r
}

// threeMembers is a zone as the documentation shows it.
func threeMembers() []Record {
	return []Record{member("infra0", "192.0.2.10", 2380), member("infra1", "192.0.2.11", 2380), member("infra2", "192.0.2.12", 2380)}
}

// hostWith returns an Interfaces function for a host with the given addresses in addition to loopback.
func hostWith(addrs ...string) func() ([]net.Addr, error) {
	return func() ([]net.Addr, error) {
		list := []net.Addr{&net.IPNet{IP: net.IPv4(127, 0, 0, 1), Mask: net.CIDRMask(8, 32)}, &net.IPNet{IP: net.IPv6loopback, Mask: net.CIDRMask(128, 128)}}
		for _, a := range addrs {
			list = append(list, &net.IPNet{IP: net.ParseIP(a), Mask: net.CIDRMask(24, 32)})
		}
		return list, nil
	}
}

// find runs discovery against a zone with the given records, with a short timeout.
func find(t *testing.T, src *Source, self bootstrap.Self, records ...Record) (bootstrap.Plan, error) {
	t.Helper()
	if src.Resolver == nil {
		src.Resolver = resolverFor(t, serve(t, records...).Addr())
	}
	if src.Domain == "" {
		src.Domain = "example.com"
	}
	if src.Interfaces == nil {
		src.Interfaces = hostWith("192.0.2.11")
	}

	// Retry if a query timed out, which can happen on a busy machine.
	for range 5 {
		plan, err := bootstrap.Resolve(t.Context(), src, self, bootstrap.Options{
			Token: "etcd-cluster", Timeout: 2 * time.Second, Log: zerolog.Nop(),
			Backoff: bootstrap.Backoff{Min: time.Millisecond, Max: 20 * time.Millisecond},
		})
		if err == nil || !strings.Contains(err.Error(), "timed out") {
			return plan, err
		}
	}
	t.Fatal("the machine is too busy for a name server on it to answer")
	return bootstrap.Plan{}, nil
}

// With nothing but the domain, the record that resolves to an address of this
// host gives name, peer URL and client URL.
func TestSource_zeroConfig(t *testing.T) {
	t.Parallel()
	plan, err := find(t, &Source{Secure: true, ClientSecure: true}, bootstrap.Self{}, threeMembers()...)
	if err != nil {
		t.Fatal(err)
	}
	if plan.Name != "infra1" || plan.PeerURLs[0] != "https://infra1.example.com:2380" ||
		!slices.Equal(plan.ClientURLs, []string{"https://infra1.example.com:2379"}) || !plan.Secure {
		t.Errorf("plan %+v", plan)
	}
	const want = "infra0=https://infra0.example.com:2380,infra1=https://infra1.example.com:2380,infra2=https://infra2.example.com:2380"
	// etcd 3.7.3 computes this cluster id for these URLs and this token.
	if plan.String() != want || fmt.Sprintf("%x", plan.ClusterID) != "cb4d8dc4ceba9c6c" {
		t.Errorf("plan %s with cluster id %x", plan, plan.ClusterID)
	}
}

func TestSource_zeroConfigWithoutTLS(t *testing.T) {
	t.Parallel()
	records := threeMembers()
	for i := range records {
		records[i].Service = plainService
	}
	plan, err := find(t, &Source{}, bootstrap.Self{}, records...)
	if err != nil || plan.PeerURLs[0] != "http://infra1.example.com:2380" || plan.ClientURLs[0] != "http://infra1.example.com:2379" || plan.Secure {
		t.Errorf("plan %+v, %v", plan, err)
	}
}

// The client record with the same target gives the client port; others do not.
func TestSource_clientRecord(t *testing.T) {
	t.Parallel()
	records := append(threeMembers(),
		Record{Host: "infra0.example.com", Service: "_etcd-client-ssl._tcp", Port: 4000},
		Record{Host: "infra1.example.com", Service: "_etcd-client-ssl._tcp", Port: 4001},
		Record{Host: "infra1.example.com", Service: "_etcd-client._tcp", Port: 4002})

	plan, err := find(t, &Source{Secure: true, ClientSecure: true}, bootstrap.Self{}, records...)
	if err != nil || !slices.Equal(plan.ClientURLs, []string{"https://infra1.example.com:4001"}) {
		t.Errorf("client URLs %v, %v", plan.ClientURLs, err)
	}

	plan, err = find(t, &Source{Secure: true}, bootstrap.Self{}, records...)
	if err != nil || !slices.Equal(plan.ClientURLs, []string{"http://infra1.example.com:4002"}) {
		t.Errorf("without TLS for clients: %v, %v", plan.ClientURLs, err)
	}

	explicit := bootstrap.Self{ClientURLs: []string{"https://10.0.0.1:5000"}}
	plan, err = find(t, &Source{Secure: true, ClientSecure: true}, explicit, records...)
	if err != nil || !slices.Equal(plan.ClientURLs, explicit.ClientURLs) {
		t.Errorf("with explicit client URLs: %v, %v", plan.ClientURLs, err)
	}
}

// The address of the cluster's only client record may float. With a record for each member, it is on a second network.
func TestSource_clientRecordAtALocalAddress(t *testing.T) {
	t.Parallel()
	client := func(host, address string) Record {
		return Record{Host: host, Addr: netip.MustParseAddr(address), Service: "_etcd-client-ssl._tcp", Port: 2379}
	}
	local := client("front1.example.com", "192.0.2.11")

	for want, records := range map[string][]Record{
		"https://infra1.example.com:2379": {local},
		"https://front1.example.com:2379": {local, client("front2.example.com", "192.0.2.112")},
	} {
		plan, err := find(t, &Source{Secure: true, ClientSecure: true}, bootstrap.Self{}, append(threeMembers(), records...)...)
		if err != nil || !slices.Equal(plan.ClientURLs, []string{want}) {
			t.Errorf("client URLs %v (%v), want %s", plan.ClientURLs, err, want)
		}
	}
}

func TestSource_srvName(t *testing.T) {
	t.Parallel()
	records := []Record{
		{Host: "infra1.example.com", Addr: netip.MustParseAddr("192.0.2.11"), Service: "_etcd-server-ssl-blue._tcp", Port: 2381},
		{Host: "infra1.example.com", Service: "_etcd-client-ssl-blue._tcp", Port: 2378},
		{Host: "infra1.example.com", Service: tlsService, Port: 2380}}
	plan, err := find(t, &Source{Secure: true, ClientSecure: true, Name: "blue"}, bootstrap.Self{}, records...)
	if err != nil || plan.String() != "infra1=https://infra1.example.com:2381" || plan.ClientURLs[0] != "https://infra1.example.com:2378" {
		t.Errorf("plan %s %v, %v", plan, plan.ClientURLs, err)
	}
}

// If both kinds of records are published, TLS decides which are used, and they are never mixed.
func TestSource_neverMixed(t *testing.T) {
	t.Parallel()
	records := append(threeMembers(), Record{Host: "evil.example.com", Addr: netip.MustParseAddr("203.0.113.66"), Service: plainService, Port: 2380},
		Record{Host: "infra1.example.com", Service: plainService, Port: 2390})
	plan, err := find(t, &Source{Secure: true}, bootstrap.Self{}, records...)
	if err != nil || len(plan.Members) != 3 || strings.Contains(plan.String(), "http://") {
		t.Errorf("with TLS: %s, %v", plan, err)
	}
	plan, err = find(t, &Source{}, bootstrap.Self{}, records...)
	if err != nil || plan.String() != "evil=http://evil.example.com:2380,infra1=http://infra1.example.com:2390" {
		t.Errorf("without TLS: %s, %v", plan, err)
	}
}

func TestSource_plaintextRecordsWithTLS(t *testing.T) {
	t.Parallel()
	_, err := find(t, &Source{Secure: true}, bootstrap.Self{}, Record{Host: "infra1.example.com", Service: plainService, Port: 2380})
	if !errors.Is(err, bootstrap.ErrRefused) {
		t.Errorf("not refused: %v", err)
	}
	wantErrorContains(t, err, "--discovery-srv example.com has only plaintext records (_etcd-server._tcp.example.com), but TLS is on",
		"_etcd-server-ssl._tcp.example.com", "--cluster-secret-file", "--peer-cert-file")
}

func TestSource_tlsRecordsWithoutTLS(t *testing.T) {
	t.Parallel()
	_, err := find(t, &Source{}, bootstrap.Self{}, threeMembers()...)
	if !errors.Is(err, bootstrap.ErrRefused) {
		t.Errorf("not refused: %v", err)
	}
	wantErrorContains(t, err, "--discovery-srv example.com has only TLS records (_etcd-server-ssl._tcp.example.com), but TLS is off",
		"copy the cluster secret to this host and set --cluster-secret-file, or set --peer-cert-file and --peer-key-file")
}

// A server failure for one kind of record does not mean that only the other kind exists.
func TestSource_failureIsNotAbsence(t *testing.T) {
	t.Parallel()
	server := startFake(t, func(w dns.ResponseWriter, query *dns.Msg) {
		if strings.Contains(query.Question[0].Name, "-ssl") {
			respondWith(t, dns.RcodeServerFailure)(w, query)
			return
		}
		respondWith(t, dns.RcodeSuccess, "_etcd-server._tcp.example.com. 5 IN SRV 0 0 2380 infra1.example.com.")(w, query)
	})
	_, err := find(t, &Source{Secure: true, Resolver: resolverFor(t, server.addr)}, bootstrap.Self{})
	if !errors.Is(err, bootstrap.ErrTimeout) {
		t.Errorf("error %v", err)
	}
	wantErrorContains(t, err, "--discovery-timeout", "--discovery-srv example.com", "_etcd-server-ssl._tcp.example.com", "SERVFAIL")
}

func TestSource_noRecord(t *testing.T) {
	t.Parallel()
	_, err := find(t, &Source{Secure: true}, bootstrap.Self{}, Record{Host: "infra1.example.com", Addr: netip.MustParseAddr("192.0.2.11")})
	if !errors.Is(err, bootstrap.ErrTimeout) {
		t.Errorf("error %v", err)
	}
	wantErrorContains(t, err, "--discovery-timeout 2s", "no SRV record _etcd-server-ssl._tcp.example.com", "NXDOMAIN",
		"publish one for each member, or correct --discovery-srv")
}

func TestSource_selfMissing(t *testing.T) {
	t.Parallel()
	_, err := find(t, &Source{Secure: true}, bootstrap.Self{PeerURLs: []string{"https://192.0.2.99:2380"}}, threeMembers()...)
	if !errors.Is(err, bootstrap.ErrTimeout) {
		t.Errorf("error %v", err)
	}
	wantErrorContains(t, err, "no record of _etcd-server-ssl._tcp.example.com matches this member (--initial-advertise-peer-urls https://192.0.2.99:2380)",
		"infra0.example.com:2380 (192.0.2.10), infra1.example.com:2380 (192.0.2.11), infra2.example.com:2380 (192.0.2.12)")

	_, err = find(t, &Source{Secure: true, Interfaces: hostWith("198.51.100.1")}, bootstrap.Self{}, threeMembers()...)
	if !errors.Is(err, bootstrap.ErrTimeout) {
		t.Errorf("error %v", err)
	}
	wantErrorContains(t, err, "no record of _etcd-server-ssl._tcp.example.com resolves to an address of this host (198.51.100.1; loopback is ignored)",
		"infra0.example.com:2380 (192.0.2.10)", "set --initial-advertise-peer-urls")
}

func TestSource_selfTwice(t *testing.T) {
	t.Parallel()
	records := append(threeMembers(), member("alias1", "192.0.2.11", 2380))
	_, err := find(t, &Source{Secure: true}, bootstrap.Self{PeerURLs: []string{"https://192.0.2.11:2380"}}, records...)
	if !errors.Is(err, bootstrap.ErrRefused) {
		t.Errorf("not refused: %v", err)
	}
	wantErrorContains(t, err, "--initial-advertise-peer-urls https://192.0.2.11:2380 matches 2 records of _etcd-server-ssl._tcp.example.com",
		"alias1.example.com:2380 (192.0.2.11), infra1.example.com:2380 (192.0.2.11)")

	_, err = find(t, &Source{Secure: true}, bootstrap.Self{}, records...)
	if !errors.Is(err, bootstrap.ErrRefused) {
		t.Errorf("not refused: %v", err)
	}
	wantErrorContains(t, err, "2 records of _etcd-server-ssl._tcp.example.com resolve to addresses of this host",
		"alias1.example.com:2380", "infra1.example.com:2380", "set --name and --initial-advertise-peer-urls")

	// The exact host and port of a record are unambiguous.
	plan, err := find(t, &Source{Secure: true}, bootstrap.Self{PeerURLs: []string{"https://Alias1.example.com:2380"}}, records...)
	if err != nil || plan.Name != "alias1" {
		t.Errorf("plan %s, %v", plan.Name, err)
	}
	// Two advertised URLs that each have a record are two members, not one.
	_, err = find(t, &Source{Secure: true}, bootstrap.Self{PeerURLs: []string{"https://infra0.example.com:2380", "https://infra1.example.com:2380"}}, records...)
	wantErrorContains(t, err, "matches 2 records")
}

func TestSource_twoRecordsForOnePlace(t *testing.T) {
	t.Parallel()
	server := startFake(t, respondWith(t, dns.RcodeSuccess,
		"_etcd-server-ssl._tcp.example.com. 5 IN SRV 0 0 2380 infra1.example.com.", "_etcd-server-ssl._tcp.example.com. 5 IN SRV 1 0 2380 INFRA1.example.com."))
	_, err := find(t, &Source{Secure: true, Resolver: resolverFor(t, server.addr)}, bootstrap.Self{})
	if !errors.Is(err, bootstrap.ErrRefused) {
		t.Errorf("not refused: %v", err)
	}
	wantErrorContains(t, err, "_etcd-server-ssl._tcp.example.com has two records for infra1.example.com:2380", "remove one of them")
}

// A target that does not resolve is named and waited for, then refused; it is
// never left out.
func TestSource_unresolvableTarget(t *testing.T) {
	t.Parallel()
	records := threeMembers()
	records[2].Addr = netip.Addr{}
	_, err := find(t, &Source{Secure: true}, bootstrap.Self{}, records...)
	if !errors.Is(err, bootstrap.ErrTimeout) {
		t.Errorf("error %v", err)
	}
	wantErrorContains(t, err, "--discovery-timeout", "infra2.example.com, listed in _etcd-server-ssl._tcp.example.com, does not resolve", "NXDOMAIN",
		"publish its address or remove the record")
	if strings.Contains(err.Error(), "infra0") {
		t.Errorf("error names what is not missing: %v", err)
	}
}

// Records that appear during the wait complete the plan.
func TestSource_recordsAppear(t *testing.T) {
	t.Parallel()
	server := serve(t)
	steps := [][]Record{
		{member("infra1", "192.0.2.11", 2380), member("infra2", "", 2380)},
		{member("infra1", "192.0.2.11", 2380), member("infra2", "192.0.2.12", 2380)},
	}

	// The first lookup finds an empty zone. Each later one finds the records of the next step.
	lookupCount := 0
	src := &Source{Resolver: resolverFor(t, server.Addr()), Domain: "example.com", Secure: true, Interfaces: hostWith("192.0.2.11")}
	plan, err := bootstrap.Resolve(t.Context(), withLookupHook(func() {
		if lookupCount > 0 && lookupCount <= len(steps) {
			if err := server.SetRecords(steps[lookupCount-1]); err != nil {
				t.Error(err)
			}
		}
		lookupCount++
	}, src), bootstrap.Self{}, bootstrap.Options{Log: zerolog.Nop(), Backoff: bootstrap.Backoff{Min: 1, Max: 1}})

	if err != nil || len(plan.Members) != 2 || lookupCount != 3 {
		t.Errorf("plan %s after %d lookups, %v", plan, lookupCount, err)
	}
}

func TestSource_unusableRecords(t *testing.T) {
	t.Parallel()
	for srv, want := range map[string]string{
		"0 0 0 .":                        `target is "." (service not available)`,
		"0 0 0 infra1.example.com.":      "port 0; publish the peer port, usually 2380",
		`0 0 2380 in\,fra.example.com.`:  "is not a host name",
		`0 0 2380 in\010fra.example.com`: "is not a host name",
	} {
		server := startFake(t, respondWith(t, dns.RcodeSuccess, "_etcd-server-ssl._tcp.example.com. 5 IN SRV "+srv))
		_, err := find(t, &Source{Secure: true, Resolver: resolverFor(t, server.addr)}, bootstrap.Self{})
		if !errors.Is(err, bootstrap.ErrRefused) {
			t.Errorf("%s: not refused: %v", srv, err)
		}
		wantErrorContains(t, err, want, "_etcd-server-ssl._tcp.example.com")
	}
}

// A loopback address does not identify this host, unless the URL is set explicitly.
func TestSource_loopback(t *testing.T) {
	t.Parallel()
	records := []Record{member("m1", "127.0.0.1", 12380), member("m2", "127.0.0.1", 22380)}
	_, err := find(t, &Source{Secure: true, Interfaces: hostWith("127.0.0.1")}, bootstrap.Self{Name: "m2"}, records...)
	if !errors.Is(err, bootstrap.ErrTimeout) {
		t.Errorf("error %v", err)
	}
	wantErrorContains(t, err, "(no address; loopback is ignored)")
	for _, peerURL := range []string{"https://m2.example.com:22380", "https://127.0.0.1:22380", "https://localhost:22380"} {
		plan, err := find(t, &Source{Secure: true}, bootstrap.Self{Name: "second", PeerURLs: []string{peerURL}}, records...)
		if err != nil || plan.String() != "m1=https://m1.example.com:12380,second=https://m2.example.com:22380" {
			t.Errorf("%s: plan %s, %v", peerURL, plan, err)
		}
	}
}

// Debian writes the host's own name with 127.0.1.1 into its hosts file; DNS
// says under which address others know it.
func TestSource_ownNameInHostsFile(t *testing.T) {
	t.Parallel()
	server := serve(t, threeMembers()...)
	r := newSystemResolver(t, "127.0.0.1 localhost\n127.0.1.1 infra1.example.com infra1\n", singleAttempt, server.Addr())
	plan, err := find(t, &Source{Secure: true, Resolver: r}, bootstrap.Self{})
	if err != nil || plan.Name != "infra1" {
		t.Errorf("plan %s, %v", plan.Name, err)
	}
	plan, err = find(t, &Source{Secure: true, Resolver: r}, bootstrap.Self{PeerURLs: []string{"https://192.0.2.11:2380"}})
	if err != nil || plan.Name != "infra1" {
		t.Errorf("by address: plan %s, %v", plan.Name, err)
	}
}

func TestSource_names(t *testing.T) {
	t.Parallel()
	records := []Record{
		{Host: "a.east.example.com", Addr: netip.MustParseAddr("192.0.2.1"), Service: tlsService, Port: 1},
		{Host: "a.west.example.com", Addr: netip.MustParseAddr("192.0.2.2"), Service: tlsService, Port: 1},
		{Host: "b.example.com", Addr: netip.MustParseAddr("192.0.2.3"), Service: tlsService, Port: 2},
		{Host: "b.example.com", Service: tlsService, Port: 3},
		{Host: "c.example.com", Addr: netip.MustParseAddr("192.0.2.11"), Service: tlsService, Port: 4},
		{Host: "192.0.2.200", Service: tlsService, Port: 5},
	}

	const want = "192.0.2.200=https://192.0.2.200:5,a.east.example.com-1=https://a.east.example.com:1,a.west.example.com-1=https://a.west.example.com:1," +
		"b-2=https://b.example.com:2,b-3=https://b.example.com:3,c=https://c.example.com:4"
	plan, err := find(t, &Source{Secure: true}, bootstrap.Self{}, records...)
	if err != nil || plan.String() != want {
		t.Errorf("plan %s, %v; want %s", plan, err, want)
	}

	// If the configured name equals another member's derived name, the other member is renamed.
	named, err := find(t, &Source{Secure: true}, bootstrap.Self{Name: "b-2"}, records...)
	if err != nil || named.Name != "b-2" || named.ClusterID != plan.ClusterID {
		t.Errorf("plan %s, %v", named, err)
	}
	if !strings.Contains(named.String(), "b.example.com-2=https://b.example.com:2") {
		t.Errorf("plan %s", named)
	}
}

// The letter case of the domain must not affect the IDs.
func TestSource_letterCase(t *testing.T) {
	t.Parallel()
	echo := startFake(t, func(w dns.ResponseWriter, query *dns.Msg) {
		name := query.Question[0].Name
		_, domain, _ := strings.Cut(name, "._tcp.")
		switch query.Question[0].Qtype {
		case dns.TypeSRV:
			respondWith(t, dns.RcodeSuccess, fmt.Sprintf("%s 5 IN SRV 0 0 2380 infra1.%s", name, domain))(w, query)
		case dns.TypeA:
			respondWith(t, dns.RcodeSuccess, name+" 5 IN A 192.0.2.11")(w, query)
		default:
			respondWith(t, dns.RcodeSuccess)(w, query)
		}
	})

	var plans []string
	for _, domain := range []string{"example.com", "Example.COM", "example.com."} {
		plan, err := find(t, &Source{Secure: true, Resolver: resolverFor(t, echo.addr), Domain: domain}, bootstrap.Self{})
		if err != nil {
			t.Fatal(err)
		}
		plans = append(plans, plan.Canonical())
	}

	if plans[0] != plans[1] || plans[1] != plans[2] {
		t.Errorf("plans differ: %v", plans)
	}
}

func TestSource_schemeMismatch(t *testing.T) {
	t.Parallel()
	_, err := find(t, &Source{Secure: true}, bootstrap.Self{PeerURLs: []string{"http://infra1.example.com:2380"}}, threeMembers()...)
	if !errors.Is(err, bootstrap.ErrRefused) {
		t.Errorf("not refused: %v", err)
	}
	wantErrorContains(t, err, "bootstrap at https://infra1.example.com:2380 from DNS for etcd-server-ssl has scheme mismatch with expected peer http://infra1.example.com:2380",
		"--initial-advertise-peer-urls")
}

func TestSource_ownHostUnresolvable(t *testing.T) {
	t.Parallel()
	_, err := find(t, &Source{Secure: true}, bootstrap.Self{PeerURLs: []string{"https://typo.example.com:2380"}}, threeMembers()...)
	wantErrorContains(t, err, "the host of --initial-advertise-peer-urls https://typo.example.com:2380 does not resolve", "NXDOMAIN")
}

func TestSource_badDomain(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("x", 64)
	for _, tt := range []struct{ domain, name, flag string }{
		{".", "", "--discovery-srv"}, {"exam ple.com", "", "--discovery-srv"}, {"http://example.com", "", "--discovery-srv"},
		{long + ".com", "", "--discovery-srv"}, {"example.com", "a.b", "--discovery-srv-name"}, {"example.com", "a b", "--discovery-srv-name"},
		{"example.com", long, "--discovery-srv-name"},
	} {
		_, err := find(t, &Source{Domain: tt.domain, Name: tt.name}, bootstrap.Self{}, threeMembers()...)
		if !errors.Is(err, bootstrap.ErrRefused) {
			t.Errorf("%+v: not refused: %v", tt, err)
		}
		wantErrorContains(t, err, tt.flag+" ")
	}
}

// However many records are wrong, the error has one cause and one remedy.
func TestSource_unresolvableTargetsHaveOneCause(t *testing.T) {
	t.Parallel()
	const listed = ", listed in _etcd-server-ssl._tcp.example.com, does not resolve"
	for name, tt := range map[string]struct {
		suffix string
		want   []string
	}{
		"no final dot": {".example.com", []string{"infra0.example.com.example.com" + listed, `final dot`, `"infra0.example.com."`, "2 other records"}},
		"no addresses": {"", []string{"infra0.example.com" + listed, "infra1.example.com, infra2.example.com", "publish their addresses"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			records := threeMembers()
			for i := range records {
				records[i].Host += tt.suffix
				records[i].Addr = netip.Addr{}
			}

			_, err := find(t, &Source{Secure: true}, bootstrap.Self{}, records...)
			wantErrorContains(t, err, tt.want...)
			if strings.Count(err.Error(), ";") != 1 || len(err.Error()) > 450 {
				t.Errorf("more than one cause and remedy: %v", err)
			}
		})
	}
}

func TestIntendedTarget_onlyForARepeatedOrigin(t *testing.T) {
	for host, want := range map[string]string{
		"m1.etcd.example.com.etcd.example.com": "m1.etcd.example.com",
		"m1.etcd.example.com.example.com":      "m1.etcd.example.com",
		"m1.etcd.example.com":                  "",
		"etcd.etcd.example.com":                "",
		"m1.example.net":                       "",
	} {
		if got := intendedTarget(host, "etcd.example.com."); got != want {
			t.Errorf("%s: got %q, want %q", host, got, want)
		}
	}
}
