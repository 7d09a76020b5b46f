package host

import (
	"errors"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/host/config"
)

func TestIdentify_clientPortInDiscovery(t *testing.T) {
	for name, tt := range map[string]struct {
		peer, client, listenPeer, listenClient string
		refused                                bool
	}{
		"the usual ports":          {peer: "m1.test:2380", client: "m1.test:2379"},
		"the ports are exchanged":  {peer: "m1.test:2379", client: "m1.test:2380"},
		"the client port":          {peer: "m1.test:2379", client: "m1.test:2379", refused: true},
		"under another name":       {peer: "m1.test:2379", client: "kv.test:2379", refused: true},
		"peers are served at 2380": {peer: "m1.test:2379", client: "m1.test:2379", listenPeer: "0.0.0.0:2380", refused: true},
		"clients use a proxy":      {peer: "m1.test:443", client: "kv.test:443", listenClient: "0.0.0.0:2379"},
		"one port, two addresses":  {peer: "m1.test:443", client: "kv.test:443", listenPeer: "192.0.2.1:443", listenClient: "192.0.2.2:443"},
	} {
		c := config.NewConfig()
		c.DiscoverySRV = "test"
		c.DataDir = t.TempDir()
		if tt.listenPeer != "" {
			c.ListenPeerURLs = config.MustParseURLs("http://" + tt.listenPeer)
		}
		if tt.listenClient != "" {
			c.ListenClientURLs = config.MustParseURLs("http://" + tt.listenClient)
			c.AdvertiseClientURLs = config.MustParseURLs("http://" + tt.client)
		}

		h, err := New(c, zerolog.Nop())
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}

		h.ID.PublishedPorts = []string{"2379", "2380"}
		plan := bootstrap.Plan{PeerURLs: []string{"http://" + tt.peer}, ClientURLs: []string{"http://" + tt.client}}
		err = h.Identify(t.Context(), plan, false, "", nil)
		refusedWithAddress := errors.Is(err, bootstrap.ErrRefused) && strings.Contains(err.Error(), "SRV record lists this host as "+tt.peer)
		if refusedWithAddress != tt.refused || (err != nil && !refusedWithAddress) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
