package fsm

import (
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"syscall"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/storage/bolttx"
	"github.com/conclave-kv/conclave/kv"
)

// ErrCorrupt: the state file is damaged. The text says where.
var ErrCorrupt = errors.New("state file is damaged")

// damage is an error at one place of a state file: no member writes what is there.
type damage struct {
	offset int64 // in bytes; -1: not known
	what   string
}

func (d damage) Error() string {
	if d.offset < 0 {
		return d.what
	}
	return fmt.Sprintf("at byte %d: %s", d.offset, d.what)
}

// corruption is ErrCorrupt with the file and the cause.
type corruption struct {
	path  string
	cause error
}

func (c corruption) Error() string {
	return fmt.Sprintf("%v: %s: %v", ErrCorrupt, c.path, c.cause)
}

func (c corruption) Unwrap() []error { return []error{ErrCorrupt, kv.ErrCorrupt, c.cause} }

// corrupt returns an error that tells a user in one line what is damaged.
func corrupt(path string, cause error) error { return corruption{path, cause} }

// guarded runs fn, which reads a file that may be damaged. It turns a panic of fn into an error.
// That includes a fault in memory to which the file is mapped.
func guarded(fn func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		switch p := recover().(type) {
		case nil:
		case interface{ Addr() uintptr }:
			err = damage{-1, "cannot read a page: the disk failed, or the file is truncated"}
		default:
			err = damage{-1, fmt.Sprint(p)}
		}
	}()
	return fn()
}

// beginGuarded begins a transaction, which reads the meta pages. All further use of it must be guarded.
func beginGuarded(db *bbolt.DB, writable bool) (tx *bbolt.Tx, err error) {
	err = guarded(func() error {
		tx, err = bolttx.Begin(db, writable)
		return err
	})
	return tx, err
}

// loadError returns the error for a file that could not be loaded. Any cause but a newer format,
// a closed file and a lack of resources counts as damage.
func loadError(path string, err error) error {
	harmless := []error{ErrNewerFormat, kv.ErrClosed, syscall.ENOSPC, syscall.EDQUOT, syscall.ENOMEM, syscall.EMFILE, syscall.ENFILE}
	if slices.ContainsFunc(harmless, func(cause error) bool { return errors.Is(err, cause) }) {
		return fmt.Errorf("state file %s: %w", path, err)
	}
	return corrupt(path, err)
}
