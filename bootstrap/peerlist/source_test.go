package peerlist

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/bootstraptest"
	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/internal/testkit"
)

func TestMain(m *testing.M) { testkit.RunParallel(m) }

const sharedName = "conclave.example.com"

// recordsOf publishes each host under its own name, and under sharedName.
func recordsOf(world bootstraptest.World) (records []dnssrv.Record) {
	for _, p := range world.Peers {
		host := p.Name + ".example.com"
		addr := world.Hosts[host]
		records = append(records, dnssrv.Record{Host: host, Addr: addr}, dnssrv.Record{Host: sharedName, Addr: addr})
		if addr, ok := world.IPv6[host]; ok {
			records = append(records, dnssrv.Record{Host: host, Addr: addr}, dnssrv.Record{Host: sharedName, Addr: addr})
		}
	}
	return records
}

// serve starts a DNS server on loopback, and returns a lookup that asks only this server.
func serve(t *testing.T, world bootstraptest.World) (*dnssrv.Server, bootstrap.HostLookup) {
	t.Helper()
	server, err := dnssrv.NewServer("example.com", recordsOf(world), zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	if err := server.Start("127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Close() })

	missingFile := filepath.Join(t.TempDir(), "none")
	resolver, err := dnssrv.NewResolver(dnssrv.ResolverOptions{Server: server.Addr(), ConfFile: missingFile, HostsFile: missingFile})
	if err != nil {
		t.Fatal(err)
	}
	return server, resolver.LookupPublished
}

func sourceOf(list List, hosts bootstrap.HostLookup, local ...string) *Source {
	return &Source{
		Flag: "discovery-test", List: list, Scheme: "http", Hosts: hosts,
		ClientURLs: func(host string) []string { return []string{"client of " + host} },
		Local: func() (addrs []netip.Addr) {
			for _, text := range local {
				addrs = append(addrs, netip.MustParseAddr(text))
			}
			return addrs
		},
	}
}

func noHosts(context.Context, string) ([]netip.Addr, error) { return nil, errors.New("no such host") }

func TestDNS_conformance(t *testing.T) {
	t.Parallel()
	bootstraptest.RunAddresses(t, func(t *testing.T, world bootstraptest.World) bootstrap.Source {
		_, hosts := serve(t, world)
		return sourceOf(DNS(hosts, sharedName), hosts)
	})
}

func TestDNS_forming(t *testing.T) {
	t.Parallel()
	bootstraptest.RunFormingAddresses(t, func(t *testing.T, world bootstraptest.World) bootstraptest.Place {
		server, hosts := serve(t, world)
		publish := func(records []dnssrv.Record) {
			if err := server.SetRecords(records); err != nil {
				t.Error(err)
			}
		}
		return bootstraptest.Place{
			Source: func(*testing.T) bootstrap.Source { return sourceOf(DNS(hosts, sharedName), hosts) },
			Down:   func() { publish(nil) },
			Up:     func() { publish(recordsOf(world)) },
		}
	})
}

func TestDNS_portAndMissingName(t *testing.T) {
	_, hosts := serve(t, bootstraptest.World{
		Peers: []bootstrap.Peer{{Name: "m"}}, Hosts: map[string]netip.Addr{"m.example.com": netip.MustParseAddr("2001:db8::1")},
	})
	if list, err := DNS(hosts, sharedName+":7000")(t.Context()); err != nil || !slices.Equal(list, []string{"[2001:db8::1]:7000"}) {
		t.Errorf("got %q, %v", list, err)
	}
	if list, err := DNS(hosts, "missing.example.com")(t.Context()); err == nil {
		t.Errorf("a missing name lists %q", list)
	}
}

// commandSource returns a source whose command prints the peers of a world.
func commandSource(t *testing.T, world bootstraptest.World) bootstrap.Source {
	line := "echo"
	for _, p := range world.Peers {
		u, err := url.Parse(p.PeerURLs[0])
		if err != nil {
			t.Fatal(err)
		}
		line += " '" + u.Host + "'"
	}
	_, hosts := serve(t, world)
	source := sourceOf(Command(line), hosts)
	source.Local = func() []netip.Addr { return world.Local }
	return source
}

func TestCommand_conformance(t *testing.T) { bootstraptest.Run(t, commandSource) }

func TestCommand_forming(t *testing.T) {
	t.Parallel()
	bootstraptest.RunForming(t, func(t *testing.T, world bootstraptest.World) bootstraptest.Place {
		source := commandSource(t, world)
		return bootstraptest.Place{Source: func(*testing.T) bootstrap.Source { return source }}
	})
}

func TestCommand_ownHost(t *testing.T) { bootstraptest.RunOwnHost(t, commandSource) }

func TestDNS_ownHost(t *testing.T) {
	t.Parallel()
	bootstraptest.RunOwnHost(t, func(t *testing.T, world bootstraptest.World) bootstrap.Source {
		_, hosts := serve(t, world)
		source := sourceOf(DNS(hosts, sharedName), hosts)
		source.Local = func() []netip.Addr { return world.Local }
		return source
	})
}

func TestSource_findsItself(t *testing.T) {
	for _, tt := range []struct{ list, local, want string }{
		{"10.0.0.2 10.0.0.1 ::ffff:10.0.0.1 10.0.0.1:2380", "10.0.0.1", "ip-10-0-0-1 at http://10.0.0.1:2380 among 2"},
		{"[fd00::1]:7000 10.0.0.2", "fd00::1", "ip-fd00--1-7000 at http://[fd00::1]:7000 among 2"},
		{"fd00::1 10.0.0.1", "fd00::1 10.0.0.1", "ip-10-0-0-1 at http://10.0.0.1:2380 among 2"},
		{"127.0.0.1 10.0.0.2", "127.0.0.1 10.0.0.1", "lists 2 addresses, but not this host"},
		{"", "10.0.0.1", "lists 0 addresses"},
		{"10.0.0.1:1 10.0.0.1:2", "10.0.0.1", "two ports"},
	} {
		list := func(context.Context) ([]string, error) { return strings.Fields(tt.list), nil }
		answer, err := sourceOf(list, noHosts, strings.Fields(tt.local)...).Lookup(t.Context(), bootstrap.Self{})

		got := fmt.Sprint(err, answer.Missing)
		if err == nil && answer.Self != bootstrap.Unknown {
			own := answer.Peers[answer.Self]
			got = fmt.Sprintf("%s at %s among %d", own.Name, own.PeerURLs[0], len(answer.Peers))
		}
		if !strings.Contains(got, tt.want) {
			t.Errorf("%s on %s: got %q, want %q", tt.list, tt.local, got, tt.want)
		}
	}
}
