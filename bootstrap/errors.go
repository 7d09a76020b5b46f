package bootstrap

import (
	"errors"
	"fmt"
)

var (
	// ErrRefused marks errors that do not go away by waiting: a malformed list, this member
	// listed twice, plaintext records while TLS is on. Resolve returns them at once.
	ErrRefused = errors.New("invalid initial members")

	// ErrTimeout means that --discovery-timeout passed before the initial members
	// were known; the text says what was still missing.
	ErrTimeout = errors.New("timed out discovering the initial members")
)

// markedError is an error whose text stands for itself and which also counts as
// one of the sentinels above.
type markedError struct {
	err      error
	sentinel error
}

func (m *markedError) Error() string        { return m.err.Error() }
func (m *markedError) Unwrap() error        { return m.err }
func (m *markedError) Is(target error) bool { return target == m.sentinel }

// Refusef returns an error that is ErrRefused, with only the formatted text as its message.
// Write one line for the operator that names the flag, the value, and what to do. %w works as
// in fmt.Errorf.
func Refusef(format string, args ...any) error {
	return &markedError{err: fmt.Errorf(format, args...), sentinel: ErrRefused}
}
