package boltfile

import (
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"syscall"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/conclave-kv/conclave/internal/storage/bolttx"
)

// ErrInUse: another process has the file open.
var ErrInUse = errors.New("state file is in use")

// damage reports content that no correct program writes.
type damage struct {
	offset int64 // in bytes; -1: unknown
	reason string
}

func (d damage) Error() string {
	if d.offset < 0 {
		return d.reason
	}
	return fmt.Sprintf("at byte %d: %s", d.offset, d.reason)
}

// Damagef returns an error for damage at an unknown offset.
func Damagef(format string, args ...any) error { return damage{-1, fmt.Sprintf(format, args...)} }

// IsDamage reports whether err comes from a failed check, from a panic in Guard, or from Damagef.
func IsDamage(err error) bool { return errors.As(err, new(damage)) }

// Guard runs fn, which reads a file that may be damaged. It reports a panic of fn as damage, including a
// fault in the memory to which the file is mapped.
func Guard(fn func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		switch p := recover().(type) {
		case nil:
		case interface{ Addr() uintptr }:
			err = Damagef("cannot read a page: the disk failed, or the file is truncated")
		default:
			err = Damagef("%v", p)
		}
	}()
	return fn()
}

// Begin begins a transaction, which reads the meta pages. The caller must Guard every use of it.
func Begin(db *bbolt.DB, writable bool) (tx *bbolt.Tx, err error) {
	err = Guard(func() error {
		tx, err = bolttx.Begin(db, writable)
		return err
	})
	return tx, err
}

// View is db.View within Guard.
func View(db *bbolt.DB, fn func(*bbolt.Tx) error) error {
	return Guard(func() error { return bolttx.View(db, fn) })
}

// Update is db.Update within Guard. After a panic, db.Update itself would search the whole file for free
// pages on another goroutine, and crash the process.
func Update(db *bbolt.DB, fn func(*bbolt.Tx) error) error {
	tx, err := Begin(db, true)
	if err != nil {
		return err
	}
	err = Guard(func() error {
		if err := fn(tx); err != nil {
			return err
		}
		return tx.Commit()
	})
	if err != nil {
		_ = Guard(tx.Rollback) // a failed Commit may have closed it already
	}
	return err
}

// Open is bbolt.Open within Guard, for a file that has passed Check. It returns ErrInUse instead of waiting
// for the lock. Commits store no free list, because bbolt would write all of it each time.
func Open(path string, o bbolt.Options) (db *bbolt.DB, err error) {
	o.Timeout = 1 // one nanosecond; 0 would wait forever
	o.NoFreelistSync = true
	o.FreelistType = bbolt.FreelistMapType
	err = Guard(func() error {
		db, err = bbolt.Open(path, 0o600, &o)
		return err
	})
	if errors.Is(err, bolterrors.ErrTimeout) {
		return nil, fmt.Errorf("%w: %s", ErrInUse, path)
	}
	return db, err
}

// ReadOnly is a file that is open for reading.
type ReadOnly struct {
	*bbolt.DB
	file *os.File
}

// OpenReadOnly opens a file as Open does, and calls load in a View. If load fails, it closes the file.
func OpenReadOnly(path string, load func(*bbolt.Tx) error) (_ *ReadOnly, err error) {
	r := &ReadOnly{}
	r.DB, err = Open(path, bbolt.Options{ReadOnly: true, OpenFile: func(name string, flag int, mode os.FileMode) (_ *os.File, err error) {
		r.file, err = os.OpenFile(name, flag, mode)
		return r.file, err
	}})
	if err != nil {
		return nil, err
	}
	if err := View(r.DB, load); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// Close releases the lock, which bbolt does only for writers, and closes the file. See durable.CloseLocked.
func (r *ReadOnly) Close() error {
	_ = syscall.Flock(int(r.file.Fd()), syscall.LOCK_UN)
	return r.DB.Close()
}
