package bootstrap_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/bootstraptest"
)

func hostsOf(hosts map[string]netip.Addr) bootstrap.HostLookup {
	return func(ctx context.Context, host string) ([]netip.Addr, error) {
		if addr, ok := hosts[host]; ok {
			return []netip.Addr{addr}, ctx.Err()
		}
		return nil, fmt.Errorf("lookup %s: no such name", host)
	}
}

func staticOf(t *testing.T, world bootstraptest.World) bootstrap.Source {
	t.Helper()
	var items []string
	for _, p := range world.Peers {
		items = append(items, p.Name+"="+p.PeerURLs[0])
	}
	peers, err := bootstrap.ParseInitialCluster(strings.Join(items, ","))
	if err != nil {
		return failingSource{err}
	}
	return &bootstrap.Static{Peers: peers, Hosts: hostsOf(world.Hosts)}
}

// failingSource is a list that does not parse.
type failingSource struct{ err error }

func (r failingSource) Lookup(context.Context, bootstrap.Self) (bootstrap.Answer, error) {
	return bootstrap.Answer{}, r.err
}

func TestStatic_conformance(t *testing.T) {
	bootstraptest.Run(t, staticOf)
}

func TestStatic_forming(t *testing.T) {
	bootstraptest.RunForming(t, func(_ *testing.T, world bootstraptest.World) bootstraptest.Place {
		return bootstraptest.Place{Source: func(t *testing.T) bootstrap.Source { return staticOf(t, world) }}
	})
}

func TestStatic_compare(t *testing.T) {
	hosts := hostsOf(map[string]netip.Addr{
		"a.example.com":     netip.MustParseAddr("192.0.2.1"),
		"alias.example.com": netip.MustParseAddr("192.0.2.1"),
		"b.example.com":     netip.MustParseAddr("192.0.2.2"),
	})

	tests := []struct {
		name, cluster, urls string
		want                string // part of the error; empty for none
	}{
		{"notStated", "m=http://a.example.com:2380", "", ""},
		{"same", "m=http://a.example.com:2380", "http://a.example.com:2380", ""},
		{"letterCase", "m=http://A.example.com:2380", "http://a.example.com:2380", ""},
		{"alias", "m=http://a.example.com:2380", "http://alias.example.com:2380", ""},
		{"twoURLsOtherOrder", "m=http://192.0.2.2:2380,m=http://a.example.com:2380", "http://alias.example.com:2380,http://b.example.com:2380", ""},
		{"mappedAddress", "m=http://[::ffff:192.0.2.1]:2380", "http://192.0.2.1:2380", ""},
		{"unix", "m=unix://a:1", "unix://a:1", ""},
		{"localhostIsNotAddress", "m=http://localhost:2380", "http://127.0.0.1:2380",
			"--initial-cluster has m=http://localhost:2380 but missing from --initial-advertise-peer-urls=http://127.0.0.1:2380; the two flags must match"},
		{"oneMoreInCluster", "m=http://a.example.com:2380,m=http://b.example.com:2380", "http://a.example.com:2380",
			"--initial-cluster has m=http://b.example.com:2380 but missing from --initial-advertise-peer-urls=http://a.example.com:2380"},
		{"oneMoreAdvertised", "m=http://a.example.com:2380", "http://a.example.com:2380,http://b.example.com:2380",
			"--initial-advertise-peer-urls has http://b.example.com:2380 but missing from --initial-cluster=m=http://a.example.com:2380"},
		{"wrongName", "x=http://a.example.com:2380,y=http://b.example.com:2380", "http://a.example.com:2380",
			`couldn't find local name "m" in the initial cluster configuration: --initial-cluster lists x, y; set --name to one of these`},
	}

	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			peers, err := bootstrap.ParseInitialCluster(tt.cluster)
			if err != nil {
				t.Fatal(err)
			}

			self := bootstrap.Self{Name: "m"}
			if tt.urls != "" {
				if self.PeerURLs, err = bootstrap.ParseURLs("--initial-advertise-peer-urls", strings.Split(tt.urls, ",")); err != nil {
					t.Fatal(err)
				}
			}

			answer, err := (&bootstrap.Static{Peers: peers, Hosts: hosts}).Lookup(t.Context(), self)
			switch {
			case tt.want == "" && err != nil:
				t.Error(err)
			case tt.want == "" && answer.Peers[answer.Self].Name != "m":
				t.Errorf("self is %+v", answer)
			case tt.want != "" && (err == nil || !strings.Contains(err.Error(), tt.want) || !errors.Is(err, bootstrap.ErrRefused)):
				t.Errorf("error %v, want %s", err, tt.want)
			}
		})
	}
}

func TestStatic_withoutName(t *testing.T) {
	const list = "m1=https://a.example.com:2380,m2=https://192.0.2.2:2380,m3=https://gone.example.com:2380"
	hosts := hostsOf(map[string]netip.Addr{
		"a.example.com":     netip.MustParseAddr("192.0.2.1"),
		"alias.example.com": netip.MustParseAddr("192.0.2.1"),
	})

	for name, tt := range map[string]struct{ extra, addrs, advertised, want string }{
		"by name":                {addrs: "192.0.2.1 198.51.100.1", want: "is m1"},
		"by address":             {addrs: "192.0.2.2", want: "is m2"},
		"two URLs of one entry":  {extra: ",m2=https://198.51.100.1:2380", addrs: "192.0.2.2 198.51.100.1", want: "is m2"},
		"behind NAT":             {addrs: "198.51.100.1", advertised: "https://gone.example.com:2380", want: "is m3"},
		"advertises its address": {advertised: "https://192.0.2.1:2380", want: "is m1"},
		"selected by port":       {extra: ",m4=https://192.0.2.1:2480", addrs: "192.0.2.1", advertised: "https://192.0.2.1:2480", want: "is m4"},

		"not listed":              {addrs: "198.51.100.1", want: "waits: no entry of --initial-cluster resolves to an address of this host (198.51.100.1;"},
		"loopback":                {extra: ",m4=https://127.0.0.1:2380", addrs: "127.0.0.1", want: "waits: no entry"},
		"advertises another port": {addrs: "192.0.2.1", advertised: "https://192.0.2.1:1", want: "waits: no entry"},
		"listed twice":            {addrs: "192.0.2.1 192.0.2.2", want: "refused: 2 entries of --initial-cluster resolve to addresses of this host: m1="},
		"advertises two entries":  {extra: ",m4=https://alias.example.com:2380", advertised: "https://192.0.2.1:2380", want: "refused: --initial-advertise-peer-urls https://192.0.2.1:2380 matches 2"},
		"entry without a name":    {extra: ",=https://198.51.100.1:2380", addrs: "198.51.100.1", want: "refused: --initial-cluster lists this host without a name"},
	} {
		peers, err := bootstrap.ParseRunningCluster(list + tt.extra)
		if err != nil {
			t.Fatal(err)
		}
		source := bootstrap.Static{Peers: peers, Hosts: hosts, Interfaces: func() (addrs []net.Addr, _ error) {
			for addr := range strings.FieldsSeq(tt.addrs) {
				addrs = append(addrs, &net.IPAddr{IP: net.ParseIP(addr)})
			}
			return addrs, nil
		}}

		var got string
		switch answer, err := source.Lookup(t.Context(), bootstrap.Self{PeerURLs: strings.Fields(tt.advertised)}); {
		case errors.Is(err, bootstrap.ErrRefused):
			got = "refused: " + err.Error()
		case err != nil:
			t.Fatal(err)
		case answer.Self == bootstrap.Unknown:
			got = "waits: " + strings.Join(answer.Missing, "; ")
		default:
			got = "is " + answer.Peers[answer.Self].Name
		}
		if !strings.HasPrefix(got, tt.want) {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}
