package logging

import (
	"bytes"
	"io"
	"sync"
	"time"
)

const (
	// patience is how long a log call waits for its line to be written. A slower output is marked as late, and its
	// lines are buffered without blocking.
	patience = 100 * time.Millisecond
	// mostWaiting bounds the buffered bytes of one output.
	mostWaiting = 1 << 20
	// farewell is how long Close waits for buffered lines.
	farewell = time.Second
)

// An outlet is one log output, whose reader may stall or exit. While it keeps up, callers wait until their line is
// written, so that a crash loses none. A writer goroutine runs only while lines are buffered.
type outlet struct {
	name string
	out  io.Writer
	// missing formats the warning about dropped lines.
	missing func(lines uint64) []byte
	// failed is called with the first error of a series.
	failed func(name string, err error)

	mu      sync.Mutex
	waiting []byte
	written chan struct{} // closed when waiting is written; nil: nothing waits
	newest  chan struct{} // the most recent value of written
	writing bool          // the writer goroutine is running
	late    bool          // a wait has timed out, so add does not make callers wait
	lost    uint64        // lines dropped because the buffer was full

	// Only the writer goroutine uses these fields.
	spare   []byte
	failing bool
	torn    bool   // the last line was written in part
	missed  uint64 // lines before the next one that could not be written
}

// add queues a line. It returns a channel that is closed after the write, or nil if the line was dropped or the
// output is late.
func (o *outlet) add(line []byte) <-chan struct{} {
	o.mu.Lock()
	defer o.mu.Unlock()

	overflows := len(o.waiting) > 0 && len(o.waiting)+len(line) > mostWaiting
	if o.lost > 0 || overflows {
		o.lost++
		return nil
	}

	o.waiting = append(o.waiting, line...)
	if o.written == nil {
		o.written = make(chan struct{})
		o.newest = o.written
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
func (o *outlet) await(written <-chan struct{}, timeout <-chan time.Time) bool {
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
func (o *outlet) write() {
	for {
		o.mu.Lock()
		if len(o.waiting) == 0 {
			o.writing = false
			o.late = false
			o.mu.Unlock()
			return
		}

		lines := o.waiting
		written := o.written
		lost := o.lost
		o.waiting = o.spare[:0]
		o.written = nil
		o.lost = 0
		o.mu.Unlock()

		o.flush(lines, lost)
		close(written)
		// Reuse the buffer, unless a burst has made it large.
		o.spare = lines
		if cap(lines) > mostWaiting/16 {
			o.spare = nil
		}
	}
}

// flush writes lines, and how many are missing before and after them.
func (o *outlet) flush(lines []byte, lost uint64) {
	text := lines
	var headLen int
	if o.torn || o.missed > 0 {
		var head []byte
		if o.torn {
			head = append(head, '\n')
		}
		if o.missed > 0 {
			head = append(head, o.missing(o.missed)...)
		}
		headLen = len(head)
		text = append(head, lines...)
	}
	if lost > 0 {
		text = append(text[:len(text):len(text)], o.missing(lost)...)
	}

	n, err := o.out.Write(text)
	if err != nil && !o.failing {
		o.failed(o.name, err)
	}
	o.failing = err != nil

	// After a partial write, count the lines that were not completed, so that the next flush reports them.
	if n > 0 {
		o.torn = text[n-1] != '\n'
	}
	if n >= headLen {
		o.missed = 0
	}
	if n < len(text) {
		o.missed += lost + uint64(bytes.Count(lines[min(max(0, n-headLen), len(lines)):], []byte{'\n'}))
	}
}

// rest returns a channel that is closed when everything is written.
func (o *outlet) rest() <-chan struct{} {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.newest == nil {
		done := make(chan struct{})
		close(done)
		return done
	}
	return o.newest
}
