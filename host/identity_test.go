package host

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
)

// A member that listens on all interfaces may once have advertised "localhost". It keeps that
// URL when it starts again, because its cluster knows no other, and logs a warning.
func TestResume_keepsLocalhost(t *testing.T) {
	var log bytes.Buffer
	given := config.NewConfig()
	given.Name = "a"
	given.ListenPeerURLs = config.MustParseURLs("http://0.0.0.0:2380")
	h, err := New(given, zerolog.New(&log))
	if err != nil {
		t.Fatal(err)
	}

	h.Config.AdvertisePeerURLs = config.MustParseURLs("http://10.0.0.1:2380") // the default with a route
	h.ID = datadir.Identity{Name: "a", PeerURLs: []string{"http://localhost:2380"}, ClientURLs: []string{"http://localhost:2379"}, Started: true}
	if err := h.Resume(t.Context()); err != nil {
		t.Fatal(err)
	}

	if !slices.Equal(h.ID.PeerURLs, []string{"http://localhost:2380"}) {
		t.Errorf("advertises %q", h.ID.PeerURLs)
	}
	if !strings.Contains(log.String(), "set --initial-advertise-peer-urls before you add any") {
		t.Errorf("logged %s", &log)
	}

	// Another spelling of its URL does not count as a move.
	h.UserConfig.AdvertisePeerURLs = config.MustParseURLs("http://LOCALHOST:2380")
	if err := h.Resume(t.Context()); err != nil || !slices.Equal(h.ID.PeerURLs, []string{"http://localhost:2380"}) {
		t.Errorf("advertises %q: %v", h.ID.PeerURLs, err)
	}
}
