package wal

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/override"
)

const (
	// queueBytes bounds the entries that wait to be written. When the queue is full, StoreLogs
	// waits. The entries of a single call may exceed the bound. It does not shrink with the memory limit: a full
	// queue blocks heartbeats, and the leader's pipelines and batches in flight keep it much shorter.
	queueBytes = 64 << 20
	// groupBytes bounds one group, unless a single entry is larger. Encoding a group copies it in memory, and
	// the bound lets the first entries of a long queue become durable before the rest.
	groupBytes = 8 << 20
	// maxFreeWaits is how many durableWait values are kept for reuse.
	maxFreeWaits = 16
)

// groupLimit is groupBytes for this member's memory.
var groupLimit = int(max(budget.Scaled(groupBytes), groupBytes/2))

// StoreLog stores one entry; see StoreLogs.
func (s *Log) StoreLog(log *raft.Log) error {
	return s.StoreLogs([]*raft.Log{log})
}

// StoreLogs appends entries, which must follow the last one. The caller must not change them
// afterwards. StoreLogs returns when they are on stable storage. After WriteBehind it returns when
// they are in the queue, unless one of them is a configuration. It waits while the queue is full.
//
// After an error, the content of the disk is unknown, even if a later sync succeeds. So every further call
// fails, and the process must exit.
func (s *Log) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	wait, err := s.enqueue(logs)
	if err != nil || !wait {
		return err
	}
	return s.AwaitDurable(logs[len(logs)-1].Index, nil)
}

// enqueue puts entries into the writer's queue, and reports whether the caller must wait until they
// are durable.
func (s *Log) enqueue(logs []*raft.Log) (wait bool, err error) {
	size := 0
	wait = !s.async
	for _, l := range logs {
		size += Size(l)
		wait = wait || l.Type == raft.LogConfiguration
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	// An empty queue accepts a call of any size; an oversized one would otherwise wait forever.
	for s.queued > 0 && s.queued+size > queueBytes && s.checkUsable() == nil {
		s.idle.Wait()
	}
	if err := s.checkUsable(); err != nil {
		return false, err
	}
	if err := s.checkContiguous(logs); err != nil {
		return false, err
	}

	if s.first == 0 {
		s.first = logs[0].Index
		s.durable.Store(s.first - 1)
	}
	for _, l := range logs {
		s.cache.add(l)
		s.spans.add(l.Index, Size(l))
	}
	s.last.Store(logs[len(logs)-1].Index)
	s.queued += size

	s.cache.evict(s.durable.Load())
	s.work.Signal()
	return wait, nil
}

// checkUsable returns nil while the log can be changed. s.mu is held.
func (s *Log) checkUsable() error {
	if s.failed == nil && s.closed {
		return errClosed
	}
	return s.failed
}

// checkContiguous returns an error unless the entries continue the log. The first entry of a new
// log may have any index. s.mu is held.
func (s *Log) checkContiguous(logs []*raft.Log) error {
	next := s.last.Load() + 1
	if next == 1 {
		next = logs[0].Index
	}
	for i, l := range logs {
		if l.Index != next+uint64(i) || l.Index == 0 {
			return fmt.Errorf("%w: got entry %d, expected %d", errGap, l.Index, next+uint64(i))
		}
	}
	return nil
}

// writeLoop is the writer's goroutine. It writes the queued entries in groups until the log is closed and the
// queue is empty, or a write fails.
func (s *Log) writeLoop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		for s.writerMustWait() {
			s.work.Wait()
		}
		if s.failed != nil || s.drained() {
			return
		}
		s.writeGroup(s.cache.from(s.durable.Load()+1, groupLimit))
	}
}

// writerMustWait reports whether the writer can neither write nor exit yet. s.mu is held.
func (s *Log) writerMustWait() bool {
	idle := s.drained() && !s.closed
	return s.failed == nil && (s.paused || idle)
}

// drained reports whether all stored entries are durable.
func (s *Log) drained() bool { return s.durable.Load() == s.last.Load() }

// writeGroup writes a group. s.mu is held, but released during the write.
func (s *Log) writeGroup(group []*raft.Log) {
	s.writing = true
	s.mu.Unlock()

	s.watch.begin(watchGroup)
	override.BeforeLogSync(s.dir)
	err := s.disk.StoreLogs(group)
	took := s.watch.end(watchGroup)
	s.recordSync(took)
	if err != nil {
		err = s.fail(fmt.Errorf("write to the log: %w", err))
	}

	queuedBytes := 0
	dataBytes := 0
	for _, l := range group {
		queuedBytes += Size(l)
		dataBytes += len(l.Data)
	}
	if err == nil {
		s.metrics.observeGroup(len(group), dataBytes, took)
	}

	s.mu.Lock()
	s.writing = false
	if err == nil && s.failed == nil {
		s.queued -= queuedBytes
		s.advance(group[len(group)-1].Index)
	}
	s.idle.Broadcast()
}

// advance sets the newest durable index, and ends the waits for it. s.mu is held.
func (s *Log) advance(index uint64) {
	s.durable.Store(index)
	s.cache.evict(index)
	s.notifyWaiters()
}

// fail records the first failure of the log and returns it. The log cannot be used any more, and
// all waits end with that error.
func (s *Log) fail(err error) error {
	err = durable.Explain(err, s.dir)
	s.mu.Lock()
	if s.failed != nil {
		defer s.mu.Unlock()
		return s.failed
	}

	s.failed = err
	s.notifyWaiters()
	s.work.Broadcast()
	s.idle.Broadcast()
	fatal := s.fatal
	s.mu.Unlock()

	s.log.Error().Err(err).Msg("the raft log failed")
	if fatal != nil {
		fatal(err)
	}
	return err
}

// Close writes the queued entries, ends the writer, and closes the disk.
func (s *Log) Close() error {
	s.mu.Lock()
	s.closed = true
	s.work.Broadcast()
	s.idle.Broadcast()
	s.mu.Unlock()

	s.writerWG.Wait()
	s.mu.Lock()
	s.notifyWaiters()
	failed := s.failed
	s.mu.Unlock()
	return errors.Join(failed, s.disk.Close())
}

// durableWait is a wait until an index is durable. A wait of Flush also ends when the entry is
// removed.
type durableWait struct {
	index  uint64
	flush  bool
	result chan error // with room for the one answer
}

// Durable returns the newest index on stable storage.
func (s *Log) Durable() uint64 { return s.durable.Load() }

// Stuck returns how long the write or sync in progress has taken so far, 0 if there is none.
func (s *Log) Stuck() time.Duration { return s.watch.stuck() }

// AwaitDurable waits until index is on stable storage. It returns an error if the log fails or
// is closed first, or when quit is closed. quit may be nil.
func (s *Log) AwaitDurable(index uint64, quit <-chan struct{}) error {
	select {
	case <-quit: // once a wait has ended with errQuit, a later one must not succeed
		return errQuit
	default:
	}
	if s.durable.Load() >= index {
		return nil
	}
	return s.await(index, false, quit)
}

// Flush waits until the entries up to last are on stable storage or removed. It returns the same errors as
// AwaitDurable.
func (s *Log) Flush(last uint64, quit <-chan struct{}) error {
	if s.durable.Load() >= last {
		return nil
	}
	return s.await(last, true, quit)
}

// await is the slow path of AwaitDurable and Flush.
func (s *Log) await(index uint64, flush bool, quit <-chan struct{}) error {
	w := s.registerWait(index, flush)
	select {
	case err := <-w.result:
		s.mu.Lock()
		defer s.mu.Unlock()
		if len(s.freeWaits) < maxFreeWaits {
			s.freeWaits = append(s.freeWaits, w)
		}
		return err
	case <-quit:
		s.mu.Lock()
		defer s.mu.Unlock()
		s.waits = slices.DeleteFunc(s.waits, func(o *durableWait) bool { return o == w })
		return errQuit // w may hold an answer, and so is not used again
	}
}

// registerWait adds a wait for index. It is answered at once if the index is durable already.
func (s *Log) registerWait(index uint64, flush bool) *durableWait {
	s.mu.Lock()
	defer s.mu.Unlock()
	var w *durableWait
	if n := len(s.freeWaits); n > 0 {
		w, s.freeWaits = s.freeWaits[n-1], s.freeWaits[:n-1]
	} else {
		w = &durableWait{result: make(chan error, 1)}
	}

	w.index = index
	w.flush = flush
	s.waits = append(s.waits, w)
	s.notifyWaiters()
	return w
}

// notifyWaiters answers the waits whose outcome is known. There are few waits: one for each peer,
// and one for the applier. s.mu is held.
func (s *Log) notifyWaiters() {
	kept := s.waits[:0]
	for _, w := range s.waits {
		if w.flush { // removed entries need no wait
			w.index = min(w.index, s.last.Load())
		}
		switch {
		case s.durable.Load() >= w.index:
			w.result <- nil
		case s.failed != nil:
			w.result <- s.failed
		case s.closed && s.drained():
			w.result <- errClosed
		default:
			kept = append(kept, w)
		}
	}

	clear(s.waits[len(kept):])
	s.waits = kept
}
