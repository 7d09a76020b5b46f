package notice

import (
	"context"
	"iter"
	"sync/atomic"
	"time"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/health"
)

// inodesInterval is the time between two counts of the inodes.
const inodesInterval = 5 * time.Second

// Inodes watches the inodes on a member's disks. It counts in the background, so that neither a report nor
// a scrape waits for a disk.
type Inodes struct {
	count func(dir string) (durable.Inodes, error)
	disks []*inodeDisk
}

type inodeDisk struct {
	setting, path string
	latest        atomic.Pointer[durable.Inodes] // nil: unknown or unlimited
}

// NewInodes returns the Inodes of a member. walDir is empty if the log is in the data directory.
func NewInodes(dataDir, walDir string) *Inodes {
	w := &Inodes{count: durable.InodesOf, disks: []*inodeDisk{{setting: "data-dir", path: dataDir}}}
	if walDir != "" {
		w.disks = append(w.disks, &inodeDisk{setting: "wal-dir", path: walDir})
	}
	return w
}

// Run counts until ctx is done.
func (w *Inodes) Run(ctx context.Context) {
	w.update()
	for range wait.Every(ctx, inodesInterval) {
		w.update()
	}
}

func (w *Inodes) update() {
	for _, disk := range w.disks {
		inodes, err := w.count(disk.path)
		if err != nil || !inodes.Limited() { // the check of free space reports the error
			disk.latest.Store(nil)
			continue
		}
		disk.latest.Store(&inodes)
	}
}

// Counts returns the latest count of each disk that has one, by the name of its setting.
func (w *Inodes) Counts() iter.Seq2[string, durable.Inodes] {
	return func(yield func(string, durable.Inodes) bool) {
		for _, disk := range w.disks {
			inodes := disk.latest.Load()
			if inodes != nil && !yield(disk.setting, *inodes) {
				return
			}
		}
	}
}

// Notices returns one for each disk that is short of inodes.
func (w *Inodes) Notices() (all []*Notice) {
	for setting, inodes := range w.Counts() {
		args := health.Args{"flag": "--" + setting, "free": inodes.Free, "total": inodes.Total}
		switch {
		case inodes.Exhausted():
			all = append(all, health.InodesExhausted.New(args).Notice())
		case inodes.Low():
			all = append(all, health.InodesLow.New(args).Notice())
		}
	}
	return all
}
