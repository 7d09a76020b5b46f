package dnssrv

import (
	"context"
	"errors"
	"fmt"
	"net"
)

var (
	// ErrNotFound: an authoritative answer says that the name or the record does not exist.
	ErrNotFound = errors.New("no such name")

	// ErrUnavailable: no server gave a usable answer; asking again may help.
	ErrUnavailable = errors.New("no usable answer from any DNS server")
)

// LookupError is a lookup that gave no records. It unwraps to ErrNotFound or
// ErrUnavailable.
type LookupError struct {
	Name   string // the queried name, without the trailing dot
	Reason string // a clause naming the server and its answer
	Err    error

	declined bool // every server responded that it does not serve the name
}

func (e *LookupError) Error() string {
	return fmt.Sprintf("lookup %s: %s", e.Name, e.Reason)
}

func (e *LookupError) Unwrap() error { return e.Err }

// reason returns the text of a lookup error without its "lookup NAME" prefix.
func reason(err error) string {
	if lookup, ok := errors.AsType[*LookupError](err); ok {
		return lookup.Reason
	}
	return err.Error()
}

const timedOut = "timed out"

// shortError returns the cause of a network error without the operation and addresses, which the caller's message has.
func shortError(err error) string {
	var timeout net.Error
	switch {
	case errors.Is(err, context.Canceled):
		return "canceled"
	case errors.Is(err, context.DeadlineExceeded), errors.As(err, &timeout) && timeout.Timeout():
		return timedOut
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Err != nil {
		return op.Err.Error()
	}
	return err.Error()
}
