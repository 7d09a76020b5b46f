package host

import (
	"net/netip"
	"testing"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
)

const namedPeer, namedClient = "http://m1.example.com:2380", "http://m1.example.com:2379"

// publishedHost returns a member that was formed from SRV records, and their server.
func publishedHost(t *testing.T, flag string) (*Host, *dnssrv.Server) {
	t.Helper()
	own := netip.MustParseAddr("192.0.2.1")
	server, err := dnssrv.NewServer("example.com", []dnssrv.Record{
		{Host: "m1.example.com", Addr: own, Service: "_etcd-server._tcp", Port: 2380},
		{Host: "alias.example.com", Addr: own, Service: "_etcd-client._tcp", Port: 2379},
		{Host: "standby.example.com", Addr: netip.MustParseAddr("203.0.113.22"), Service: "_etcd-server._tcp", Port: 2380},
		{Host: "standby.example.com", Service: "_etcd-client._tcp", Port: 2379},
		{Host: "stray.example.com", Addr: netip.MustParseAddr("203.0.113.33"), Service: "_etcd-client._tcp", Port: 2379},
	}, zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	if err := server.Start("127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Close() })

	cfg := config.NewConfig()
	cfg.DataDir = t.TempDir()
	cfg.DiscoverySRV = "example.com"
	cfg.DiscoverySRVServer = server.Addr()
	cfg.AdvertisePeerURLs = config.MustParseURLs(flag)
	h, err := New(cfg, zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	h.SetIdentity(datadir.Identity{Name: "m1", PeerURLs: []string{namedPeer}, ClientURLs: []string{namedClient}, Started: true})
	return h, server
}

func TestResume_movesOnlyIfFlagChanges(t *testing.T) {
	const address, other, alias = "http://192.0.2.1:2380", "http://192.0.2.9:2380", "http://alias.example.com:2380"
	for name, c := range map[string]struct {
		before     *string
		flag, want string
		down       bool
	}{
		"unchanged":             {new(address), address, namedPeer, true},
		"changed":               {new(address), other, other, true},
		"added":                 {new(""), address, address, false},
		"upgrade":               {nil, address, namedPeer, false},
		"upgrade with an alias": {nil, alias, namedPeer, false},
		"upgrade without DNS":   {nil, address, namedPeer, true},
		"upgrade and move":      {nil, other, other, false},
	} {
		h, server := publishedHost(t, c.flag)
		h.ID.PeerFlag = c.before
		h.ID.PublishedPorts = []string{"2379"}
		if c.down {
			_ = server.Close()
		}

		if err := h.CompleteURLs(t.Context(), nil); err != nil {
			t.Fatal(err)
		}
		if err := h.Resume(t.Context()); err != nil || h.ID.PeerURLs[0] != c.want || h.ID.ClientURLs[0] != namedClient {
			t.Errorf("%s: advertises %q and %q: %v", name, h.ID.PeerURLs, h.ID.ClientURLs, err)
		}
		if undecided := c.before == nil && c.down; undecided != (h.ID.PeerFlag == nil) {
			t.Errorf("%s: records the flag %v", name, h.ID.PeerFlag)
		}
	}
}

func TestUnmatchedRecords(t *testing.T) {
	h, _ := publishedHost(t, namedPeer)
	got := h.UnmatchedRecords(t.Context(), h.ID.ClientURLs)
	if len(got) != 1 || got[0].Host != "stray.example.com:2379" {
		t.Errorf("unmatched: %v", got)
	}
}
