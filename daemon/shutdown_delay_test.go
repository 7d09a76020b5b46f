package daemon

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// stopWithDelay runs a member, and asks it to stop, either when it is serving or at once.
func stopWithDelay(t *testing.T, delay time.Duration, serving bool) (d *Daemon, exited chan error) {
	t.Helper()
	cfg := NewConfig()
	cfg.DataDir = t.TempDir() + "/m"
	cfg.ShutdownDelay = delay
	cfg.ListenPeerURLs = MustParseURLs("http://127.0.0.1:0")
	cfg.ListenClientURLs = MustParseURLs("http://127.0.0.1:0")
	cfg.AdvertiseClientURLs = cfg.ListenClientURLs
	d, err := New(cfg, zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	exited = make(chan error, 1)
	go func() { exited <- d.Run(ctx) }()
	if serving {
		select {
		case <-d.Ready():
		case err := <-exited:
			t.Fatal(err)
		}
	}

	return d, exited
}

func awaitCleanExit(t *testing.T, exited chan error) {
	t.Helper()
	testkit.Until(t, "the member exits", func() bool { return len(exited) > 0 })
	if err := <-exited; err != nil {
		t.Fatal(err)
	}
}

func TestShutdownDelay_acceptsNewConnections(t *testing.T) {
	d, exited := stopWithDelay(t, time.Hour, true)
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	url := d.lastServing().clients.ClientURLs()[0].String() + "/v3/kv/put"
	for range 20 {
		resp, err := client.Post(url, "application/json", strings.NewReader(`{"key":"aw=="}`))
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			t.Fatal(resp.Status)
		}
	}
	d.lastServing().fail(errRestart) // as after a removal: the delay ends, and no attempt follows
	awaitCleanExit(t, exited)
}

func TestShutdownDelay_ends(t *testing.T) {
	_, exited := stopWithDelay(t, time.Millisecond, true)
	awaitCleanExit(t, exited)
}

func TestShutdownDelay_notBeforeServing(t *testing.T) {
	_, exited := stopWithDelay(t, time.Hour, false)
	awaitCleanExit(t, exited)
}
