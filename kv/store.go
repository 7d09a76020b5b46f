package kv

import (
	"cmp"
	"errors"
	"io"
	"sync"
	"sync/atomic"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/storage/bolttx"
	"github.com/conclave-kv/conclave/internal/storage/digest"
)

// Options configure a Store. The zero value means the defaults.
type Options struct {
	// MaxInline is the greatest size, in bytes, of a value that is kept in memory. 0 means
	// 4 KiB; a negative number keeps none.
	MaxInline int
	// InlineBudget bounds the memory for records that are kept whole, in bytes. Beyond it,
	// new values are read from disk, mostly from the kernel's page cache. 0 means 64 MiB:
	// with a million keys of 256 bytes a member then takes less memory than one of etcd.
	// A smaller budget also makes Open sort fewer records at a time.
	InlineBudget int64
	// PruneStep bounds how many keys a batch examines for unreachable records after a
	// compaction, and how many records it deletes. 0 means DefaultPruneStep.
	PruneStep int
	// PruneApart makes only Prune do this work, and not every batch.
	PruneApart bool
	// HashCompactions delays the removal of compacted records until HashCompaction has run.
	// The caller must call that after each compaction. Only a Small state is delayed.
	HashCompactions bool
	// Within makes Open load only the keys of this request's range. It is for callers that
	// only read. nil means all keys.
	Within *pb.RangeRequest
	// Index is a saved index of this file, from View.SaveIndex and Changes.AppendRemoved. Open then
	// reads only the newer records. nil means none.
	Index io.Reader
	// Share, if set, is a view of another store. Open reuses its memory for the keys whose newest record is
	// the same in the file. It never affects what is loaded.
	Share *View
	// Pages, if set, guards all reads of the file.
	Pages Pages
	// Counts, if set, receives the store's operation counts. Nobody else may add to it.
	Counts *Counts
	// OnDamage, if set, learns of all damage that a read of a checksummed file meets, including
	// placeholders, each time. It is called by the reader, which may be Open or the writer, and
	// perhaps within a read transaction. So it must not block, use the store or modify the Damage.
	// It is a pointer so that Options stays comparable.
	OnDamage *func(*Damage)

	loadChunk    int // sortChunk; smaller in tests
	maxListed    int // maxListedFor; fewer in tests
	maxSmallKeys int // the constant; fewer in tests
}

const (
	defaultMaxInline    = 4 << 10
	defaultInlineBudget = 64 << 20
)

// Pages protects reads of a file that may be damaged. Otherwise bbolt could crash the process, or skip records.
type Pages interface {
	// Check returns an error if records of the revisions from first to last, or those next to them, are on a
	// damaged page.
	Check(first, last int64) error
	// Guard calls read, and returns an error instead of crashing.
	Guard(read func() error) error
	// ReadAhead announces reads of n records in tx, so that the disk can read them at once. id returns the key
	// of each in the key bucket, which is valid until the next call.
	ReadAhead(tx *bbolt.Tx, n int, id func(i int) []byte)
}

// DefaultPruneStep is small enough that requests in the same batch do not notice it.
const DefaultPruneStep = 512

func (o Options) withDefaults() Options {
	o.MaxInline = cmp.Or(o.MaxInline, defaultMaxInline)
	o.InlineBudget = cmp.Or(o.InlineBudget, defaultInlineBudget)
	o.loadChunk = cmp.Or(o.loadChunk, sortChunkFor(o.InlineBudget))
	o.maxListed = cmp.Or(o.maxListed, maxListedFor(o.InlineBudget))
	o.maxSmallKeys = cmp.Or(o.maxSmallKeys, maxSmallKeys)
	if o.Counts == nil {
		o.Counts = &Counts{}
	}
	if o.PruneStep <= 0 {
		o.PruneStep = DefaultPruneStep
	}
	return o
}

// A Store is the key-value state of one member. Any goroutine may call View and the methods of
// views. One writer at a time makes batches, and one committer at a time reports changes Done.
type Store struct {
	// Loaded is how many records Open has read from the file.
	Loaded int

	opts    Options
	db      atomic.Pointer[bbolt.DB]
	view    atomic.Pointer[View]
	overlay atomic.Pointer[[]*Changes]
	mu      sync.Mutex // held to replace overlay
	// compacted is the newest compaction whose deletions are all on disk.
	compacted atomic.Int64
	size      atomic.Int64 // see SetSize
	writing   atomic.Bool  // a batch is open
	pinned    pinnedRevisions
	hashes    compactionHashes
	scrubbing atomic.Pointer[walker] // where the last step of Scrub has paused
	records   Decompressor           // for what is read from the file
	// checksummed only decides how errors are reported. What is verified depends on the file alone.
	checksummed atomic.Bool

	// Owned by the writer, between batches.
	edit   uint64 // last edit number in use
	inline int64  // size of the records kept whole
	prune  pruning
	recs   int // number of records in the last batch, to size the next one
}

// View returns the newest view.
func (s *Store) View() *View { return s.view.Load() }

// UseDB makes the store read from another file with the same content, which may have gained checksums.
// Running reads finish on the old file; closing that waits for them.
func (s *Store) UseDB(db *bbolt.DB) {
	s.db.Store(db)
	_ = s.read(func(tx *bbolt.Tx) error { // the next reader meets the same error
		s.checksummed.Store(digest.Enabled(tx))
		return nil
	})
}

// Close stops reading from the file, so that its owner can close it. Views then return ErrClosed if
// they need the file.
func (s *Store) Close() { s.db.Store(nil) }

// read runs fn in a read transaction of the file. If another file replaced it meanwhile, read uses
// the newest one. It reports damage. Errors: ErrClosed, ErrCorrupt, fn's.
func (s *Store) read(fn func(*bbolt.Tx) error) error {
	for {
		db := s.db.Load()
		if db == nil {
			return ErrClosed
		}
		err := s.guard(func() error { return bolttx.View(db, fn) })
		if !errors.Is(err, bolterrors.ErrDatabaseNotOpen) {
			return s.report(err)
		}
		if s.db.Load() == db {
			return ErrClosed
		}
	}
}

func (s *Store) guard(read func() error) error {
	if s.opts.Pages == nil {
		return read()
	}
	return s.opts.Pages.Guard(read)
}

// check must be called before the records of a revision, or their neighbors, are read from the file. Error:
// ErrCorrupt.
func (s *Store) check(revision int64) error {
	if s.opts.Pages == nil {
		return nil
	}
	return s.opts.Pages.Check(revision, revision)
}

// Pruning reports whether compacted records can be removed from index and file. Each batch removes
// some of them, and so does each Prune. So without writes, or with PruneApart, the caller must call
// Prune. Nothing is removed while a deferred response still reads from before the compaction, or while
// the compaction's hash is due. Only the writer may call Pruning.
func (s *Store) Pruning() bool {
	return s.prune.active && !s.hashes.hasPending() && !s.pinned.below(s.prune.target)
}

// Prune removes the next part of the compacted records, in a batch of its own.
func (s *Store) Prune() (*View, *Changes) {
	b := s.NewBatch()
	b.pruneStep()
	return b.freeze()
}

// CompactedOnDisk returns the newest compaction whose deletions are all in the state file; -1 if
// none. A physical compaction waits for it.
func (s *Store) CompactedOnDisk() int64 { return s.compacted.Load() }

func (s *Store) nextEdit() uint64 {
	s.edit++
	return s.edit
}
