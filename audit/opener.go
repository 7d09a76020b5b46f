package audit

import (
	"errors"
	"sync/atomic"
	"time"
)

// errNotOpen means that the output has failed since the start.
var errNotOpen = errors.New("the audit log could not be opened yet; the member's log has the cause")

// opener is a sink whose opening may fail or hang. Until open has succeeded, only current and Close may be called.
type opener struct {
	sink
	connect func() (sink, logTail, error)
	opened  atomic.Bool     // sink is set
	pending chan openResult // the call of connect that is under way; nil: none
}

type openResult struct {
	sink sink
	end  logTail
	err  error
}

// open opens the output, and returns how it ends. After a timeout, the next call waits for the same attempt.
func (o *opener) open(timeout <-chan time.Time) (logTail, error) {
	if o.pending == nil {
		done := make(chan openResult, 1)
		o.pending = done
		go func() {
			s, end, err := o.connect()
			done <- openResult{s, end, err}
		}()
	}

	select {
	case r := <-o.pending:
		o.pending = nil
		if r.err == nil {
			o.sink = r.sink
			o.opened.Store(true)
		}
		return r.end, r.err
	case <-timeout:
		return logTail{}, errStalled
	}
}

// current returns nil until the output is open. It is safe for concurrent use.
func (o *opener) current() sink {
	if !o.opened.Load() {
		return nil
	}
	return o.sink
}

// Close does not wait for an attempt that hangs, but releases the file's lock if that ever succeeds.
func (o *opener) Close() error {
	if o.opened.Load() {
		return o.sink.Close()
	}

	if o.pending != nil {
		go func() {
			if r := <-o.pending; r.err == nil {
				_ = r.sink.Close() // nothing was written
			}
		}()
	}
	return nil
}
