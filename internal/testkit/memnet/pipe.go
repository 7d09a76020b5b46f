package memnet

import (
	"bytes"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// bufferBytes bounds the data that was written but not read yet. It is Linux's default limit for a send buffer.
const bufferBytes = 4 << 20

// A pipe is one direction of a connection.
type pipe struct {
	wire *wire

	mu      sync.Mutex
	changed *sync.Cond

	// data begins with the bytes that have arrived, and ends with those that are unsent. The rest is in transit.
	data            bytes.Buffer
	arrived, unsent int
	sending         bool // a segment is leaving the sender
	writing         bool // a write is in progress, and others must not interleave with it

	readDeadline, writeDeadline time.Time
	readerClosed, writerClosed  bool
	finished                    bool // the reader knows that the writer has closed
	reset                       bool // the writer knows that the reader has closed
}

func newPipe(w *wire) *pipe {
	p := &pipe{wire: w}
	p.changed = sync.NewCond(&p.mu)
	return p
}

func (p *pipe) read(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for {
		switch {
		case p.readerClosed:
			return 0, net.ErrClosed
		case expired(p.readDeadline):
			return 0, os.ErrDeadlineExceeded
		case p.arrived > 0 || len(b) == 0:
			n := copy(b, p.data.Next(min(len(b), p.arrived)))
			p.arrived -= n
			p.changed.Broadcast()
			return n, nil
		case p.finished && p.data.Len() == 0:
			return 0, io.EOF
		}
		p.wait(p.readDeadline)
	}
}

func (p *pipe) write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for p.writing {
		p.changed.Wait()
	}
	p.writing = true
	defer func() {
		p.writing = false
		p.changed.Broadcast()
	}()

	written := 0
	for {
		switch {
		case p.writerClosed:
			return written, net.ErrClosed
		case expired(p.writeDeadline):
			return written, os.ErrDeadlineExceeded
		case p.reset:
			return written, os.NewSyscallError("write", syscall.EPIPE)
		}

		n := min(len(b)-written, bufferBytes-p.data.Len())
		p.data.Write(b[written : written+n])
		p.unsent += n
		written += n
		p.send()

		if written == len(b) {
			return written, nil
		}
		if !p.reset {
			p.wait(p.writeDeadline)
		}
	}
}

// send passes the unsent bytes to the wire, one segment at a time. p.mu is held.
func (p *pipe) send() {
	if p.sending || p.unsent == 0 {
		return
	}

	n, delay := p.wire.reserve(p.unsent)
	p.unsent -= n
	p.sending = true

	p.after(delay, func() {
		p.sending = false
		p.after(p.wire.get().Latency, func() {
			p.arrived += n
			p.resetIfUnread()
		})
		p.send()
	})
}

// resetIfUnread fails later writes if data has arrived that nobody will read. As in TCP, the first
// write to a peer that has closed still succeeds. p.mu is held.
func (p *pipe) resetIfUnread() {
	if p.readerClosed && p.arrived > 0 {
		p.after(p.wire.get().Latency, func() {
			p.reset = true
			p.unsent = 0
		})
	}
}

func (p *pipe) closeReader() {
	p.update(func() {
		p.readerClosed = true
		p.resetIfUnread()
	})
}

func (p *pipe) closeWriter() {
	p.update(func() {
		p.writerClosed = true
		p.after(p.wire.get().Latency, func() { p.finished = true })
	})
}

// update changes the pipe, and wakes its reader and writer.
func (p *pipe) update(change func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change()
	p.changed.Broadcast()
}

// after is update after a delay, or at once if the delay is zero. p.mu is held.
func (p *pipe) after(delay time.Duration, change func()) {
	if delay > 0 {
		time.AfterFunc(delay, func() { p.update(change) })
		return
	}
	change()
	p.changed.Broadcast()
}

// wait blocks until the pipe changes or the deadline expires. p.mu is held.
func (p *pipe) wait(deadline time.Time) {
	if !deadline.IsZero() {
		timer := time.AfterFunc(time.Until(deadline), func() { p.update(func() {}) })
		defer timer.Stop()
	}
	p.changed.Wait()
}

func expired(deadline time.Time) bool {
	return !deadline.IsZero() && !time.Now().Before(deadline)
}
