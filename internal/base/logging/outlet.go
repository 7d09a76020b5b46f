package logging

import (
	"bytes"
	"io"
	"sync"
	"time"
)

const (
	// patience is how long a line holds up the goroutine that logs it. An output
	// that takes longer is late: lines wait for it in memory.
	patience = 100 * time.Millisecond
	// mostWaiting bounds the bytes that wait for one output.
	mostWaiting = 1 << 20
	// farewell is how long Close waits for lines that an output has not taken.
	farewell = time.Second
)

// outlet is one output, whose reader may stall or go away. As long as it keeps up,
// a line is written when add's channel closes, so that a crash loses none. Lines are
// written by a goroutine that ends when none is left.
type outlet struct {
	name string
	out  io.Writer
	// missing makes the line that stands for lines that are not there.
	missing func(lines uint64) []byte
	// failed is called with the first error of a series.
	failed func(name string, err error)

	mu      sync.Mutex
	waiting []byte
	written chan struct{} // closed when waiting is written; nil: nothing waits
	newest  chan struct{} // the last written
	writing bool          // there is a goroutine
	late    bool
	lost    uint64 // lines behind waiting

	// The goroutine's own.
	spare   []byte
	failing bool
	torn    bool   // the last line was written in part
	missed  uint64 // lines before the next one that could not be written
}

// add has a line written. The channel, if there is one, is worth waiting for.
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

// write writes what waits, until nothing does.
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
