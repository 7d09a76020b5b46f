package cmdline

import (
	"errors"
	"io"
	"sync"
	"syscall"

	"github.com/conclave-kv/conclave/internal/base/term"
)

// Output is the standard output of a command. It remembers the first error, because most
// callers that print do not check for one, and output to a full disk would be lost unnoticed.
type Output struct {
	w   io.Writer
	mu  sync.Mutex
	err error
}

var _ term.Wrapper = (*Output)(nil)

// NewOutput writes to a stream.
func NewOutput(to io.Writer) *Output { return &Output{w: to} }

func (o *Output) Write(b []byte) (int, error) {
	n, err := o.w.Write(b)
	if err != nil && !errors.Is(err, syscall.EBADF) { // or the caller has closed it, and wants nothing
		o.mu.Lock()
		defer o.mu.Unlock()
		if o.err == nil {
			o.err = err
		}
	}
	return n, err
}

// Unwrap returns the underlying stream, so that package term can find the terminal.
func (o *Output) Unwrap() io.Writer { return o.w }

// Err is the first error of writing.
func (o *Output) Err() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.err
}

// Stream returns the stream to which w writes, for callers that need the file itself or pass it
// to a program.
func Stream(w io.Writer) io.Writer {
	if o, ok := w.(term.Wrapper); ok {
		return Stream(o.Unwrap())
	}
	return w
}
