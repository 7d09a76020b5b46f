package wal

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/override"
)

// errClosed: the log was closed before an awaited entry was durable, or before a call that
// changes the log.
var errClosed = errors.New("raftstore: the log is closed")

var (
	errQuit   = errors.New("raftstore: raft is being stopped")
	errGap    = errors.New("raftstore: entries are not consecutive")
	errMiddle = errors.New("raftstore: only the head or the tail of the log can be removed")
)

// keyStart is the key in the stable store under which Reset records after which index the log
// continues.
var keyStart = []byte("LogStart")

// Disk keeps a log and raft's few settings on stable storage. It is files, or in tests a disk
// that can lose writes. Each change is durable when its call returns. One goroutine stores
// entries. Others may remove the head or store a setting meanwhile.
type Disk interface {
	// FirstIndex and LastIndex are 0 when there are no entries.
	FirstIndex() (uint64, error)
	LastIndex() (uint64, error)
	// GetLog returns raft.ErrLogNotFound for an entry that does not exist.
	GetLog(index uint64, l *raft.Log) error
	// StoreLogs writes entries. They follow the last one.
	StoreLogs(logs []*raft.Log) error
	// DeleteRange removes entries from either end.
	DeleteRange(lo, hi uint64) error
	// Get returns nothing for a key that was never set.
	Get(key []byte) ([]byte, error)
	// SetAll stores one or more settings atomically.
	SetAll(settings []Setting) error
	Close() error
}

// Log is raft's log and stable store. Stored entries are in memory at once. One goroutine writes
// all waiting entries as one group, with one write and one sync.
//
// After WriteBehind, StoreLogs returns before its entries are on the disk. That is safe as long
// as nothing that leaves this process (commit indexes, answers, applied commands) goes beyond
// Durable:
//
//   - A follower's answer to an append waits for Flush. So the leader counts the follower only
//     when its entries are durable, as usual.
//   - A leader counts its own entry at once. So it may reach a commit index that a majority does
//     not hold durably. But it sends, records and applies that index only when its own disk has
//     the entry, and then a majority has it. If its process ends earlier, the entry was never
//     acknowledged.
//   - As long as the process runs, the entry stays in memory, whether the member leads or not. So
//     the member refuses its vote to a candidate that lacks the entry, as if it were durable.
//     Entries in memory are lost only when the process exits.
//   - The vote and the term are in the stable store, whose writes stay synchronous. So a member
//     that lost entries neither votes twice nor leads again in the term in which it wrote them.
//     Index and term together always identify one entry.
//   - A candidate's entries in memory count only in its election. That does not commit them; they
//     are committed as described above.
//   - Configuration entries take effect when they are stored, and are durable by then.
type Log struct {
	dir     string // "" in some tests
	disk    Disk
	log     zerolog.Logger
	metrics logMetrics
	async   bool // see WriteBehind
	// committed is the highest commit index that the entries recorded when the log was opened.
	committed uint64
	fatal     func(error) // see WriteBehind

	// durable is the newest index on stable storage. last is the newest index, or for an empty
	// log the one after which it continues. The entries between them are queued.
	durable, last atomic.Uint64
	watch         stuckWatch
	syncs         recentSyncs
	space         *Space
	stableMu      slowLock // one change of the stable store at a time
	removeMu      slowLock // one removal at a time

	mu           sync.RWMutex
	first        uint64 // 0: the log is empty
	start        uint64 // the index of the last Reset
	tailRemovals uint64 // how often the tail was removed
	cache        cache
	spans        spans
	queued       int // bytes that are not durable
	failed       error
	closed       bool
	// writing: a group is being written. paused: the writer must not start another one.
	writing, paused  bool
	work             sync.Cond // wakes the writer: there may be entries to write
	idle             sync.Cond // wakes others: a group was written, or the queue has room
	waits, freeWaits []*durableWait
	writerWG         sync.WaitGroup // the writer
}

// Options are the options of Open and New. The zero value is valid.
type Options struct {
	// SegmentBytes is the size of a file of the log. Zero means 64 MiB.
	SegmentBytes int
	// ReadOnly opens an existing log without changing its directory. The log then accepts no
	// entries.
	ReadOnly bool
	// Step is called after each change to the files of the log, for tests of crashes. May be
	// nil.
	Step func(name string)
	// Registry gets the log's metrics. May be nil.
	Registry prometheus.Registerer
	Logger   zerolog.Logger
}

// InitialBytes is the disk space that a new log with the default options reserves.
func InitialBytes() int64 { return int64(Options{}.segmentBytes()) }

func (o Options) segmentBytes() uint32 {
	return uint32(cmp.Or(o.SegmentBytes, override.LogSegmentBytes, defaultSegmentBytes))
}

// Open opens the log in dir and checks all its entries. It creates dir if needed.
func Open(dir string, opts Options) (*Log, error) {
	r, err := openFiles(dir, opts)
	if err != nil {
		return nil, fmt.Errorf("open log: %w", err)
	}
	s, err := newLog(r.files, r.contents, opts)
	if err != nil {
		return nil, err
	}
	r.writes = s.metrics.writes
	s.dir = dir
	s.space = WatchSpace(dir)
	return s, nil
}

// New opens the log on a Disk, and owns the Disk from then on.
func New(disk Disk, opts Options) (*Log, error) {
	contents, err := readContents(disk)
	if err != nil {
		return nil, errors.Join(err, disk.Close())
	}
	return newLog(disk, contents, opts)
}

// newLog is New for a Disk whose contents have been read.
func newLog(disk Disk, contents contents, opts Options) (*Log, error) {
	s := &Log{
		disk:      disk,
		log:       opts.Logger,
		metrics:   newLogMetrics(opts.Registry),
		watch:     stuckWatch{base: time.Now()},
		space:     &Space{base: time.Now()},
		cache:     cache{limit: cacheLimit},
		spans:     contents.spans,
		committed: contents.committed,
	}
	s.work.L = &s.mu
	s.idle.L = &s.mu
	if err := s.load(); err != nil {
		return nil, errors.Join(err, disk.Close())
	}
	s.writerWG.Go(s.writeLoop)
	return s, nil
}

// WriteBehind lets StoreLogs return before its entries are durable. The log calls fatal once,
// with its first failure. fatal must not block, and may be nil. Call WriteBehind before the log
// is used.
func (s *Log) WriteBehind(fatal func(error)) {
	s.async = true
	s.fatal = fatal
}

// load reads the bounds of the log from the disk, and finishes a Reset that a crash interrupted.
func (s *Log) load() error {
	first, last, err := bounds(s.disk)
	if err != nil {
		return fmt.Errorf("read log: %w", err)
	}
	if s.start, err = s.GetUint64(keyStart); err != nil {
		return fmt.Errorf("read start of log: %w", err)
	}

	if first > 0 && first <= s.start {
		if err := s.disk.DeleteRange(first, last); err != nil {
			return fmt.Errorf("empty log: %w", err)
		}
		first, last = 0, 0
		s.spans = spans{}
		s.committed = 0
	}

	s.first = first
	s.last.Store(max(last, s.start))
	s.durable.Store(s.last.Load())
	return nil
}

// bounds returns the first and last index of a log, 0 if it is empty.
func bounds(logs Disk) (first, last uint64, err error) {
	if first, err = logs.FirstIndex(); err != nil {
		return 0, 0, err
	}
	last, err = logs.LastIndex()
	return first, last, err
}

// FirstIndex returns the index of the oldest entry, 0 if there is none.
func (s *Log) FirstIndex() (uint64, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.first, nil
}

// LastIndex returns the index of the newest entry, durable or not, 0 if there is none.
func (s *Log) LastIndex() (uint64, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.first == 0 {
		return 0, nil
	}
	return s.last.Load(), nil
}

// Start returns the index of the last Reset, after which the log continues, 0 if there was none.
// A state file fits this log if its position is not beyond Start, or not beyond the last index.
func (s *Log) Start() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.start
}

// Begin returns the index of the first entry, or of the next one if the log is empty. All
// entries before it are in the state, so they are committed.
func (s *Log) Begin() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.first == 0 {
		return s.start + 1
	}
	return s.first
}

// Committed returns the highest commit index that the entries recorded when the log was opened;
// see RecordCommit.
func (s *Log) Committed() uint64 { return s.committed }

// SyncTimes returns a histogram of how long writes to the log took, in seconds.
func (s *Log) SyncTimes() prometheus.Histogram { return s.metrics.fsync }

// Span returns the first and last index of the log and the size of its entries, exact to 256
// KiB. It returns zeros if the log is empty.
func (s *Log) Span() (first, last uint64, bytes int64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.first == 0 {
		return 0, 0, 0
	}
	return s.first, s.last.Load(), s.spans.total()
}

// FirstWithin returns the lowest index from which the entries up to the end take at most bytes.
// It is exact to 256 KiB: the index may be too high, but not above the last entry. It returns 0
// if the log is empty.
func (s *Log) FirstWithin(bytes int64) uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.first == 0 {
		return 0
	}
	return min(s.spans.within(bytes), s.last.Load())
}

// BytesBetween returns a lower estimate of the size of the entries from first to last.
func (s *Log) BytesBetween(first, last uint64) int64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.spans.between(first, last)
}

// IsMonotonic tells raft that the log accepts only consecutive indexes.
func (s *Log) IsMonotonic() bool { return true }

// GetLog reads one entry, from memory if it is among the newest. If it cannot read an entry that
// the log has, the log fails with ErrCorrupt.
func (s *Log) GetLog(index uint64, log *raft.Log) error {
	for {
		s.mu.RLock()
		cached := s.cache.get(index)
		inLog := s.contains(index)
		removalsBefore := s.tailRemovals
		s.mu.RUnlock()
		if cached != nil {
			*log = *cached
			return nil
		}
		if !inLog {
			return raft.ErrLogNotFound
		}

		err := s.disk.GetLog(index, log)
		if err == nil && log.Index == index {
			return nil
		}

		s.mu.RLock()
		inLog = s.contains(index) && !s.closed
		replaced := s.tailRemovals != removalsBefore
		s.mu.RUnlock()
		if !inLog { // removed meanwhile
			return raft.ErrLogNotFound
		}
		if replaced { // by another entry, which may not be on the disk yet
			continue
		}

		if err == nil {
			err = fmt.Errorf("found entry %d there", log.Index)
		}
		return s.fail(fmt.Errorf("%w: cannot read entry %d: %w", ErrCorrupt, index, err))
	}
}

// contains reports whether the log has an entry at index. s.mu is held.
func (s *Log) contains(index uint64) bool {
	return s.first > 0 && index >= s.first && index <= s.last.Load()
}

// Get reads a setting.
func (s *Log) Get(key []byte) ([]byte, error) { return s.disk.Get(key) }

// GetUint64 reads a number from the settings, 0 if it was never set.
func (s *Log) GetUint64(key []byte) (uint64, error) {
	b, err := s.disk.Get(key)
	if err != nil || len(b) == 0 {
		return 0, err
	}
	if len(b) != 8 {
		return 0, fmt.Errorf("%w: %s is not a valid number", ErrCorrupt, key)
	}
	return binary.LittleEndian.Uint64(b), nil
}

// RecordCommit encodes a commit index for an entry's Extensions. Raft leaves that field to its
// user, and replicates it with the entry.
func RecordCommit(index uint64) []byte {
	return binary.BigEndian.AppendUint64(nil, index)
}

// RecordedCommit returns the commit index that an entry records, 0 if it has none.
func RecordedCommit(l *raft.Log) uint64 {
	if len(l.Extensions) != 8 {
		return 0
	}
	return binary.BigEndian.Uint64(l.Extensions)
}
