package testcluster

import (
	"path/filepath"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/internal/base/override"
)

// syncDelays has a time.Duration for the data directory of each member that has a slow disk.
var syncDelays sync.Map

func init() {
	// Reserving, checking and freeing 64 MiB for each member would be a quarter of a test's work.
	override.LogSegmentBytes = 4 << 20
	override.BeforeLogSync = delaySync
}

// SlowSyncs delays each write of entries, the term or the vote to the member's Raft log, also after a
// restart. Zero restores the normal speed.
//
// Other files are synced under mutexes, where a delay would stop the fake clock. To slow those too, use
// real processes on test/external/faultfs.
func (m *Member) SlowSyncs(delay time.Duration) {
	syncDelays.Store(m.Dir, delay)
	m.cluster.t.Cleanup(func() { syncDelays.Delete(m.Dir) })
}

func delaySync(logDir string) {
	dataDir := filepath.Join(logDir, "..", "..") // the log is in member/wal
	if delay, ok := syncDelays.Load(dataDir); ok {
		time.Sleep(delay.(time.Duration))
	}
}
