package wal

import (
	"path/filepath"
	"slices"
	"sync"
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
		return s.disk.SetAll([]Setting{{Key: []byte("Probe")}})
	}
	override.BeforeLogSync(s.dir)
	return durable.Probe(filepath.Join(s.dir, probeName))
}

const (
	// SlowSync is the duration from which a sync counts as slow.
	SlowSync = 500 * time.Millisecond
	// slowSyncLogInterval is the shortest time between two log lines about slow syncs.
	slowSyncLogInterval = time.Minute
	// keptSyncs is how many syncs recentSyncs holds.
	keptSyncs = 5
)

// Speed describes the latest syncs. A single slow one raises neither Current nor Median.
type Speed struct {
	Current time.Duration // the faster of the last two
	Median  time.Duration // of the last five
	Idle    time.Duration // from the end of the last one until now, or until the write in progress began
}

// Speed never waits for the disk.
func (s *Log) Speed() Speed {
	s.syncs.mu.Lock()
	defer s.syncs.mu.Unlock()

	sorted := s.syncs.took
	slices.Sort(sorted[:])
	return Speed{
		Current: min(s.syncs.took[0], s.syncs.took[1]),
		Median:  sorted[keptSyncs/2],
		Idle:    time.Since(s.syncs.ended) - s.Stuck(),
	}
}

// SyncTime estimates how long the disk currently takes for a sync. A single slow write does not raise it.
func (s *Log) SyncTime() time.Duration { return s.Speed().Current }

// recordSync records a sync that has just ended.
func (s *Log) recordSync(took time.Duration) {
	if shouldLog := s.syncs.add(took); shouldLog {
		s.log.Warn().Str("dir", s.dir).Dur("took", took).Dur("expected-duration", SlowSync).
			Msg("slow fdatasync: the disk of the log delays writes")
	}
}

// recentSyncs holds the durations of the latest syncs.
type recentSyncs struct {
	mu     sync.Mutex
	took   [keptSyncs]time.Duration // the newest first
	ended  time.Time                // of the newest
	logged time.Time                // when a slow one was last logged
}

func (r *recentSyncs) add(took time.Duration) (shouldLog bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	copy(r.took[1:], r.took[:])
	r.took[0] = took
	r.ended = time.Now()

	if took < SlowSync || r.ended.Sub(r.logged) < slowSyncLogInterval {
		return false
	}
	r.logged = r.ended
	return true
}
