package fsm

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"math"
	"os"
	"path/filepath"
	"sync/atomic"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/kv"
)

// A saved index of the keys is stored next to a large state file, so that a start need not read all
// records. If it is missing, old or damaged, the start only takes longer. But it must never be used with
// another file, or with one that another program has written to since. The sequence numbers of three buckets
// detect both cases. Nothing else uses them, no hash covers them, and they change in the same transaction as
// the data:
//   - conclave: identifies the last transaction, see writeStamp. Programs that do not know the index do not
//     update it.
//   - cluster: the random name of the index.
//   - meta: the length of the index. It grows when a compaction removes keys, see kv.Changes.AppendRemoved.
//
// An index only grows. If it is longer than its state file says, the rest belongs to a commit that a crash
// has prevented, or to a newer state that this file has replaced. Then it serves one start, and is saved again.

const (
	indexSuffix = ".index"
	partSuffix  = ".part" // while it is being written

	// indexMagic begins the file. The eight bytes of its name follow.
	indexMagic     = "conclave index\r\n"
	indexHeaderLen = len(indexMagic) + 8

	// An index is saved again when a start would read this many records or bytes from the state
	// file. Reading fewer takes a fraction of a second.
	minUnsavedRecords = 200_000
	minUnsavedBytes   = 256 << 20
	// The records must also reach this share of the keys, or the bytes this many times the length of
	// the last index. So the cost of saving follows the writes, and a start reads little in
	// proportion to the index.
	unsavedDivisor = 2
	unsavedFactor  = 2
	// indexSyncBytes is how many bytes are written between two syncs.
	indexSyncBytes = 4 << 20
	// maxPendingRemovals bounds the blocks that wait for an index that is being saved, in bytes.
	maxPendingRemovals = 64 << 20
)

// savedIndex is the index beside a stateFile. stateFile.commitMu guards the fields that are not atomic.
type savedIndex struct {
	unsaved     atomic.Int64 // records that a start would read from the file
	bytes       atomic.Int64 // of them, since this start
	savedLength atomic.Int64 // length of the index when it was saved

	file             *os.File // nil: there is none, or it cannot be used any more
	length           int64
	hasTrailingBytes bool   // the file is longer than length
	saving           bool   // a new one is being written
	pendingRemovals  []byte // blocks of keys that were removed during the save, to append to the new index
	limit            int64  // of meanwhile, in bytes

	unread atomic.Pointer[unreadLeaves] // of the state file; nil: all leaves have been checked
	damage atomic.Pointer[error]        // damage that a read has found
}

// count counts the records of committed sets.
func (x *savedIndex) count(sets []*changeSet) {
	for _, set := range sets {
		if set.keys != nil {
			x.unsaved.Add(int64(set.keys.Len() - set.keys.Pruned() + set.keys.Removed()))
			x.bytes.Add(int64(set.keys.Bytes()))
		}
	}
}

// appendRemovals appends the keys that sets remove to the index, before they are committed. If that fails, the
// index is discarded.
func (x *savedIndex) appendRemovals(sets []*changeSet) {
	if x.file == nil && !x.saving {
		return
	}

	var blocks []byte
	for _, set := range sets {
		if set.following.Copying() { // the copy of another cluster has older revisions than the index
			x.invalidate()
			x.saving = false
			x.pendingRemovals = nil
			return
		}
		if set.keys != nil {
			blocks = set.keys.AppendRemoved(blocks)
		}
	}
	if len(blocks) == 0 {
		return
	}

	if x.saving && int64(len(x.pendingRemovals)) <= x.limit {
		x.pendingRemovals = append(x.pendingRemovals, blocks...)
	}
	if x.file != nil {
		if err := durable.WriteAt(x.file, blocks, x.length); err != nil {
			x.invalidate()
			return
		}
		x.length += int64(len(blocks))
	}
}

// checkAll checks all leaves that were not read yet. It calls throttle periodically, and stops if that returns an
// error. Errors: ErrCorrupt, kv.ErrClosed, that of throttle.
func (x *savedIndex) checkAll(throttle func() error) error {
	if damage := x.damage.Load(); damage != nil {
		return *damage
	}
	u := x.unread.Load()
	if u == nil {
		return nil
	}
	if err := u.CheckAll(throttle); boltfile.IsDamage(err) {
		return corrupt(u.path, err)
	} else if err != nil {
		return err
	}
	if x.unread.CompareAndSwap(u, nil) {
		return u.Close(nil)
	}
	return nil
}

// drop ends the use of the index and of the state file.
func (x *savedIndex) drop() {
	x.invalidate()
	if u := x.unread.Swap(nil); u != nil {
		_ = u.Close(kv.ErrClosed) // it was only read
	}
}

// invalidate ends the use of the index. The next commit says so in the state file.
func (x *savedIndex) invalidate() {
	if x.file != nil {
		_ = x.file.Close() // it is not used any more
	}
	x.file = nil
	x.length = 0
}

// mark notes in the state file that this program writes the transaction, and how long the index is.
func (x *savedIndex) mark(tx *bbolt.Tx) error {
	if u := x.unread.Load(); u != nil && tx.DB() != u.db {
		// A defragmentation has copied the file. There a damaged leaf looks right, and lacks records.
		if err := x.checkAll(func() error { return nil }); err != nil {
			return err
		}
	}
	meta := tx.Bucket(bucketMeta)
	if err := tx.Bucket(bucketConclave).SetSequence(writeStamp(tx, uint64(tx.ID()))); err != nil || meta.Sequence() == uint64(x.length) {
		return err
	}
	return meta.SetSequence(uint64(x.length))
}

// writeStamp returns a number that stands for a transaction and the position in the log that it left. The
// number of the transaction alone could repeat, because it restarts in a defragmented file.
func writeStamp(tx *bbolt.Tx, id uint64) uint64 {
	meta := tx.Bucket(bucketMeta)
	h := fnv.New64a()
	h.Write(binary.BigEndian.AppendUint64(nil, id))
	h.Write(meta.Get(keyConsistentIndex))
	h.Write(meta.Get(keyTerm))
	return h.Sum64()
}

// indexOf returns name and length of a file's index. The length is 0 if there is none, or if another
// program has written to the file. If the file is listed, boltfile.Check has raised the number of the
// transaction.
func indexOf(tx *bbolt.Tx, listed bool) (name uint64, length int64) {
	last := uint64(tx.ID())
	if listed {
		last -= boltfile.FreelistTxStep
	}
	if tx.Bucket(bucketConclave).Sequence() != writeStamp(tx, last) {
		return 0, 0
	}
	return tx.Bucket(bucketCluster).Sequence(), int64(tx.Bucket(bucketMeta).Sequence())
}

func encodeIndexHead(name uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte(indexMagic), name)
}

// openIndex opens the saved index of a file. If none matches the file, f.index.file stays nil.
func (f *stateFile) openIndex(tx *bbolt.Tx) {
	name, length := indexOf(tx, f.hadFreelist)
	if length <= int64(indexHeaderLen) {
		return
	}

	file, err := os.OpenFile(f.path+indexSuffix, os.O_RDWR, 0)
	if err != nil {
		return
	}

	head := make([]byte, indexHeaderLen)
	info, err := file.Stat()
	if err == nil {
		_, err = io.ReadFull(file, head)
	}
	if err != nil || info.Size() < length || string(head) != string(encodeIndexHead(name)) {
		_ = file.Close() // it was only read
		return
	}

	f.index.file = file
	f.index.length = length
	f.index.hasTrailingBytes = info.Size() > length
	f.index.savedLength.Store(length)
}

// loadKeys opens the store of keys, with the saved index if that can be used.
func (f *stateFile) loadKeys(tx *bbolt.Tx, o kv.Options) error {
	if f.leavesUnchecked {
		path := f.path // an install changes f.path
		u, err := boltfile.NewLazyChecker(path, string(kv.BucketKey), func() { removeIndex(path) })
		if err != nil {
			return err
		}
		f.index.unread.Store(&unreadLeaves{LazyChecker: u, db: tx.DB(), path: path})
	}

	f.openIndex(tx)
	err := f.openKeys(tx, o)
	if errors.Is(err, kv.ErrIndex) {
		f.index.invalidate()
		err = f.openKeys(tx, o)
	}
	if err != nil {
		return err
	}

	f.index.unsaved.Store(int64(f.keys.Loaded))
	if f.index.file != nil && f.index.hasTrailingBytes {
		f.index.invalidate()
		f.index.unsaved.Store(math.MaxInt32) // so that IndexDue reports true
	}
	return nil
}

// openKeys opens the store of keys with the saved index, if there is one. First it checks the leaves that
// the store will read.
func (f *stateFile) openKeys(tx *bbolt.Tx, o kv.Options) (err error) {
	from := int64(0)
	if x := &f.index; x.file != nil {
		content := io.NewSectionReader(x.file, int64(indexHeaderLen), x.length-int64(indexHeaderLen))
		if from, err = kv.IndexRevision(content); err != nil {
			return err
		}
		_, _ = content.Seek(0, io.SeekStart) // it cannot fail
		o.Index = bufio.NewReaderSize(content, 1<<20)
	}
	if u := f.index.unread.Load(); u != nil {
		if err := u.Check(from, math.MaxInt64); err != nil {
			return err
		}
	}
	o.Pages = (*pages)(f)
	f.keys, err = kv.Open(tx.DB(), tx, o)
	return err
}

// IndexDue reports whether so much was written that SaveIndex is worth its cost. Safe for concurrent
// use.
func (m *Machine) IndexDue() bool {
	v := m.View()
	if v.Following.Copying() {
		return false
	}

	x := &m.file.Load().index
	enoughRecords := x.unsaved.Load() >= max(minUnsavedRecords, int64(v.KV.Len()/unsavedDivisor))
	enoughBytes := x.bytes.Load() >= max(minUnsavedBytes, unsavedFactor*x.savedLength.Load())
	return enoughRecords || enoughBytes
}

// SaveIndex saves the index of the keys beside the state file, for the next start. name is a random
// number. SaveIndex calls throttle periodically, and stops if that returns an error. Only one goroutine at a
// time may call it. Errors: errReplaced, that of throttle.
func (m *Machine) SaveIndex(name uint64, throttle func() error) error {
	f := m.file.Load()
	err := f.saveIndex(m, name, throttle)
	if err != nil {
		_ = os.Remove(f.path + indexSuffix + partSuffix) // the next one would replace it
		return fmt.Errorf("save the index of %s: %w", f.path, err)
	}
	return nil
}

func (f *stateFile) saveIndex(m *Machine, name uint64, throttle func() error) error {
	f.setIndexSaving(true, m.maxPendingRemovals)
	defer f.setIndexSaving(false, 0)

	m.applying.Lock() // so that all changes up to this view are in the queue
	view := m.View()
	m.applying.Unlock()
	if view.Following.Copying() {
		return ErrCopying
	}

	unsaved := f.index.unsaved.Load()
	bytes := f.index.bytes.Load()
	if err := f.commit(m.maxTxBytes); err != nil {
		return err
	}

	file, length, err := writeIndex(f.path+indexSuffix+partSuffix, encodeIndexHead(name), view.KV, throttle)
	if err != nil {
		return err
	}
	m.reportStep("index written")
	if err := f.putIndex(m, name, file, length); err != nil {
		return errors.Join(err, file.Close())
	}

	f.index.unsaved.Add(-unsaved)
	f.index.bytes.Add(-bytes)
	f.index.savedLength.Store(length)
	return nil
}

// setIndexSaving starts or stops collecting the blocks for an index that is being saved.
func (f *stateFile) setIndexSaving(saving bool, limit int64) {
	f.commitMu.Lock()
	defer f.commitMu.Unlock()
	f.index.saving = saving
	f.index.pendingRemovals = nil
	f.index.limit = limit
}

// putIndex completes an index and renames it. The state file uses it from the commit on.
func (f *stateFile) putIndex(m *Machine, name uint64, file *os.File, length int64) error {
	f.commitMu.Lock()
	defer f.commitMu.Unlock()

	x := &f.index
	switch {
	case f.commitErr != nil || f.closed || m.file.Load() != f:
		return errors.Join(errReplaced, f.commitErr)
	case !x.saving:
		return ErrCopying
	case int64(len(x.pendingRemovals)) > x.limit:
		return fmt.Errorf("%d MiB of keys were removed while the index was being saved", len(x.pendingRemovals)>>20)
	}

	if err := durable.WriteAt(file, x.pendingRemovals, length); err != nil {
		return err
	}
	path := f.path + indexSuffix
	if err := errors.Join(os.Rename(path+partSuffix, path), durable.SyncDir(filepath.Dir(path))); err != nil {
		return err
	}
	m.reportStep("index renamed")

	x.invalidate()
	x.length = length + int64(len(x.pendingRemovals))
	err := f.update(func(tx *bbolt.Tx, _ spanCheck) error {
		return errors.Join(tx.Bucket(bucketCluster).SetSequence(name), x.mark(tx))
	})
	if err != nil {
		x.invalidate()
		return err
	}
	x.file = file
	return nil
}

// writeIndex writes an index to a new file, and syncs it periodically.
func writeIndex(path string, head []byte, v *kv.View, throttle func() error) (file *os.File, length int64, err error) {
	file, err = os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_RDWR, 0o600)
	if err != nil {
		return nil, 0, err
	}

	var synced int64
	if _, err = file.Write(head); err == nil {
		err = v.SaveIndex(file, func() (err error) { // it is called after each write
			if length, err = file.Seek(0, io.SeekCurrent); err != nil || length < synced+indexSyncBytes {
				return err
			}
			synced = length
			if err := file.Sync(); err != nil {
				return err
			}
			return throttle()
		})
	}
	if err != nil {
		return nil, 0, errors.Join(err, file.Close())
	}
	return file, length, nil
}
