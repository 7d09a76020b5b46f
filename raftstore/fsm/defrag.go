package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/kv"
)

var (
	// errDefragmenting: the state file is being defragmented already.
	errDefragmenting = errors.New("the state file is being defragmented already")
	// errReplaced: an install has replaced the state that was being defragmented, or is
	// about to.
	errReplaced = errors.New("another state takes the place of the one that was being defragmented")
	// ErrOutrun: more was committed between two steps than may be kept for the new file.
	ErrOutrun = problem.DefragOutrun.Mark(errors.New("more is being written than defragmenting can follow"))
)

// defragSuffix ends the name of the new file while a defragmentation writes it.
const defragSuffix = ".defrag"

// defragLimits bound one step of a defragmentation. Tests set lower ones.
type defragLimits struct {
	// bytes and records bound what a step copies. Each step syncs its writes. On some file
	// systems a sync of the log also waits for unsynced data of other files, so this bounds
	// that wait.
	bytes, records int
	// pendingBytes bounds what may be committed between two steps, in bytes.
	pendingBytes int64
}

var defaultDefrag = defragLimits{bytes: 1 << 20, records: 5000, pendingBytes: 64 << 20}

// Defrag copies the state file into a new one without free pages, and replaces the old file by
// it. The Machine keeps working meanwhile. One goroutine calls Step until there is no more to
// copy, then Finish. Abort ends a defragmentation early.
//
// The steps do not copy the state of one moment. Each reads its piece in its own transaction, so
// that none keeps pages of the old file for long. Changes that are committed during a step are
// written to the new file after it, in order. A change holds the new value of a record and not a
// difference. So it does no harm to write a change that the copy contained already, and in the end
// both files hold the same.
//
// An install has priority: while a received state is being prepared or installed, Finish replaces
// nothing and returns errReplaced.
type Defrag struct {
	m       *Machine
	f       *stateFile
	dst     *bbolt.DB
	info    os.FileInfo   // of the new file
	buckets [][]byte      // of the buckets that are left to copy
	lastKey []byte        // last key copied from the first of them; nil: none
	keys    kv.RecordWalk // takes the place of lastKey in the key bucket
	done    bool          // the new file was put in place, or Abort was called
	size    int64         // bytes in use when it began
	txn     uint64        // ID of the new file's last transaction, once it is complete

	checksummed bool         // the new file has checksums
	pendingSets []*changeSet // taken from the old file, and not written yet

	compressor   *kv.Compressor // for the new file; nil: it gets plain values
	decompressor kv.Decompressor
}

// defragChanges are the change sets that were committed since the last step of a defragmentation.
// The new file does not have them yet.
type defragChanges struct {
	sets       []*changeSet
	bytes      int64
	limit      int64
	overflowed bool // the limit was exceeded, and the sets were dropped
}

// add keeps committed change sets for the next step. The caller holds commitMu of the file.
func (k *defragChanges) add(sets []*changeSet, bytes int64) {
	if k == nil || k.overflowed {
		return
	}
	if k.bytes+bytes > k.limit {
		*k = defragChanges{overflowed: true}
		return
	}
	k.sets = append(k.sets, sets...)
	k.bytes += bytes
}

// drain returns the kept change sets and removes them. The caller holds commitMu of the file.
func (k *defragChanges) drain() ([]*changeSet, error) {
	if k.overflowed {
		return nil, ErrOutrun
	}
	sets := k.sets
	k.sets = nil
	k.bytes = 0
	return sets, nil
}

// Defragment begins to defragment the state file. The caller makes sure that the disk has room
// for a second copy of the bytes in use. Errors: errDefragmenting, errReplaced.
func (m *Machine) Defragment() (*Defrag, error) { return m.beginDefrag(false) }

func (m *Machine) beginDefrag(convert bool) (*Defrag, error) {
	f := m.file.Load()
	d := &Defrag{m: m, f: f, checksummed: convert}
	if err := d.prepare(); err != nil {
		return nil, fmt.Errorf("defragment %s: %w", f.path, m.noteDamage(f, err))
	}
	return d, nil
}

// prepare creates the new file. From then on the state file keeps its commits for the next step.
func (d *Defrag) prepare() (err error) {
	f := d.f
	if _, d.size, err = f.size(); err != nil {
		return err
	}

	f.commitMu.Lock()
	defer f.commitMu.Unlock()
	switch {
	case f.commitErr != nil:
		return f.commitErr
	case f.closed:
		return errReplaced
	case f.defragging != nil:
		return errDefragmenting
	}

	d.checksummed = d.checksummed || f.checksummed.Load()
	if err := d.create(); err != nil {
		return err
	}
	f.defragging = &defragChanges{limit: d.m.defrag.pendingBytes}
	return nil
}

func (d *Defrag) create() (err error) {
	if err := durable.Remove(d.path()); err != nil {
		return err
	}
	d.dst, d.info, err = openBolt(d.path(), os.O_CREATE|os.O_EXCL, d.m.quota)
	if err != nil {
		return err
	}

	d.dst.NoSync, d.dst.NoGrowSync = true, true // until Finish; steps are synced as a whole
	err = d.f.view(func(from *bbolt.Tx) error {
		return boltfile.Update(d.dst, func(tx *bbolt.Tx) error { return d.createBuckets(from, tx) })
	})
	if err != nil {
		return errors.Join(err, d.dst.Close(), os.Remove(d.path()))
	}
	d.m.reportStep("new file made")
	return nil
}

func (d *Defrag) createBuckets(from, to *bbolt.Tx) error {
	if d.f.compress {
		d.compressor = kv.NewCompressor()
	}
	if d.checksummed {
		if err := digest.Enable(to); err != nil {
			return err
		}
	}

	return from.ForEach(func(name []byte, b *bbolt.Bucket) error {
		switch {
		case digest.Owns(name):
			return nil
		case bytes.Equal(name, kv.BucketDictionaries):
			return d.copyDictionaries(to, b)
		}

		bucket, err := digest.Create(to, name)
		if err != nil {
			return err
		}
		d.buckets = append(d.buckets, bytes.Clone(name))
		return bucket.SetSequence(b.Sequence())
	})
}

func (d *Defrag) path() string { return d.f.path + defragSuffix }

// Size returns about how many bytes there are to copy.
func (d *Defrag) Size() int64 { return d.size }

// Step writes the changes committed since the last step to the new file, copies the next piece,
// and syncs both. It returns how many bytes it copied, and whether there is more to copy. At most
// 64 MiB, or less with Options.Scale, may be committed between two steps.
// Errors: errReplaced, ErrOutrun, kv.ErrCorrupt. After
// an error only Abort may follow.
func (d *Defrag) Step() (copied int, more bool, err error) {
	err = boltfile.Guard(func() error {
		copied, err = d.copyNext()
		return err
	})
	if errors.Is(err, kv.ErrClosed) {
		err = fmt.Errorf("%w: %w", errReplaced, err)
	}
	if err != nil {
		return 0, false, fmt.Errorf("defragment %s: %w", d.f.path, d.m.noteDamage(d.f, err))
	}
	d.m.reportStep("step synced")
	return copied, len(d.buckets) > 0, nil
}

// copyNext writes the changes committed since the last step, and copies the next records.
func (d *Defrag) copyNext() (copied int, err error) {
	sets, err := d.takeChanges()
	if err != nil {
		return 0, err
	}
	// The sets are committed, so the records read here are at least as new.
	err = d.f.view(func(from *bbolt.Tx) error {
		return d.write(sets, true, func(to *bbolt.Tx) (err error) {
			copied, err = d.copy(from, to)
			return err
		})
	})
	if err != nil {
		return 0, err
	}
	return copied, d.dst.Sync()
}

// write writes change sets to the new file, and calls extra, which may be nil, in the same transaction. With
// learn, the file may get a new dictionary. write does not sync the file.
func (d *Defrag) write(sets []*changeSet, learn bool, extra func(*bbolt.Tx) error) error {
	return boltfile.Update(d.dst, func(tx *bbolt.Tx) error {
		if err := d.compressor.Begin(tx, learn); err != nil {
			return err
		}
		if err := writeSets(tx, sets, d.compressor); err != nil || extra == nil {
			return err
		}
		return extra(tx)
	})
}

func (d *Defrag) takeChanges() ([]*changeSet, error) {
	d.f.commitMu.Lock()
	defer d.f.commitMu.Unlock()
	if d.done || d.f.closed || d.m.file.Load() != d.f {
		return nil, errReplaced
	}
	return d.drain()
}

// drain returns the committed changes that the new file lacks. The caller holds commitMu.
func (d *Defrag) drain() ([]*changeSet, error) {
	sets, err := d.f.defragging.drain()
	sets, d.pendingSets = append(d.pendingSets, sets...), nil
	return sets, err
}

// seekAfter moves to the first key after a given one, or to the first of all if that is nil.
func seekAfter(c *bbolt.Cursor, after []byte) (k, v []byte) {
	if after == nil {
		return c.First()
	}
	k, v = c.Seek(after)
	if bytes.Equal(k, after) {
		return c.Next()
	}
	return k, v
}

// writeSets writes change sets, and the position in the log after the last.
func writeSets(tx *bbolt.Tx, sets []*changeSet, values *kv.Compressor) error {
	lastAuth := lastAuthOf(sets)
	for _, set := range sets {
		if err := set.write(tx, values, lastAuth); err != nil {
			return err
		}
	}
	if len(sets) == 0 {
		return nil
	}
	return sets[len(sets)-1].at.write(tx)
}

// Finish replaces the old file by the new one. Call it when Step has nothing more to copy. Only
// commits wait for it, about as long as one step takes. The caller closes the old file.
//
// After an error nothing was replaced, and only Abort may follow. The exception is a disk that
// fails right after the new file got its name: then no later Commit succeeds.
func (d *Defrag) Finish() (old *Replaced, err error) {
	d.m.installMu.Lock() // so that no received file gets the name meanwhile
	defer d.m.installMu.Unlock()
	d.f.commitMu.Lock()
	defer d.f.commitMu.Unlock()

	err = boltfile.Guard(d.complete)
	if err == nil {
		old, err = d.replace()
	}
	if err != nil {
		return nil, fmt.Errorf("defragment %s: %w", d.f.path, d.m.noteDamage(d.f, err))
	}
	return old, nil
}

// complete writes the last changes to the new file, and checks that it is at the same position in
// the log as the old one, and has the same digests.
func (d *Defrag) complete() error {
	f := d.f
	switch {
	case f.commitErr != nil:
		return f.commitErr
	case d.done, f.closed, d.m.file.Load() != f, d.m.preparing > 0, d.m.Halted() != nil:
		return errReplaced
	case len(d.buckets) > 0:
		return errors.New("it is not copied yet")
	}

	sets, err := d.drain()
	if err != nil {
		return err
	}

	var at position
	err = d.write(sets, false, func(tx *bbolt.Tx) error {
		var indexName uint64 // the name of the saved index, which stays valid
		err := f.view(func(from *bbolt.Tx) error {
			indexName = from.Bucket(bucketCluster).Sequence()
			return compareDigests(from, tx)
		})
		if err != nil {
			return err
		}
		d.txn = uint64(tx.ID())
		if at, err = loadPosition(tx); err != nil {
			return err
		}
		return errors.Join(tx.Bucket(bucketCluster).SetSequence(indexName), f.index.mark(tx))
	})
	if err != nil {
		return err
	}

	if synced := *f.synced.Load(); at.index != synced.index || at.term != synced.term || at.confIndex != synced.confIndex {
		return fmt.Errorf("the new file is at index %d of term %d, the old one at %d of %d", at.index, at.term, synced.index, synced.term)
	}

	if err := d.dst.Sync(); err != nil {
		return err
	}
	d.m.reportStep("new file complete")
	return f.checkPath()
}

// checkPath returns an error unless the file's path still leads to the file that is open.
func (f *stateFile) checkPath() error {
	info, err := os.Stat(f.path)
	if err != nil {
		return err
	}
	if !os.SameFile(info, f.fileInfo) {
		return errReplaced
	}
	return nil
}

// replace renames the new file and switches to it.
func (d *Defrag) replace() (old *Replaced, err error) {
	f := d.f
	if err := os.Rename(d.path(), f.path); err != nil {
		return nil, err
	}
	d.done = true
	d.m.reportStep("new file renamed")

	if err := durable.SyncDir(filepath.Dir(f.path)); err != nil {
		// After a crash the old file may have the name again. So nothing may be
		// committed to the new one: the log would be truncated, and the old file would
		// lack the entries.
		f.commitErr = fmt.Errorf("write state file %s: %w", f.path, err)
		f.queue.close()
		return nil, errors.Join(f.commitErr, d.dst.Close())
	}

	d.dst.NoSync = false
	d.dst.NoGrowSync = false
	old = &Replaced{copies: &f.backups, db: f.db.Swap(d.dst)}
	f.keys.UseDB(d.dst)
	f.checksummed.Store(d.checksummed)
	f.fileInfo = d.info
	f.defragging = nil
	f.values = d.compressor
	f.txn = d.txn

	f.updateUsed()
	d.m.reportStep("switched")
	return old, nil
}

// Replaced is the old state file after a defragmentation. It has no name any more, but takes
// space on the disk until it is closed. Safe for concurrent use.
type Replaced struct {
	copies *backups
	db     *bbolt.DB
}

// Close waits until nobody reads the file, and closes it. Call it a while after the
// defragmentation: a reader that still begins on the file while it is being closed has to wait for
// all others.
func (r *Replaced) Close() error {
	// While bbolt's Close waits for readers, it holds a lock that every rollback needs. Ending one
	// copy would then block until all others have ended.
	for b := r.copies.oldest(r.db); b != nil; b = r.copies.oldest(r.db) {
		<-b.released
	}
	return r.db.Close()
}

// EndBackups ends the copies of this file that are being read, as Machine.EndBackups ends all.
func (r *Replaced) EndBackups(reason string) { r.copies.abort(r.db, (*Backup).forClient, reason) }

// Abort removes the new file, unless Finish has put it in place. It may be called again.
func (d *Defrag) Abort() error {
	d.f.commitMu.Lock()
	defer d.f.commitMu.Unlock()
	if d.done {
		return nil
	}
	d.done = true
	d.f.defragging = nil
	return errors.Join(d.dst.Close(), os.Remove(d.path()))
}
