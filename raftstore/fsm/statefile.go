package fsm

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/bootstrap/discovery/registry"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/internal/storage/timeline"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// stateFile is one open state file, with the keys that are read from it and the changes that
// wait to be written to it. An install replaces all of it at once, so that changes for one file
// never get into another.
type stateFile struct {
	path        string                   // its path, or the one that it gets when it is installed
	db          atomic.Pointer[bbolt.DB] // replaced by a defragmentation, with commitMu held
	keys        *kv.Store
	queue       queue
	synced      atomic.Pointer[position]
	used        atomic.Int64                // bytes in use; see measure
	changed     atomic.Int64                // see Machine.LastChanged
	commitTimes atomic.Pointer[CommitTimes] // see Machine.LastCommit

	checksummed           atomic.Bool // set when the file is loaded or converted
	eagerFingerprintBytes int64       // the constant eagerFingerprintBytes; tests lower it
	markMu                sync.Mutex  // held by commit, so that nothing is written before a mark is kept

	mapped          int64 // address space asked for, in bytes
	minPinned       int64 // the constant minPinned; tests lower it
	backups         backups
	index           savedIndex
	hadFreelist     bool // the file had a list of its free pages when it was opened
	leavesUnchecked bool // the leaves of the key bucket were not checked when it was opened

	commitMu   sync.Mutex // held by commit, close, and the end of a defragmentation
	commitErr  error      // of the first commit that failed
	closed     bool
	txn        uint64         // ID of the last transaction that is known to be committed
	defragging *defragChanges // changes committed during a defragmentation; nil: there is none
	fileInfo   os.FileInfo    // of the file that db has open
	values     *kv.Compressor // nil until it is needed
	compress   bool           // Options.CompressValues
	written    int64          // bytes committed since the pages were last unmapped
}

// loaded is the state in memory, except the keys.
type loaded struct {
	at             position
	auth           *auth.Store
	ledger         *ledger.Ledger
	discovery      *registry.Registry
	members        *Members
	alarms         *Alarms
	downgrade      Downgrade
	anchors        *Anchors
	times          *timeline.Index
	following      *Following // nil: this cluster never followed another one
	clusterVersion string
	level          uint32
	incarnation    string
	branch         Branch
}

// openFile opens and loads a state file. With flag os.O_CREATE it creates a missing file.
// Errors: ErrInUse, ErrCorrupt, ErrNewerFormat.
func openFile(path string, flag int, quota int64, keys kv.Options, maxLevel uint32) (f *stateFile, l loaded, err error) {
	f = &stateFile{path: path, mapped: 2 * quota, minPinned: minPinned, eagerFingerprintBytes: eagerFingerprintBytes}
	check := boltfile.CheckOptions{Write: true}
	if f.leavesUnchecked = f.skipsLeaves(); f.leavesUnchecked {
		check.Skip = string(kv.BucketKey)
	}
	if f.hadFreelist, err = checkFile(path, check); err != nil {
		return nil, l, err
	}

	db, opened, err := openBolt(path, flag, quota)
	switch {
	case errors.Is(err, ErrInUse):
		return nil, l, err
	case boltfile.IsDamage(err):
		return nil, l, corrupt(path, err)
	case err != nil:
		return nil, l, fmt.Errorf("open state file %s: %w", path, err)
	}
	f.db.Store(db)
	f.fileInfo = opened

	err = boltfile.Guard(func() error {
		if l, err = f.load(keys, maxLevel); err == nil {
			f.updateUsed()
		}
		return err
	})
	if err != nil {
		return nil, l, errors.Join(loadError(path, err), db.Close())
	}
	return f, l, nil
}

// Page size of a new state file. Two records share a page only if both fit. So a value of 2 KiB takes a whole
// page of 4 KiB, and a pod of 8 KiB a whole page of 16 KiB. Larger pages waste less, but each commit writes
// whole pages. So only files for large states have them.
const (
	largeQuota = 8 << 30 // a quota above this is for a large state
	largePage  = 32 << 10
)

// pageSize returns the size of the pages in a new file. 0 means the system's.
func pageSize(quota int64) int {
	if quota <= largeQuota {
		return 0
	}
	return max(largePage, os.Getpagesize())
}

// openBolt opens a bbolt file, and returns its os.FileInfo, which identifies the file.
func openBolt(path string, flag int, quota int64) (db *bbolt.DB, opened os.FileInfo, err error) {
	options := bbolt.Options{
		InitialMmapSize: int(2 * quota),
		PageSize:        pageSize(quota), // an existing file keeps its own
		OpenFile: func(path string, flags int, mode os.FileMode) (*os.File, error) {
			// bbolt passes O_CREATE for any writable file. Let the caller's flag decide instead.
			file, err := os.OpenFile(path, flags&^os.O_CREATE|flag, mode)
			if err == nil {
				opened, err = file.Stat()
			}
			return file, err
		},
	}

	err = durable.Initialize(path, func() (err error) {
		db, err = boltfile.Open(path, options)
		return err
	})
	return db, opened, err
}

// checkFile is boltfile.Check, and returns ErrCorrupt for damage.
func checkFile(path string, o boltfile.CheckOptions) (listed bool, err error) {
	if listed, err = boltfile.Check(path, o); boltfile.IsDamage(err) {
		return false, corrupt(path, err)
	}
	return listed, err
}

func (f *stateFile) load(keys kv.Options, maxLevel uint32) (l loaded, err error) {
	db := f.db.Load()
	if err := db.View(f.verify); err != nil {
		return l, err
	}
	if err := f.makeBuckets(); err != nil {
		return l, err
	}

	err = db.View(func(tx *bbolt.Tx) error {
		if err = f.loadKeys(tx, keys); err != nil {
			return err
		}
		if l.at, err = loadPosition(tx); err != nil {
			return err
		}
		if l.level, err = loadLevel(tx, maxLevel); err != nil {
			return err
		}
		if l.members, err = loadMembers(tx, l.at.conf); err != nil {
			return err
		}
		if l.downgrade, err = loadDowngrade(tx); err != nil {
			return err
		}
		if l.anchors, err = loadAnchors(tx); err != nil {
			return err
		}
		if l.times, err = loadTimes(tx); err != nil {
			return err
		}
		if l.following, err = loadFollowing(tx); err != nil {
			return err
		}
		if l.alarms, err = loadAlarms(tx); err != nil {
			return err
		}

		if l.auth, err = auth.Open(tx); err != nil {
			return err
		}
		if l.ledger, err = ledger.Open(tx); err != nil {
			return err
		}
		if l.discovery, err = registry.Open(tx); err != nil {
			return err
		}

		l.clusterVersion = string(tx.Bucket(bucketCluster).Get(keyClusterVersion))
		l.incarnation = loadIncarnation(tx)
		l.branch = loadBranch(tx)
		at := l.at
		f.synced.Store(&at)
		return boltfile.Unmap(tx)
	})
	return l, err
}

// makeBuckets creates the buckets of a new file. If a file with content lacks a bucket, the
// bucket was lost with its data, and the file counts as damaged.
func (f *stateFile) makeBuckets() error {
	complete := false
	initialized := false
	db := f.db.Load()
	err := db.View(func(tx *bbolt.Tx) error {
		initialized = conclaveValue(tx, keyFormat) != nil
		complete = hasBuckets(tx) && ledger.HasBuckets(tx)
		return nil
	})
	switch {
	case err != nil || complete:
		return err
	case initialized:
		return boltfile.Damagef("a bucket is missing")
	}

	return db.Update(func(tx *bbolt.Tx) error {
		return errors.Join(createBuckets(tx), ledger.CreateBuckets(tx))
	})
}

// commit writes the changes that are queued now, in synced transactions of about txBytes; see Machine.Commit. It
// does not change a closed file.
func (f *stateFile) commit(txBytes int64) error {
	f.markMu.Lock()
	defer f.markMu.Unlock()

	// Count the sets once, so that a steady stream of new ones cannot keep this call from returning.
	for remaining := f.queue.len(); ; {
		sets, err := f.commitNext(txBytes)
		if len(sets) == 0 {
			return err
		}
		if mark := sets[len(sets)-1].mark; mark != nil {
			mark.capture(f)
		}
		if remaining -= len(sets); remaining <= 0 {
			return nil
		}
	}
}

// commitNext writes the oldest queued sets in one transaction, and returns them; see queue.drain.
func (f *stateFile) commitNext(txBytes int64) ([]*changeSet, error) {
	f.commitMu.Lock()
	defer f.commitMu.Unlock()
	if f.commitErr != nil || f.closed {
		return nil, f.commitErr
	}

	sets, bytes := f.queue.drain(txBytes)
	if len(sets) == 0 {
		return nil, nil
	}

	f.abortBlockingBackups(bytes)
	at := sets[len(sets)-1].at
	if err := f.write(sets); err != nil {
		f.commitErr = fmt.Errorf("write state file %s: %w", f.path, err)
		f.queue.close()
		return nil, f.commitErr
	}

	f.index.count(sets)
	for i := len(sets) - 1; i >= 0; i-- {
		if keys := sets[i].keys; keys != nil && !keys.Empty() {
			keys.Done() // for all earlier sets too
			break
		}
	}

	f.synced.Store(&at)
	f.queue.done(bytes)
	f.updateUsed()
	f.defragging.add(sets, bytes)
	f.unmapAfter(bytes)
	return sets, nil
}

// write writes sets in one transaction. The caller holds commitMu.
func (f *stateFile) write(sets []*changeSet) error {
	if u := f.index.unread.Load(); u != nil {
		if err := checkSpans(sets, u.Check); err != nil {
			return corrupt(u.path, err)
		}
	}

	f.index.appendRemovals(sets)
	return f.update(func(tx *bbolt.Tx, check spanCheck) error {
		if err := checkSpans(sets, check); err != nil {
			return err
		}

		page := int64(tx.DB().Info().PageSize)
		tx.OnCommit(func() {
			s := tx.Stats()
			f.changed.Store(s.GetNodeCount() * page)
			f.commitTimes.Store(&CommitTimes{Rebalance: s.GetRebalanceTime().Seconds(), Spill: s.GetSpillTime().Seconds(), Write: s.GetWriteTime().Seconds()})
		})

		values, err := f.compressor(tx)
		if err != nil {
			return err
		}
		if err := writeSets(tx, sets, values); err != nil {
			return err
		}
		return f.index.mark(tx)
	})
}

// view runs fn guarded in a read transaction. Errors: kv.ErrClosed, a damage.
func (f *stateFile) view(fn func(*bbolt.Tx) error) (err error) {
	tx, err := f.beginRead()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, tx.Rollback()) }()
	return boltfile.Guard(func() error { return fn(tx) })
}

// beginRead begins a read transaction of the file. The caller rolls it back. Errors: kv.ErrClosed, a damage.
func (f *stateFile) beginRead() (*bbolt.Tx, error) {
	for {
		db := f.db.Load()
		tx, err := boltfile.Begin(db, false)
		// Retry only if a defragmentation has closed and replaced the database since the Load.
		if !errors.Is(err, bolterrors.ErrDatabaseNotOpen) || f.db.Load() == db {
			return tx, closedError(err)
		}
	}
}

func closedError(err error) error {
	if errors.Is(err, bolterrors.ErrDatabaseNotOpen) {
		return fmt.Errorf("%w: %w", kv.ErrClosed, err)
	}
	return err
}

// close closes the file without writing the queued changes. It waits for a commit and for
// transactions in progress. Views that still read from the file get kv.ErrClosed.
func (f *stateFile) close() error {
	f.keys.Close() // first, so that new reads fail instead of waiting
	f.queue.close()
	f.backups.close()

	f.commitMu.Lock()
	defer f.commitMu.Unlock()
	f.closed = true
	f.index.drop()
	return f.db.Load().Close()
}
