package outage

import "errors"

type marked struct{ error }

func (m marked) Unwrap() error { return m.error }

// Mark returns err as an outage: a failure that may clear without a change of settings. It keeps the message,
// and returns nil for nil.
func Mark(err error) error {
	if err == nil {
		return nil
	}
	return marked{err}
}

// Is reports whether err wraps a result of Mark.
func Is(err error) bool { return errors.As(err, new(marked)) }
