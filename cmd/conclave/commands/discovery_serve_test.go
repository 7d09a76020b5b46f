package commands

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"path/filepath"
	"testing"
	"time"

	"github.com/rs/zerolog"
)

func TestServeDiscovery_servesAtTheLoggedURL(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	logs, logWriter := io.Pipe()
	o := discoveryService{
		URLs: []url.URL{{Scheme: "http", Host: "127.0.0.1:0"}}, DataFile: filepath.Join(t.TempDir(), "db"), TokenTTL: time.Hour, Log: zerolog.New(logWriter),
	}

	done := make(chan error, 1)
	go func() {
		err := serveDiscovery(ctx, o)
		_ = logWriter.CloseWithError(err)
		done <- err
	}()

	var line struct{ URL string }
	if err := json.NewDecoder(logs).Decode(&line); err != nil {
		t.Fatal(err)
	}
	_ = logs.Close() // later lines are dropped

	req, err := http.NewRequestWithContext(ctx, http.MethodGet, line.URL+"/new?size=3", nil)
	if err != nil {
		t.Fatal(err)
	}
	if resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req); err != nil {
		t.Errorf("%s: %v", line.URL, err)
	} else if _ = resp.Body.Close(); resp.StatusCode != http.StatusOK {
		t.Errorf("%s: %s", line.URL, resp.Status)
	}

	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}
