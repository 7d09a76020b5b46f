package daemon

import (
	"context"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/rs/zerolog"
)

// A member with port 0 advertises the ports that it got, at each start.
func TestRun_portZero(t *testing.T) {
	cfg := NewConfig()
	cfg.DataDir = t.TempDir() + "/m"
	cfg.ListenPeerURLs = MustParseURLs("http://127.0.0.1:0")
	cfg.ListenClientURLs = MustParseURLs("http://127.0.0.1:0")
	cfg.AdvertiseClientURLs = cfg.ListenClientURLs

	for range 2 {
		d, err := New(cfg, zerolog.Nop())
		if err != nil {
			t.Fatal(err)
		}

		ctx, cancel := context.WithCancel(t.Context())
		exited := make(chan error, 1)
		go func() { exited <- d.Run(ctx) }()
		select {
		case <-d.Ready():
		case err := <-exited:
			t.Fatal(err)
		}

		got := slices.Concat(d.lastServing().host.ID.PeerURLs, d.lastServing().host.ID.ClientURLs)
		if want := []string{"http://" + d.lastServing().peers[0].Addr().String(), d.lastServing().clients.ClientURLs()[0].String()}; !slices.Equal(got, want) {
			t.Errorf("advertises %q, listens on %q", got, want)
		}

		cancel()
		if err := <-exited; err != nil {
			t.Fatal(err)
		}
	}
}

// A member may be stopped at any step of its startup. This test relies on the race detector.
func TestRun_stoppedWhileStarting(t *testing.T) {
	cfg := NewConfig()
	cfg.DataDir = t.TempDir() + "/m"
	cfg.ListenPeerURLs = MustParseURLs("http://127.0.0.1:0")
	cfg.ListenClientURLs = MustParseURLs("http://127.0.0.1:0")
	cfg.AdvertiseClientURLs = cfg.ListenClientURLs

	for _, step := range []string{"ready to serve", "continuing from the data directory"} {
		ctx, cancel := context.WithCancel(t.Context())
		d, err := New(cfg, zerolog.New(io.Discard).Hook(zerolog.HookFunc(func(_ *zerolog.Event, _ zerolog.Level, msg string) {
			if strings.HasPrefix(msg, step) {
				cancel()
			}
		})))
		if err == nil {
			err = d.Run(ctx)
		}
		if cancel(); err != nil {
			t.Fatalf("stopped at %q: %v", step, err)
		}
	}
}
