package jsongateway

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// messagePauses limits the time for a complete JSON message, in multiples of the longest
	// pause.
	messagePauses = 6
	// responseChunk is how much of a response a client must read within one response timeout, in
	// bytes.
	responseChunk = 256 << 10
)

var (
	errBodyTooLarge = errors.New("received message larger than max")
	errBodySlow     = errors.New("the body of the request did not come in time")
)

// limits are limits for messages of JSON clients, and for how fast they read responses.
type limits struct {
	size     int64         // of one message, in bytes
	pause    time.Duration // between two pieces of a message
	response time.Duration // to read responseChunk
}

// body reads a request's body, and limits the size and time of each JSON message in it. A unary
// call has one message. A stream in both directions has many, and may pause between them. Only
// one goroutine at a time may read.
type body struct {
	io.ReadCloser
	control   *http.ResponseController
	limits    limits
	remaining int64     // bytes that the current message may still have
	deadline  time.Time // deadline for the current message; zero while none has begun
	atEOF     bool
	cancel    func() // cancels the call

	failed atomic.Pointer[error] // why reading has stopped
	mu     sync.Mutex            // held while reading
}

func newBody(src io.ReadCloser, control *http.ResponseController, l limits, cancel func()) *body {
	b := &body{ReadCloser: src, control: control, limits: l, remaining: l.size, cancel: cancel}
	b.startMessage()
	return b
}

// startMessage sets the deadline for a message that begins.
func (b *body) startMessage() { b.deadline = time.Now().Add(messagePauses * b.limits.pause) }

// Read stops at the first limit that the body exceeds.
func (b *body) Read(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if failed := b.failed.Load(); failed != nil {
		return 0, *failed
	}

	// Read one byte more than allowed: otherwise an end at the limit looks like a longer
	// message.
	if int64(len(p)) > b.remaining+1 {
		p = p[:b.remaining+1]
	}
	b.setDeadline()
	n, err := b.ReadCloser.Read(p)
	if n > 0 && b.deadline.IsZero() {
		b.startMessage()
	}

	b.remaining -= int64(n)
	switch {
	case b.remaining < 0:
		n, err = 0, fmt.Errorf("%w: JSON of %d bytes (--max-request-bytes)", errBodyTooLarge, b.limits.size)
		b.failed.Store(&err)
	case errors.Is(err, os.ErrDeadlineExceeded):
		err = errBodySlow
		b.failed.CompareAndSwap(nil, &err)
	}

	switch {
	case errors.Is(err, io.EOF): // from here on net/http notices when the client disconnects
		b.atEOF = true
		_ = b.control.SetReadDeadline(time.Time{})
	case err != nil: // net/http will not notice, and the rest of the body keeps its deadline
		b.cancel()
	}
	return n, err
}

// finish stops all reads after the response, when net/http allows no more of them. A stream's receiver may
// still be waiting for a message.
//
// After a duplex exchange, finish also drains the body. If net/http reached EOF itself, it would start a background
// read for a request that is over. After EOF no deadline may remain: it would fail the background read, and cancel
// every later request on the connection.
func (b *body) finish(duplex bool) {
	closed := io.ErrClosedPipe
	b.failed.CompareAndSwap(nil, &closed)

	// A blocked Read holds mu. Interrupt it with an expired deadline, repeatedly, because Read sets its own.
	past := time.Unix(1, 0)
	for !b.mu.TryLock() {
		_ = b.control.SetReadDeadline(past)
		runtime.Gosched()
	}
	defer b.mu.Unlock()
	if !duplex || b.atEOF {
		return
	}

	drainDeadline := past
	if errors.Is(*b.failed.Load(), errBodyTooLarge) { // the client is still sending; unless that is read, the client loses the response
		drainDeadline = time.Now().Add(time.Second)
	}
	_ = b.control.SetReadDeadline(drainDeadline)
	if _, err := io.CopyN(io.Discard, b.ReadCloser, b.limits.size); errors.Is(err, io.EOF) {
		past = time.Time{}
	}
	_ = b.control.SetReadDeadline(past)
}

func (b *body) setDeadline() {
	var deadline time.Time
	if !b.deadline.IsZero() {
		deadline = time.Now().Add(b.limits.pause)
		if deadline.After(b.deadline) {
			deadline = b.deadline
		}
	}
	_ = b.control.SetReadDeadline(deadline)
}

// next prepares for another message. Its limits begin when it arrives.
func (b *body) next() { b.remaining, b.deadline = b.limits.size, time.Time{} }

// withoutDeadline removes the deadline until the next read: HTTP/2 enforces it even while nothing reads.
func (b *body) withoutDeadline(wait func() error) error {
	b.mu.Lock()
	if b.failed.Load() == nil && !b.atEOF {
		_ = b.control.SetReadDeadline(time.Time{})
	}
	b.mu.Unlock()
	defer b.startMessage()
	return wait()
}

// pacedWriter limits the time for each chunk of a response, not for all of it: responses
// may be large, and streams may last.
type pacedWriter struct {
	http.ResponseWriter
	control *http.ResponseController
	timeout time.Duration // for a piece
	started bool
	duplex  bool // reads and writes at the same time
}

// Write fails if the client does not read the data. A stream responds while requests still
// arrive. With HTTP/1.1 it needs full duplex, or net/http would first read all requests.
func (w *pacedWriter) Write(p []byte) (n int, err error) {
	if !w.started && w.Header().Get("Transfer-Encoding") != "" {
		w.duplex = w.control.EnableFullDuplex() == nil
	}
	w.started = true
	for {
		piece := p[n:min(n+responseChunk, len(p))]
		_ = w.control.SetWriteDeadline(time.Now().Add(w.timeout))
		m, err := w.ResponseWriter.Write(piece)
		n += m
		if err != nil || n == len(p) {
			return n, err
		}
	}
}

// FlushError ends a message of a stream, and removes the deadline. The next message may take
// long, and HTTP/2 ends a stream when its deadline passes, even if nothing is being written.
func (w *pacedWriter) FlushError() error {
	err := w.control.Flush()
	_ = w.control.SetWriteDeadline(time.Time{})
	return err
}

// Unwrap is for http.ResponseController.
func (w *pacedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
