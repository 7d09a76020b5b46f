package testcluster

import (
	"path/filepath"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/internal/base/override"
)

// syncDelays has a func() time.Duration for the data directory of each member that has a slow disk.
var syncDelays sync.Map

func init() {
	// Reserving, checking and freeing 64 MiB for each member would be a quarter of a test's work.
	override.LogSegmentBytes = 4 << 20
	override.BeforeLogSync = delaySync
}

// SlowSyncs delays each sync of entries, the term or the vote in the member's Raft log, also after a
// restart. Zero restores the normal speed.
//
// Other files are synced under mutexes, where a delay would stop the fake clock. To slow those too, use
// real processes on test/external/faultfs.
func (m *Member) SlowSyncs(delay time.Duration) {
	m.delaySyncs(func() time.Duration { return delay })
}

// PauseSyncs blocks the same syncs as SlowSyncs, which it replaces, until the pause is over.
func (m *Member) PauseSyncs(pause time.Duration) {
	end := time.Now().Add(pause)
	m.delaySyncs(func() time.Duration { return time.Until(end) })
}

func (m *Member) delaySyncs(delay func() time.Duration) {
	syncDelays.Store(m.Dir, delay)
	m.cluster.t.Cleanup(func() { syncDelays.Delete(m.Dir) })
}

func delaySync(logDir string) {
	dataDir := filepath.Join(logDir, "..", "..") // the log is in member/wal
	if delay, ok := syncDelays.Load(dataDir); ok {
		time.Sleep(delay.(func() time.Duration)())
	}
}
