package notice

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/testkit/testhealth"
)

func TestInodes_followTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		counts := make(chan durable.Inodes)
		defer close(counts)
		w := NewInodes("data", "wal")
		w.count = func(dir string) (durable.Inodes, error) {
			if dir == "data" {
				return durable.Inodes{}, nil
			}
			return <-counts, nil
		}
		go w.Run(t.Context())

		// Each result is read while the next count hangs.
		after := func(free, total uint64, wantMetrics int) []*Notice {
			counts <- durable.Inodes{Free: free, Total: total}
			time.Sleep(2 * inodesInterval)

			metrics := make(chan prometheus.Metric, 4)
			w.Collect(metrics)
			if len(metrics) != wantMetrics {
				t.Errorf("%d of %d inodes are free: %d metrics, want %d", free, total, len(metrics), wantMetrics)
			}
			return w.Notices()
		}

		testhealth.Provoked(t, "inodes-low", testhealth.Of(after(9_999, 100_000, 2)...)...)
		testhealth.Provoked(t, "inodes-exhausted", testhealth.Of(after(0, 100_000, 2)...)...)
		if got := after(10_000, 100_000, 2); len(got) > 0 {
			t.Errorf("with enough inodes: %v", got)
		}
		if got := after(0, 0, 0); len(got) > 0 {
			t.Errorf("on a file system without inodes: %v", got)
		}
	})
}
