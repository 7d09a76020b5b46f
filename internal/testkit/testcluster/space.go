package testcluster

import (
	"path/filepath"
	"sync"

	"github.com/conclave-kv/conclave/internal/base/override"
)

// freeSpace has an int64 for the data directory of each member whose free space a test has set.
var freeSpace sync.Map

func init() {
	override.FreeBytes = func(logDir string) (int64, bool) {
		stored, _ := freeSpace.Load(filepath.Join(logDir, "..", "..")) // the log is in member/wal
		free, set := stored.(int64)
		return free, set
	}
}

// SetFreeSpace sets how many free bytes the member finds on its disk, also after a restart. Its writes
// still succeed.
func (m *Member) SetFreeSpace(bytes int64) {
	freeSpace.Store(m.Dir, bytes)
	m.cluster.t.Cleanup(func() { freeSpace.Delete(m.Dir) })
}
