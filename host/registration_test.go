package host

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
)

// registryHost describes a host with a discovery URL and the flags in a list of KEY=VALUE.
func registryHost(t *testing.T, flags string) *Host {
	t.Helper()
	c := config.NewConfig()
	c.Discovery = "http://discovery.test/token"
	c.DataDir = t.TempDir()
	c.ClusterSecretFile = "cluster.secret"

	urls := map[string]*config.URLs{
		"peer": &c.AdvertisePeerURLs, "listen-peer": &c.ListenPeerURLs, "client": &c.AdvertiseClientURLs, "listen-client": &c.ListenClientURLs,
	}
	for flag := range strings.FieldsSeq(flags) {
		switch key, value, _ := strings.Cut(flag, "="); key {
		case "name":
			c.Name = value
		case "secret":
			c.ClusterSecretFile = value
		case "adopt":
			c.AdoptCA = true
		case "token":
			c.Discovery = ""
			c.DiscoveryCluster.Token = value
		default:
			*urls[key] = config.MustParseURLs(value)
		}
	}

	h, err := Describe(c, zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	return h
}

func TestRegistration_defaults(t *testing.T) {
	const (
		fromHost  = "m1 [https://10.0.0.1:2380] [https://10.0.0.1:2379]"
		localhost = "default [https://localhost:2380] [https://localhost:2379]"
		plaintext = "default [http://localhost:2380] [http://localhost:2379]"
		waits     = "waits"
		refused   = "refused"
	)
	for name, tt := range map[string]struct {
		flags, hostname, registered string
		unrouted                    string // the addresses of a host without a default route
		from                        string // the address from which the host reaches the service
		size                        int
		local                       bool
		want                        string
	}{
		"no flags":             {want: fromHost},
		"token":                {flags: "token=t", want: fromHost},
		"size 1":               {size: 1, want: fromHost},
		"service on loopback":  {local: true, want: localhost},
		"host name localhost":  {hostname: "localhost.localdomain", want: "ip-10-0-0-1 [https://10.0.0.1:2380] [https://10.0.0.1:2379]"},
		"address as host name": {hostname: "10.0.0.1", want: "ip-10-0-0-1 [https://10.0.0.1:2380] [https://10.0.0.1:2379]"},
		"one address":          {unrouted: "127.0.0.1 10.0.0.1 fd00::1", want: fromHost},
		"only IPv6":            {unrouted: "::1 fe80::1 fd00::1", want: "m1 [https://[fd00::1]:2380] [https://[fd00::1]:2379]"},
		"two addresses":        {unrouted: "10.0.0.1 10.1.0.1", want: waits},

		"service on another network":      {from: "10.1.0.1", want: "m1 [https://10.1.0.1:2380] [https://10.1.0.1:2379]"},
		"service without a default route": {from: "10.0.0.1", unrouted: "10.0.0.1 10.1.0.1", want: fromHost},
		"service behind a local proxy":    {from: "127.0.0.1", want: fromHost},
		"service on the link":             {from: "fe80::1", want: fromHost},
		"registered by the default route": {from: "10.1.0.1", registered: "m1=https://10.0.0.1:2380", want: fromHost},

		"name flag":          {flags: "name=a", want: "a [https://10.0.0.1:2380] [https://10.0.0.1:2379]"},
		"client flag":        {flags: "client=https://kv.test:443", want: "m1 [https://10.0.0.1:2380] [https://kv.test:443]"},
		"peer flag":          {flags: "peer=https://m.test:1", want: "m1 [https://m.test:1] [https://localhost:2379]"},
		"peer listen flag":   {flags: "listen-peer=https://10.1.0.1:1", want: "m1 [https://10.1.0.1:1] [https://localhost:2379]"},
		"localhost, by flag": {flags: "peer=https://localhost:2380", want: localhost},

		"registered":               {registered: "m1=https://10.0.0.1:2380", want: fromHost},
		"the route has changed":    {registered: "m1=https://10.1.0.1:2380", want: "m1 [https://10.1.0.1:2380] [https://10.1.0.1:2379]"},
		"another member here":      {registered: "b=https://10.1.0.1:2380", want: fromHost},
		"renamed":                  {size: 1, registered: "old=https://10.0.0.1:2380", want: "old [https://10.0.0.1:2380] [https://10.0.0.1:2379]"},
		"shared address":           {registered: "m2=https://10.0.0.1:2380", want: fromHost}, // which the lookup refuses
		"shared name":              {registered: "m1=https://10.0.0.2:2380", want: refused},
		"0.7.0, no flags":          {size: 1, registered: "default=https://localhost:2380", want: localhost},
		"0.7.0, still waiting":     {registered: "default=https://localhost:2380", want: localhost},
		"0.7.0, name flag":         {flags: "name=a", registered: "a=https://localhost:2380", want: "a [https://localhost:2380] [https://localhost:2379]"},
		"0.7.0, peer flag":         {flags: "peer=https://m.test:1", registered: "default=https://m.test:1", want: "default [https://m.test:1] [https://localhost:2379]"},
		"0.7.0, on another host":   {registered: "b=https://localhost:2380", want: fromHost},
		"no CA":                    {flags: "secret=", want: waits},
		"no CA, token":             {flags: "secret= token=t", want: waits},
		"no CA, name flag":         {flags: "secret= name=a", registered: "b=http://10.0.0.2:2380", want: waits},
		"no CA, size 1":            {flags: "secret=", size: 1, want: plaintext},
		"no CA, local service":     {flags: "secret=", local: true, want: plaintext},
		"no CA, local member":      {flags: "secret=", registered: "b=http://127.0.0.1:1", want: plaintext},
		"no CA, localhost by flag": {flags: "secret= listen-peer=http://localhost:2380", want: plaintext},
		"no CA, peer flag":         {flags: "secret= peer=http://m.test:1", want: "default [http://m.test:1] [http://localhost:2379]"},
		"adoption":                 {flags: "adopt", want: waits},
	} {
		h := registryHost(t, tt.flags)
		g := registration{
			flags: h.UserConfig, defaults: h.Self(), hostname: cmp.Or(tt.hostname, "m1.example.com"),
			registry: bootstrap.Registry{Local: tt.local, Size: cmp.Or(tt.size, 3)},
		}
		if tt.from != "" {
			g.registry.ReachedFrom = netip.MustParseAddr(tt.from)
		}
		if tt.unrouted == "" {
			g.network.DefaultAddr = "10.0.0.1"
		}
		for addr := range strings.FieldsSeq(cmp.Or(tt.unrouted, "127.0.0.1 10.1.0.1 10.0.0.1")) {
			g.network.Addrs = append(g.network.Addrs, netip.MustParseAddr(addr))
		}
		if member, peerURL, ok := strings.Cut(tt.registered, "="); ok {
			g.registry.Members = []bootstrap.Peer{{Name: member, PeerURLs: []string{peerURL}}}
		}

		m, err := g.choose()
		got := fmt.Sprint(m.Name, " ", m.PeerURLs, " ", m.ClientURLs)
		switch {
		case errors.Is(err, bootstrap.ErrRefused):
			got = refused
		case errors.Is(err, ErrOnlyLocalhost):
			got = waits
		}
		if got != tt.want {
			t.Errorf("%s: got %s (%v), want %s", name, got, err, tt.want)
		}
	}
}

// The addresses are reserved for documentation, so this host does not have them.
func TestListenAsRegistered_flagsWin(t *testing.T) {
	for flags, want := range map[string]string{
		"":                                "https://:2380 https://:2379",
		"client=https://kv.test:443":      "https://:2380 https://:443",
		"client=http://kv.test:80":        "https://:2380 https://localhost:2379",
		"listen-client=https://[::1]:1":   "https://:2380 https://[::1]:1",
		"listen-peer=https://192.0.2.1:1": "https://192.0.2.1:1 https://localhost:2379",
		"secret=":                         "http://localhost:2380 http://localhost:2379",
	} {
		h := registryHost(t, flags)
		self := bootstrap.Self{PeerURLs: []string{"https://203.0.113.77:2380"}, ClientURLs: []string{"https://203.0.113.77:2379"}}
		if urls := h.UserConfig.AdvertiseClientURLs; len(urls) > 0 {
			self.ClientURLs = urls.Strings()
		}

		err := h.ListenAsRegistered(self)
		if got := fmt.Sprint(h.Config.ListenPeerURLs, " ", h.Config.ListenClientURLs); err != nil || got != want {
			t.Errorf("%q: listens on %s, %v; want %s", flags, got, err, want)
		}
	}
}

// The identities are those that version 0.7.0 records with these flags.
func TestResume_memberOfRegistryStaysOnLocalhost(t *testing.T) {
	for _, flags := range []string{"", "token=t", "name=a", "secret=", "peer=https://localhost:1", "listen-peer=https://127.0.0.1:1"} {
		h := registryHost(t, flags)
		first := h.Config
		self := h.Self()
		h.SetIdentity(datadir.Identity{Started: true, Name: self.Name, PeerURLs: self.PeerURLs, ClientURLs: self.ClientURLs})
		h.Fresh = false

		err := h.Resume(t.Context())
		got := fmt.Sprintln(h.ID.Name, h.ID.PeerURLs, h.ID.ClientURLs, h.Config.ListenPeerURLs, h.Config.ListenClientURLs)
		want := fmt.Sprintln(self.Name, self.PeerURLs, self.ClientURLs, first.ListenPeerURLs, first.ListenClientURLs)
		if err != nil || got != want || strings.Count(got, "localhost")+strings.Count(got, "127.0.0.1") != 4 {
			t.Errorf("%q: got %s%v; want %s", flags, got, err, want)
		}
	}
}

func TestResume_restoredHostOfRegistryServesAtItsAddress(t *testing.T) {
	h := registryHost(t, "")
	h.SetIdentity(datadir.Identity{Instance: "a" + datadir.OriginMark + "b", Name: "m1", PeerURLs: []string{"https://203.0.113.77:2380"}})
	h.Fresh = false

	err := h.Resume(t.Context())
	if got := strings.Join(h.ID.ClientURLs, ","); err != nil || got != "https://203.0.113.77:2379" {
		t.Errorf("advertises %s, %v", got, err)
	}
}
