package mesh

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"github.com/rs/zerolog"
)

// If a peer's clock is off, the log says so once, with its id, the difference and the remedy,
// and a metric shows it. A slow response alone is no such difference.
func TestMesh_clockDrift(t *testing.T) {
	var log bytes.Buffer
	a := New(Config{Self: 1, ElectionTimeout: time.Second, Log: zerolog.New(&log), Registry: prometheus.NewRegistry()})
	defer a.Close()
	peer, err := a.getOrCreatePeer(0xb2)
	if err != nil {
		t.Fatal(err)
	}

	peer.recordRoundTrip(time.Millisecond, 900*time.Millisecond)
	peer.recordRoundTrip(3*time.Second, -1500*time.Millisecond)
	if log.Len() > 0 {
		t.Errorf("warned about clocks that may be in sync: %s", log.String())
	}

	for range 3 {
		peer.recordRoundTrip(time.Millisecond, -90*time.Second)
	}
	text := log.String()
	for _, part := range []string{`"level":"warn"`, `"remote-peer-id":"b2"`, `"clock-drift":"-1m30s"`, "high clock drift", "NTP"} {
		if strings.Count(text, part) != 1 {
			t.Errorf("%q is not logged exactly once: %s", part, text)
		}
	}

	var drift dto.Metric
	if err := a.metrics.drifts.WithLabelValues("b2").Write(&drift); err != nil || drift.GetGauge().GetValue() != -90 {
		t.Errorf("the metric says %v, %v", &drift, err)
	}
}
