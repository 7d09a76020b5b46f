package fsm

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/internal/storage/digest"
)

// ErrBackupEnded: a copy of the state file ended before the client had read all of it, because
// it would have taken too much disk space or delayed writes.
var ErrBackupEnded = errors.New("snapshot ended early")

const (
	// minPinned is how many bytes of replaced pages copies may always keep in the state
	// file. For a large file the limit is half of the oldest copy's size.
	minPinned = 256 << 20
	// commitHeadroom is how many bytes of new pages a commit may need beyond twice its size.
	commitHeadroom = 64 << 20
)

// Backup is a copy of the state file as of one Commit. A client may read it at its own pace,
// within limits: while a copy is open, bbolt cannot reuse the copy's pages, and cannot map the
// file again. So Commit ends copies in two cases:
//   - Copies keep more than 256 MiB of replaced pages, and more than half of the size of the oldest
//     copy's file. Commit ends the oldest copy, unless another member receives it.
//   - The file is about to outgrow its mapping. Commit ends all copies.
//
// Machine.Close and an install end copies too, and package member does when the disk is nearly
// full. A defragmentation does not: the copy continues with the file that was replaced, see
// Replaced. A Backup is safe for concurrent use.
type Backup struct {
	size  int64 // of the state file
	owner *backups
	db    *bbolt.DB // whose pages it keeps

	checksummed bool
	onDamage    func(error) // is called with any damage that a scan finds

	forInstall atomic.Bool   // another member receives it
	released   chan struct{} // closed when its transaction has ended

	mu        sync.Mutex
	tx        *bbolt.Tx // nil once it is closed
	file      *os.File
	metaPages []byte // both meta pages
	next      int64  // offset of the next Read
	abortErr  error  // what Read returns after the copy was ended early

	plain  *plainCopy // nil: the copy is the state file itself
	length int64      // of the copy
}

// Backup opens a copy of the state file in use, as of the last Commit. Errors: kv.ErrClosed,
// ErrCorrupt.
func (m *Machine) Backup() (b *Backup, err error) {
	err = m.read(func(f *stateFile) error {
		b, err = f.backup()
		return m.noteDamage(f, err)
	})
	if err != nil {
		return nil, fmt.Errorf("copy of the state file: %w", err)
	}
	b.onDamage = func(err error) { m.reportBackupDamage(b.db, err) }
	return b, nil
}

// EndBackups ends all copies that clients are reading. They get ErrBackupEnded with reason as the
// text. Copies for other members continue. Safe for concurrent use.
func (m *Machine) EndBackups(reason string) {
	m.file.Load().backups.abort(nil, (*Backup).forClient, reason)
}

func (f *stateFile) backup() (*Backup, error) {
	tx, file, err := f.beginCopy()
	if err != nil {
		return nil, err
	}
	b := &Backup{size: tx.Size(), length: tx.Size(), owner: &f.backups, db: tx.DB(), tx: tx, file: file, released: make(chan struct{})}
	if err := b.withTx(b.readMetaPages); err != nil {
		return nil, errors.Join(f.classify(err), b.release(nil))
	}
	if !f.backups.add(b) {
		return nil, errors.Join(closedError(bolterrors.ErrDatabaseNotOpen), b.release(nil))
	}
	return b, nil
}

// readMetaPages prepares the meta pages of the copy. Read takes the other pages from the file.
func (b *Backup) readMetaPages(tx *bbolt.Tx) (err error) {
	if b.metaPages, err = boltfile.MetaPages(tx); err == nil {
		b.checksummed = digest.Enabled(tx)
	}
	return err
}

// beginCopy begins a transaction, and opens the file that it reads.
func (f *stateFile) beginCopy() (*bbolt.Tx, *os.File, error) {
	f.commitMu.Lock() // so that no defragmentation ends meanwhile
	defer f.commitMu.Unlock()
	tx, err := f.beginRead()
	if err != nil {
		return nil, nil, err
	}
	file, err := os.Open(f.path)
	if err != nil {
		return nil, nil, errors.Join(err, tx.Rollback())
	}
	if info, err := file.Stat(); err != nil || !os.SameFile(info, f.fileInfo) {
		return nil, nil, errors.Join(fmt.Errorf("%w: the state file is being replaced; try again", ErrBackupEnded), err, tx.Rollback(), file.Close())
	}
	return tx, file, nil
}

// Size returns the exact size of the copy in bytes.
func (b *Backup) Size() int64 { return b.length }

// Read reads the next bytes. Errors: io.EOF at the end, ErrBackupEnded, those of the disk.
func (b *Backup) Read(p []byte) (n int, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.abortErr != nil:
		return 0, b.abortErr
	case b.tx == nil:
		return 0, os.ErrClosed
	case b.next == b.length:
		return 0, io.EOF
	}

	if remaining := b.length - b.next; int64(len(p)) > remaining {
		p = p[:remaining]
	}
	if b.plain != nil {
		n, err = b.plain.Read(p)
	} else if b.next < int64(len(b.metaPages)) {
		n = copy(p, b.metaPages[b.next:])
	} else if n, err = b.file.ReadAt(p, b.next); err != nil {
		err = fmt.Errorf("read state file: %w", err)
	}
	b.next += int64(n)
	return n, err
}

// Close ends the copy. It may be called again.
func (b *Backup) Close() error {
	b.owner.remove(b)
	return b.release(nil)
}

// release ends the read transaction, so that its pages can be reused. If cause is not nil,
// a later Read returns it.
func (b *Backup) release(cause error) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.tx == nil {
		return nil
	}
	err := errors.Join(b.tx.Rollback(), b.file.Close())
	b.tx = nil
	b.metaPages = nil
	b.plain = nil
	b.abortErr = cause
	close(b.released)
	return err
}

// backups are the open copies of one state, the oldest first. They are copies of the file in use,
// or of files that defragmentations have replaced. Methods with a db mean the copies of that
// file; nil means all of them.
type backups struct {
	mu     sync.Mutex
	open   []*Backup
	closed bool // the file is closed, or about to be
}

func (s *backups) add(b *Backup) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	s.open = append(s.open, b)
	return true
}

func (s *backups) remove(b *Backup) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open = slices.DeleteFunc(s.open, func(o *Backup) bool { return o == b })
}

// oldest returns the oldest copy, which keeps the most pages of a file, or nil.
func (s *backups) oldest(db *bbolt.DB) *Backup {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.IndexFunc(s.open, func(b *Backup) bool { return db == nil || b.db == db }); i >= 0 {
		return s.open[i]
	}
	return nil
}

// abort ends the copies of db that match.
func (s *backups) abort(db *bbolt.DB, matches func(*Backup) bool, reason string) {
	s.mu.Lock()
	open := slices.Clone(s.open)
	s.mu.Unlock()
	for _, b := range open {
		if (db == nil || b.db == db) && matches(b) {
			s.remove(b)
			_ = b.release(fmt.Errorf("%w: %s", ErrBackupEnded, reason)) // it only rolls back a read transaction
		}
	}
}

func (b *Backup) forClient() bool { return !b.forInstall.Load() }

// abortAll ends all copies of db, including any that are opened during the call.
func (s *backups) abortAll(db *bbolt.DB, reason string) {
	for s.oldest(db) != nil {
		s.abort(db, func(*Backup) bool { return true }, reason)
	}
}

// close ends all copies. No more can be opened afterwards.
func (s *backups) close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.abortAll(nil, "the state file was replaced, or this member is stopping; try again")
}

// abortBlockingBackups ends copies that pin too many pages, and those that would delay the next commit. bytes is
// the approximate size of that commit. If the file outgrows its mapping, bbolt maps it again, and waits for
// all readers first.
func (f *stateFile) abortBlockingBackups(bytes int64) {
	db := f.db.Load()
	oldest := f.backups.oldest(db)
	if oldest == nil {
		return
	}
	size, _, pinned, err := f.pages()
	if err != nil {
		return // a closed file has no copies, and the commit reports damage
	}

	limit := max(f.minPinned, oldest.size/2)
	if pinned > limit && oldest.forClient() {
		reason := fmt.Sprintf("it is read so slowly that %d MiB of replaced pages were kept for it (the limit is %d MiB); read it faster", pinned>>20, limit>>20)
		f.backups.abort(db, func(b *Backup) bool { return b == oldest }, reason)
	}

	if f.headroom(size) < 2*bytes+commitHeadroom {
		f.backups.abortAll(db, "the state file must be remapped to grow, and an open snapshot would block that; try again")
	}
}

// headroom returns by how many bytes a file of some size can grow before bbolt has to map it again.
func (f *stateFile) headroom(size int64) int64 {
	return boltfile.MappedSize(max(f.mapped, size)) - size
}
