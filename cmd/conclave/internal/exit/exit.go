package exit

import (
	"errors"
	"fmt"

	"github.com/conclave-kv/conclave/client"
)

// Exit codes of client commands. They are etcdctl's.
const (
	exitOK        = 0
	Failed        = 1
	BadConnection = 2
	Trouble       = 2 // for comparisons: as with diff, 1 means that there are differences
	InvalidInput  = 3 // a transaction, or a file of users, that cannot be read
	BadFeature    = 4 // a valid flag with a value that is not supported
	Interrupted   = 5 // the server ended a call that runs until it is stopped, or a snapshot was not saved
	BadArgs       = 128

	// Lost is specific to conclave: a lock was lost while its command ran. It is EX_TEMPFAIL of sysexits(3).
	Lost = 75

	// Usage means that a flag is unknown or has a bad value. Go programs, etcd
	// among them, return the same number.
	Usage = 2
)

// exitErr is an error with an exit code.
type exitErr struct {
	code int
	err  error
}

func (e *exitErr) Error() string { return e.err.Error() }
func (e *exitErr) Unwrap() error { return e.err }

// With adds an exit code to err. A nil err stays nil.
func With(code int, err error) error {
	if err == nil {
		return nil
	}
	return &exitErr{code: code, err: err}
}

// Failf returns a formatted error with an exit code.
func Failf(code int, format string, args ...any) error {
	return &exitErr{code: code, err: fmt.Errorf(format, args...)}
}

// ErrSilent ends a command that has already printed what is wrong.
var ErrSilent = errors.New("already reported")

// Code returns the exit code of err.
func Code(err error) int {
	if err == nil {
		return exitOK
	}
	if e, ok := errors.AsType[*exitErr](err); ok {
		return e.code
	}
	if _, ok := errors.AsType[*client.ConfigError](err); ok {
		return BadArgs
	}
	if _, ok := errors.AsType[*client.ConnectError](err); ok {
		return BadConnection
	}
	return Failed
}
