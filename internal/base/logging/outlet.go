package logging

import (
	"bytes"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// writeTimeout is how long a log call waits for its line to be written. A slower output is marked as late, and its
	// lines are buffered without blocking.
	writeTimeout = 100 * time.Millisecond
	// maxBufferedBytes bounds the buffered bytes of one output.
	maxBufferedBytes = 1 << 20
	// closeTimeout is how long Close waits for buffered lines.
	closeTimeout = time.Second
	// stallTimeout is how long a write may block before that is reported.
	stallTimeout = 5 * time.Second
)

var errStalled = errors.New("the write is blocked: the reader or the disk is stalled")

// A sink is one log output, whose reader may stall or exit. While it keeps up, callers wait until their line is
// written, so that a crash loses none. A writer goroutine runs only while lines are buffered.
type sink struct {
	name string
	out  io.Writer
	// droppedWarning formats the warning about dropped lines.
	droppedWarning func(lines uint64) []byte
	// onError is called with the first error of a series.
	onError func(name string, err error)

	mu          sync.Mutex
	pending     []byte
	written     chan struct{} // closed when waiting is written; nil: nothing waits
	lastWritten chan struct{} // the most recent value of written
	writing     bool          // the writer goroutine is running
	late        bool          // a wait has timed out, so add does not make callers wait
	dropped     uint64        // lines dropped because the buffer was full

	failing atomic.Bool // the last write has failed, or is blocked

	// Only the writer goroutine uses these fields.
	spare     []byte
	torn      bool   // the last line was written in part
	unwritten uint64 // lines before the next one that could not be written
}

// add queues a line; an empty one only retries the warning about missed lines. It returns a channel that is
// closed after the write, or nil if the line was dropped or the output is late.
func (o *sink) add(line []byte) <-chan struct{} {
	o.mu.Lock()
	defer o.mu.Unlock()

	if len(line) == 0 && o.writing {
		return nil
	}

	overflows := len(o.pending) > 0 && len(o.pending)+len(line) > maxBufferedBytes
	if o.dropped > 0 || overflows {
		o.dropped++
		return nil
	}

	o.pending = append(o.pending, line...)
	if o.written == nil {
		o.written = make(chan struct{})
		o.lastWritten = o.written
	}

	if !o.writing {
		o.writing = true
		go o.write()
	}
	if o.late {
		return nil
	}
	return o.written
}

// await waits until a line is written, and reports whether it is. If it is not, the
// output is late.
func (o *sink) await(written <-chan struct{}, timeout <-chan time.Time) bool {
	select {
	case <-written:
		return true
	case <-timeout:
	}

	o.mu.Lock()
	defer o.mu.Unlock()
	select {
	case <-written:
		return true
	default:
		o.late = true
		return false
	}
}

// write is the writer goroutine. It exits when the buffer is empty.
func (o *sink) write() {
	for {
		o.mu.Lock()
		if o.written == nil {
			o.writing = false
			o.late = false
			o.mu.Unlock()
			return
		}

		lines := o.pending
		written := o.written
		lost := o.dropped
		o.pending = o.spare[:0]
		o.written = nil
		o.dropped = 0
		o.mu.Unlock()

		o.flush(lines, lost)
		close(written)
		// Reuse the buffer, unless a burst has made it large.
		o.spare = lines
		if cap(lines) > maxBufferedBytes/16 {
			o.spare = nil
		}
	}
}

// flush writes lines, and how many are missing before and after them.
func (o *sink) flush(lines []byte, lost uint64) {
	text := lines
	var headLen int
	if o.torn || o.unwritten > 0 {
		var head []byte
		if o.torn {
			head = append(head, '\n')
		}
		if o.unwritten > 0 {
			head = append(head, o.droppedWarning(o.unwritten)...)
		}
		headLen = len(head)
		text = append(head, lines...)
	}
	if lost > 0 {
		text = append(text[:len(text):len(text)], o.droppedWarning(lost)...)
	}

	stalled := time.AfterFunc(stallTimeout, func() { o.noteResult(errStalled) })
	n, err := o.out.Write(text)
	stalled.Stop()
	o.noteResult(err)

	// After a partial write, count the lines that were not completed, so that the next flush reports them.
	if n > 0 {
		o.torn = text[n-1] != '\n'
	}
	if n >= headLen {
		o.unwritten = 0
	}
	if n < len(text) {
		o.unwritten += lost + uint64(bytes.Count(lines[min(max(0, n-headLen), len(lines)):], []byte{'\n'}))
	}
}

// noteResult reports the first error of a series.
func (o *sink) noteResult(err error) {
	wasFailing := o.failing.Swap(err != nil)
	if err != nil && !wasFailing {
		o.onError(o.name, err)
	}
}

// drained returns a channel that is closed when everything is written.
func (o *sink) drained() <-chan struct{} {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.lastWritten == nil {
		done := make(chan struct{})
		close(done)
		return done
	}
	return o.lastWritten
}
