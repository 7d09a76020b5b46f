package config

import (
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
)

func TestOtherFamily(t *testing.T) {
	var addrs []net.Addr
	for _, a := range []string{"10.0.0.1", "10.0.0.2", "fe80::1", "fd00::1", "2001:db8::1"} {
		addrs = append(addrs, &net.IPAddr{IP: net.ParseIP(a)})
	}
	for advertised, want := range map[string]string{
		"10.0.0.1": "fd00::1 2001:db8::1", "fd00::1": "10.0.0.1 10.0.0.2", "172.17.0.1": "", "kv.example.com": "",
	} {
		if got := otherFamily(addrs, []string{advertised}); !slices.Equal(got, strings.Fields(want)) {
			t.Errorf("%s: got %q, want %q", advertised, got, want)
		}
	}
}

// Debian lists the host's own name with 127.0.1.1 in its hosts file.
func TestStaticSource_ownNameInHostsFile(t *testing.T) {
	server, err := dnssrv.NewServer("example.com", []dnssrv.Record{{Host: "m.example.com", Addr: netip.MustParseAddr("192.0.2.1")}}, zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	if err := server.Start("127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}
	defer server.Close()

	hosts := filepath.Join(t.TempDir(), "hosts")
	if err := os.WriteFile(hosts, []byte("127.0.1.1 m.example.com\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	resolver, err := dnssrv.NewResolver(dnssrv.ResolverOptions{Server: server.Addr(), HostsFile: hosts, ConfFile: os.DevNull})
	if err != nil {
		t.Fatal(err)
	}

	source, err := staticSource(Config{InitialCluster: "m=http://m.example.com:2380"}, resolver, false)
	if err != nil {
		t.Fatal(err)
	}
	for _, u := range []string{"http://192.0.2.1:2380", "http://127.0.1.1:2380"} {
		if _, err := source.Lookup(t.Context(), bootstrap.Self{Name: "m", PeerURLs: []string{u}}); err != nil {
			t.Errorf("%s: %v", u, err)
		}
	}
}
