package wal

import (
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/override"
)

// probeName is the file that Probe writes. If a crash leaves it behind, Open removes it; see isTemporary.
const probeName = "." + listName + ".tmp-probe"

// Probe makes one durable write to the log's disk that changes no entry, and does not wait for other writes.
// One call at a time may run.
func (s *Log) Probe() error {
	if s.dir == "" { // a Disk without files
		return s.disk.Set([]byte("Probe"), nil)
	}
	override.BeforeLogSync(s.dir)
	return durable.Probe(filepath.Join(s.dir, probeName))
}

// SyncTime estimates how long the disk currently takes for a sync. A single slow write does not raise it.
func (s *Log) SyncTime() time.Duration {
	return time.Duration(min(s.syncs.last.Load(), s.syncs.previous.Load()))
}

// recentSyncs holds the durations of the last two syncs, in nanoseconds.
type recentSyncs struct{ last, previous atomic.Int64 }

func (r *recentSyncs) add(took time.Duration) {
	r.previous.Store(r.last.Swap(int64(took)))
}
