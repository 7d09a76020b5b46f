package fsm

import (
	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/kv"
)

// assumedCompressionRatio is the assumed compression ratio of values. It is that of Kubernetes pods.
const assumedCompressionRatio = 8

// Used returns how many bytes the state takes: those in use in the state file, and those that
// wait to be written to it. Free pages do not count, even if the file cannot reuse them yet
// because of readers. Used is cheap, and safe for concurrent use.
func (m *Machine) Used() int64 {
	f := m.file.Load()
	return f.used.Load() + f.queue.backlog.Load()
}

// updateUsed stores how many bytes are in use. It is called whenever that may have changed. An
// error means that the file was closed, or has damage that the next commit reports.
func (f *stateFile) updateUsed() {
	if total, free, pending, err := f.pages(); err == nil {
		f.used.Store(max(total-free-pending, 0))
	}
	_ = f.view(func(tx *bbolt.Tx) error {
		plain := f.used.Load()
		if tx.Bucket(kv.BucketDictionaries) != nil {
			plain *= assumedCompressionRatio
		}
		f.keys.SetSize(plain)
		return nil
	})
}

// size does the work of Machine.Size. As in etcd, replaced pages that readers still need count
// as in use. While a Backup is open they count as free, because they are free once it ends.
func (f *stateFile) size() (total, inUse int64, err error) {
	total, free, pending, err := f.pages()
	if f.backups.oldest(f.db.Load()) != nil {
		free += pending
	}
	return total, max(total-free, 0), err
}

// pages returns the size of the file, of its free pages, and of its pending pages, in bytes.
// Pending pages become free with a later commit, once the current readers have ended.
func (f *stateFile) pages() (total, free, pending int64, err error) {
	err = f.view(func(tx *bbolt.Tx) error {
		db := tx.DB()
		stats := db.Stats()
		size := int64(db.Info().PageSize)
		total = tx.Size()
		free = int64(stats.FreePageN) * size
		pending = int64(stats.PendingPageN) * size
		return nil
	})
	return total, free, pending, err
}
