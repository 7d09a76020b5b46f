package admission

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"slices"

	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/base/refusal"
)

// progressBytes is how much of a response a client must accept within StallTimeout to make progress.
const progressBytes = 32 << 10

// A responseWriter ends a response that makes no progress while others wait for memory.
type responseWriter struct {
	http.ResponseWriter
	control   *http.ResponseController
	call      *Call
	conn      net.Conn // nil unless net/http serves the request
	unflushed bool
	aborted   bool // under call.mu
}

func (w *responseWriter) Write(p []byte) (int, error) {
	if len(p) == 0 {
		return w.ResponseWriter.Write(p)
	}
	w.unflushed = true
	return watchedWriter{w.ResponseWriter, w}.Write(p)
}

// FlushError is for http.ResponseController.
func (w *responseWriter) FlushError() error {
	defer w.call.watchStall(w.stalled)()
	w.unflushed = false
	return w.control.Flush()
}

// Flush implements http.Flusher.
func (w *responseWriter) Flush() { _ = w.FlushError() }

// Hijack implements http.Hijacker. Writes through the returned buffer are still watched.
func (w *responseWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, buffers, err := w.control.Hijack()
	if err == nil {
		buffers.Writer.Reset(watchedWriter{conn, w})
	}
	return conn, buffers, err
}

// Unwrap is for http.ResponseController.
func (w *responseWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// stalled resets the response if others wait. An HTTP/2 stream cannot be reset while its whole connection
// is blocked, so the next check closes that.
func (w *responseWriter) stalled() (done bool) {
	c := w.call
	if w.aborted {
		if w.conn != nil {
			_ = w.conn.Close()
		}
		return true
	}
	if c.opts.Memory.Contended(budget.Responses, budget.Events) || c.blocksRequests() {
		w.aborted = true
		c.opts.Refused.Report(c.peer, refusal.Stalled)
		_ = w.control.SetWriteDeadline(pastDeadline)
	}
	return false
}

// A watchedWriter writes in pieces, so that a slow client differs from a stalled one.
type watchedWriter struct {
	to       io.Writer
	response *responseWriter
}

func (w watchedWriter) Write(p []byte) (int, error) {
	written := 0
	for piece := range slices.Chunk(p, progressBytes) {
		stop := w.response.call.watchStall(w.response.stalled)
		n, err := w.to.Write(piece)
		stop()
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}
