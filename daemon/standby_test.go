package daemon

import (
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/host/datadir"
)

// A removed member that waits to rejoin is alive, but not ready.
func TestDecide_standbyProbes(t *testing.T) {
	cfg := NewConfig()
	cfg.DataDir = t.TempDir() + "/m"
	cfg.ListenPeerURLs = MustParseURLs("http://127.0.0.1:0")
	cfg.ListenClientURLs = MustParseURLs("http://127.0.0.1:0")
	cfg.AdvertiseClientURLs = cfg.ListenClientURLs
	cfg.DiscoveryExec = "true"
	cfg.ClusterSize = 3
	cfg.InitialClusterState = ClusterStateAuto
	d, err := New(cfg, zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := d.assignPorts(ctx); err != nil {
		t.Fatal(err)
	}
	defer d.ports.Close()

	a := d.current.Load()
	a.host.SetIdentity(datadir.Identity{MemberID: 1, Started: true, Removed: "yesterday"})
	a.host.Config.ListenMetricsURLs = a.host.Config.ListenClientURLs // a port that is already bound
	if err := a.host.Lock(); err != nil {
		t.Fatal(err)
	}
	defer a.host.Dir.Close()

	exited := make(chan error, 1)
	go func() { exited <- a.decide(ctx) }()
	defer func() {
		cancel()
		t.Log(<-exited)
	}()

	for path, want := range map[string]int{"/livez": http.StatusOK, "/readyz": http.StatusServiceUnavailable} {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, a.host.Config.ListenMetricsURLs[0].String()+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		if resp.Body.Close(); resp.StatusCode != want {
			t.Errorf("%s: %s, want %d", path, resp.Status, want)
		}
	}
}
