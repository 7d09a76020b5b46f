package notice

import (
	"maps"
	"testing"
	"testing/synctest"
	"time"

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
		after := func(free, total uint64, wantDisks int) []*Notice {
			counts <- durable.Inodes{Free: free, Total: total}
			time.Sleep(2 * inodesInterval)

			if got := maps.Collect(w.Counts()); len(got) != wantDisks {
				t.Errorf("%d of %d inodes are free: counted %v, want %d disks", free, total, got, wantDisks)
			}
			return w.Notices()
		}

		testhealth.Provoked(t, "inodes-low", testhealth.Of(after(9_999, 100_000, 1)...)...)
		testhealth.Provoked(t, "inodes-exhausted", testhealth.Of(after(0, 100_000, 1)...)...)
		if got := after(10_000, 100_000, 1); len(got) > 0 {
			t.Errorf("with enough inodes: %v", got)
		}
		if got := after(0, 0, 0); len(got) > 0 {
			t.Errorf("on a file system without inodes: %v", got)
		}
	})
}
