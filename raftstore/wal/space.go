package wal

import (
	"sync/atomic"
	"time"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/override"
)

const (
	// LowSpaceBytes is how much space must be free on the log's disk for a member to count toward
	// the quorum for writes. That is room for two segments of 64 MiB. The next one is reserved as a whole when
	// one is full, and the one after it may be reserved before a truncation frees any.
	LowSpaceBytes = 128 << 20
	// spaceCheckInterval is how often the free space is checked at most.
	spaceCheckInterval = time.Second
	// Below scarceBytes, scarceCheckInterval applies instead: a second of large writes could use up the rest.
	scarceBytes         = 4 * LowSpaceBytes
	scarceCheckInterval = 50 * time.Millisecond
)

// Space knows whether the disk is nearly full.
type Space struct {
	free      func() (int64, error) // nil: there is no disk
	base      time.Time
	checking  atomic.Bool  // a check is in progress
	lastCheck atomic.Int64 // time of the last check, in nanoseconds from base plus one; 0: never
	low       atomic.Bool
	known     atomic.Bool
	left      atomic.Int64 // bytes that were free at the last check
}

// WatchSpace returns a Space for the disk that a directory is on. The zero Space has no disk,
// and is never low.
func WatchSpace(dir string) *Space {
	w := &Space{base: time.Now(), free: func() (int64, error) { return freeBytes(dir) }}
	w.Low() // callers that arrive during a check get the previous result, so there must be one
	return w
}

func freeBytes(dir string) (int64, error) {
	if free, set := override.FreeBytes(dir); set {
		return free, nil
	}
	return durable.Free(dir)
}

// Known reports whether the last check succeeded.
func (w *Space) Known() bool { return w.known.Load() }

// Left returns how many bytes were free at the last check.
func (w *Space) Left() int64 { return w.left.Load() }

// Low reports whether less than LowSpaceBytes are free. It checks the disk at most once in
// each checkInterval, and returns the last result otherwise. An error of the check counts as not low.
func (w *Space) Low() bool {
	now := int64(time.Since(w.base)) + 1
	lastCheck := w.lastCheck.Load()
	fresh := lastCheck > 0 && now-lastCheck < int64(w.checkInterval())
	if w.free == nil || fresh || !w.checking.CompareAndSwap(false, true) {
		return w.low.Load()
	}
	defer w.checking.Store(false)

	free, err := w.free()
	w.left.Store(free)
	w.known.Store(err == nil)
	w.low.Store(err == nil && free < LowSpaceBytes)
	w.lastCheck.Store(now)
	return w.low.Load()
}

func (w *Space) checkInterval() time.Duration {
	if w.Known() && w.Left() < scarceBytes {
		return scarceCheckInterval
	}
	return spaceCheckInterval
}

// Space returns the Space of the log's disk.
func (s *Log) Space() *Space { return s.space }

// LowSpace reports whether the log's disk is nearly full. It is cheap. While the
// disk hangs it returns the last result, because a check might hang too.
func (s *Log) LowSpace() bool {
	if s.watch.stuck() > spaceCheckInterval {
		return s.space.low.Load()
	}
	return s.space.Low()
}
