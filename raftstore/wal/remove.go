package wal

import (
	"encoding/binary"
	"fmt"

	"github.com/conclave-kv/conclave/internal/base/override"
)

// DeleteRange removes entries from either end of the log, durably. Removing the tail also
// removes queued entries, and waits for a group that is being written. Removing the head waits
// until the removed entries and one more are written, so that the log on disk is never empty
// without a record of where it continues. A log that loses all entries continues at its first
// index, as after a conflict.
func (s *Log) DeleteRange(lo, hi uint64) error {
	s.removeMu.Lock()
	defer s.removeMu.Unlock()

	s.mu.Lock()
	first := s.first
	last := s.last.Load()
	err := s.checkUsable()
	s.mu.Unlock()

	switch {
	case err != nil:
		return err
	case !overlaps(lo, hi, first, last):
		return nil
	case lo <= first && hi >= last:
		return s.removeAll(first - 1)
	case lo <= first:
		return s.deleteHead(hi)
	case hi >= last:
		return s.deleteTail(lo)
	default:
		return fmt.Errorf("%w: entries %d to %d of %d to %d", errMiddle, lo, hi, first, last)
	}
}

// overlaps reports whether a log has any entry from lo to hi. first is 0 if the log is empty.
func overlaps(lo, hi, first, last uint64) bool { return first > 0 && max(lo, first) <= min(hi, last) }

// deleteHead removes the entries up to hi. The writer continues meanwhile.
func (s *Log) deleteHead(hi uint64) error {
	if err := s.AwaitDurable(hi+1, nil); err != nil {
		return err
	}
	first := s.dropHead(hi + 1)
	return s.removeFromDisk(func() error { return s.disk.DeleteRange(first, hi) })
}

// dropHead removes the entries before first from memory, and returns the previous first index.
func (s *Log) dropHead(first uint64) (previous uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	previous, s.first = s.first, first
	s.cache.dropHead(first)
	s.spans.dropHead(first)
	return previous
}

// deleteTail removes the entries from lo on.
func (s *Log) deleteTail(lo uint64) error {
	s.mu.Lock()
	s.pauseWriter()
	if err := s.checkUsable(); err != nil {
		s.resumeWriter()
		s.mu.Unlock()
		return err
	}
	written := s.durable.Load()
	s.dropTail(lo)
	s.mu.Unlock()

	var err error
	if lo <= written {
		err = s.removeFromDisk(func() error { return s.disk.DeleteRange(lo, written) })
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.resumeWriter()
	return err
}

// dropTail removes the entries from lo on from memory. s.mu is held.
func (s *Log) dropTail(lo uint64) {
	s.tailRemovals++
	// Only entries that are not yet durable count toward s.queued.
	for index := max(lo, s.durable.Load()+1); index <= s.last.Load(); index++ {
		s.queued -= Size(s.cache.get(index))
	}

	s.cache.dropTail(lo)
	s.spans.dropTail(lo)
	s.durable.Store(min(s.durable.Load(), lo-1))
	s.last.Store(lo - 1)
	s.notifyWaiters()
}

// Reset durably empties the log, which then continues after the given index. It records that index first, so
// that New can finish a Reset that a crash interrupts. The caller must already have put a state file with
// that index in place. The log must not begin after the index, which holds because it is truncated only up to
// the position of the state file. Reset is idempotent.
func (s *Log) Reset(after uint64) error {
	s.removeMu.Lock()
	defer s.removeMu.Unlock()

	s.mu.RLock()
	first := s.first
	s.mu.RUnlock()
	if first > after {
		return fmt.Errorf("%w: reset after %d, the log begins at %d", errMiddle, after, first)
	}

	err := s.removeAll(after)
	if f, ok := s.disk.(*files); ok && err == nil {
		err = s.removeFromDisk(func() error { return f.markDirectory(after + 1) })
	}
	return err
}

// removeAll removes all entries. The log continues after the given index. s.removeMu is held.
func (s *Log) removeAll(after uint64) error {
	s.mu.Lock()
	s.pauseWriter()
	first := s.first
	written := s.durable.Load()
	err := s.checkUsable()
	if err == nil && first > 0 {
		s.dropTail(first)
	}
	s.mu.Unlock()

	if err == nil {
		err = s.SetUint64(keyStart, after)
	}
	if err == nil && first > 0 && first <= written {
		err = s.removeFromDisk(func() error { return s.disk.DeleteRange(first, written) })
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		s.first = 0
		s.start = after
		s.spans = spans{}
		s.last.Store(after)
		s.advance(after)
	}
	s.resumeWriter()
	return err
}

// pauseWriter waits until the group in progress is written. The next one starts only after
// resumeWriter. s.mu is held.
func (s *Log) pauseWriter() {
	s.paused = true
	for s.writing {
		s.idle.Wait()
	}
}

// resumeWriter lets the writer continue. s.mu is held.
func (s *Log) resumeWriter() {
	s.paused = false
	s.work.Signal()
	s.idle.Broadcast()
}

// removeFromDisk removes entries from the disk.
func (s *Log) removeFromDisk(remove func() error) error {
	s.watch.begin(watchChange)
	err := remove()
	s.watch.end(watchChange)
	if err != nil {
		return s.fail(fmt.Errorf("remove entries from the log: %w", err))
	}
	return nil
}

// SetUint64 is Set for a number.
func (s *Log) SetUint64(key []byte, value uint64) error {
	return s.Set(key, binary.LittleEndian.AppendUint64(nil, value))
}

// Set stores a setting, durably. It does not wait for queued entries, because raft's votes and
// terms do not depend on them: see Log. It also works after the log has failed, because raft
// panics if it cannot store a vote or term.
func (s *Log) Set(key, value []byte) error { return s.SetAll(Setting{key, value}) }

// settingSyncs is how many syncs it takes to store settings: one for the new file, and one for its directory.
const settingSyncs = 2

// Setting is one value of the stable store.
type Setting struct{ Key, Value []byte }

// SetAll is Set for several settings. There must be at least one, and they are stored atomically.
func (s *Log) SetAll(settings ...Setting) error {
	s.stableMu.Lock()
	defer s.stableMu.Unlock()

	s.mu.RLock()
	closed := s.closed
	s.mu.RUnlock()
	if closed {
		return errClosed
	}

	s.watch.begin(watchStable)
	for range settingSyncs {
		override.BeforeLogSync(s.dir)
	}
	err := s.disk.SetAll(settings)
	took := s.watch.end(watchStable)
	s.recordSync(took / settingSyncs)
	if err != nil {
		return s.fail(fmt.Errorf("write raft's settings: %w", err))
	}
	return nil
}
