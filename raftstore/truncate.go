package raftstore

import (
	"cmp"
	"fmt"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

// A log of more than truncateBytes is truncated, regardless of the number of entries. Afterwards
// it holds at most trailingBytes, unless the state file or an install needs more.
const (
	truncateBytes = 128 << 20
	trailingBytes = 64 << 20
	// truncateInterval is how often the size of the log is checked. A truncation costs a few
	// syncs.
	truncateInterval = time.Second
)

// While a snapshot is being sent, the log keeps the entries that follow it. Without them the peer would need one
// install after another while writes continue. The longer the install took, the more of them the peer has to
// fetch, so the log keeps them as long again afterwards, and at least for holdGracePeriod. The log keeps
// at most holdBytes of them, or twice the size of the snapshot if that is more, because sending more would
// take longer than another install.
const (
	holdGracePeriod = time.Minute
	holdBytes       = 1 << 30
)

// truncation removes entries from the beginning of the log that are in the state file.
//
// It does not use raft's own snapshots, for two reasons. They compute how many entries to keep
// before they wait for the disk, and so might remove entries that an install needs meanwhile.
// And they do nothing while a membership change is in progress, or after a restart until the next
// command.
//
// Raft need not know of a truncation. For a missing entry it gets ErrLogNotFound and sends the
// state instead, no matter who removed the entry.
//
// A truncation never goes beyond the synced position, from which a restart begins. It reads that
// position first, and the position only rises. The entry at that position stays in the log. So a
// member that has received that state finds the entry before the first one that it needs.
type truncation struct {
	node       *Node
	holds      *logHolds
	lastSynced uint64 // synced position at the last truncation
}

// truncatableLog is the part of the log that a truncation needs.
type truncatableLog interface {
	// Span returns the first and last index and the size of the entries. They are zero for an
	// empty log.
	Span() (first, last uint64, bytes int64)
	// FirstWithin returns the lowest index from which the entries up to the end take at most
	// bytes.
	FirstWithin(bytes int64) uint64
	DeleteRange(first, last uint64) error
}

// truncateLog truncates the log whenever that is due, until the node stops.
func (n *Node) truncateLog() {
	if n.cfg.SnapshotCount == 0 {
		return
	}
	t := &truncation{node: n, holds: n.holds}
	for range wait.Every(n.ctx, cmp.Or(n.cfg.truncateInterval, truncateInterval)) {
		if err := t.truncateIfDue(); err != nil {
			n.cfg.Log.Error().Err(err).Msg("failed to truncate the log")
		}
	}
}

func (t *truncation) truncateIfDue() error {
	n := t.node
	n.restartSem <- struct{}{} // so that no install replaces the state meanwhile
	defer func() { <-n.restartSem }()

	synced, _ := n.cfg.Machine.Synced().Position()
	// Raft reads entries that Open has replayed again, when it learns that they are committed.
	synced = min(synced, n.raft().AppliedIndex())
	first, last, bytes := n.logs.Span()
	t.lastSynced = max(t.lastSynced, first)
	if synced < t.lastSynced+n.cfg.SnapshotCount && bytes <= truncateBytes {
		return nil
	}

	keep := n.applyRetention(keepFrom(n.logs, synced, n.cfg.SnapshotCatchUpEntries, t.holds.lowest(time.Now())))
	if first == 0 || keep <= first {
		return nil
	}

	if err := storeHistory(n.logs, synced, nil); err != nil {
		return fmt.Errorf("truncate the log: %w", err)
	}
	if err := n.logs.DeleteRange(first, keep-1); err != nil {
		return fmt.Errorf("truncate the log: %w", err)
	}
	t.lastSynced = synced

	_, _, remainingBytes := n.logs.Span()
	n.cfg.Log.Info().Uint64("first-index", keep).Uint64("last-index", last).Uint64("state-index", synced).
		Int64("bytes", remainingBytes).Msg("truncated the log")
	return nil
}

// keepFrom returns the index of the first entry that must stay in the log.
func keepFrom(log truncatableLog, synced, catchUp uint64, held logHold) uint64 {
	_, last, _ := log.Span()
	keep := min(log.FirstWithin(trailingBytes), last)
	if last > catchUp {
		keep = max(keep, last-catchUp+1)
	}
	keep = min(keep, synced)
	if held.index > 0 && held.index < keep {
		keep = min(keep, max(held.index, log.FirstWithin(max(holdBytes, 2*held.size))))
	}
	return keep
}

// logHolds records from which indexes the log must keep its entries for installs.
type logHolds struct {
	gracePeriod time.Duration // how long a hold lasts at least after its install has ended

	mu    sync.Mutex
	holds map[*logHold]bool
}

// logHold keeps the entries from index on for a snapshot that is being sent, or was sent.
type logHold struct {
	index         uint64 // 0 for none
	size          int64  // of the snapshot, in bytes
	began, expiry time.Time
}

// expired reports whether a hold has ended. logHolds.mu is held.
func (h *logHold) expired(now time.Time) bool { return !h.expiry.IsZero() && now.After(h.expiry) }

func newLogHolds(after time.Duration) *logHolds {
	return &logHolds{gracePeriod: after, holds: map[*logHold]bool{}}
}

// retain keeps the entries from index on in the log, until some time after release.
func (h *logHolds) retain(index uint64) *logHold {
	now := time.Now()
	held := &logHold{index: index, began: now}
	h.mu.Lock()
	defer h.mu.Unlock()
	for old := range h.holds {
		if old.expired(now) {
			delete(h.holds, old)
		}
	}
	h.holds[held] = true
	return held
}

// setSize sets the size of a hold's snapshot.
func (h *logHolds) setSize(held *logHold, size int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	held.size = size
}

// release ends a hold after some time, or at once if its snapshot was not sent, for example
// because the peer could not be reached.
func (h *logHolds) release(held *logHold, sent bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if sent {
		held.expiry = time.Now().Add(max(h.gracePeriod, time.Since(held.began)))
		return
	}
	delete(h.holds, held)
}

// lowest returns the hold with the lowest index.
func (h *logHolds) lowest(now time.Time) logHold {
	h.mu.Lock()
	defer h.mu.Unlock()
	var lowest logHold
	for held := range h.holds {
		if !held.expired(now) && (lowest.index == 0 || held.index < lowest.index) {
			lowest = *held
		}
	}
	return lowest
}
