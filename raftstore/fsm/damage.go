package fsm

import (
	"errors"
	"fmt"
	"slices"
	"syscall"

	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/kv"
)

// ErrCorrupt: the state file is damaged. The text says where.
var ErrCorrupt = errors.New("state file is damaged")

// corruptionError is ErrCorrupt with the file and the cause.
type corruptionError struct {
	path  string
	cause error
}

func (c corruptionError) Error() string {
	return fmt.Sprintf("%v: %s: %v", ErrCorrupt, c.path, c.cause)
}

func (c corruptionError) Unwrap() []error { return []error{ErrCorrupt, kv.ErrCorrupt, c.cause} }

// corrupt returns an error that tells a user in one line what is damaged.
func corrupt(path string, cause error) error { return corruptionError{path, cause} }

// classify turns an error that reports damage of the file into ErrCorrupt.
func (f *stateFile) classify(err error) error {
	damaged := boltfile.IsDamage(err) || errors.Is(err, digest.ErrMismatch) || errors.Is(err, kv.ErrCorrupt)
	if damaged && !errors.Is(err, ErrCorrupt) {
		return corrupt(f.path, err)
	}
	return err
}

// loadError returns the error for a file that could not be loaded. Any cause but a newer format,
// a closed file and a lack of resources counts as damage.
func loadError(path string, err error) error {
	notDamage := []error{ErrNewerFormat, kv.ErrClosed, syscall.ENOSPC, syscall.EDQUOT, syscall.ENOMEM, syscall.EMFILE, syscall.ENFILE}
	if slices.ContainsFunc(notDamage, func(cause error) bool { return errors.Is(err, cause) }) {
		return fmt.Errorf("state file %s: %w", path, err)
	}
	return corrupt(path, err)
}
