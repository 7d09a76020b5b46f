package mesh

import (
	"net"
	"sync/atomic"
	"time"
)

// directWriteIdle is how long a connection must have been idle for writeNow. On a busier connection writeLoop
// combines many frames into one write.
const directWriteIdle = 100 * time.Microsecond

func (s *session) writeLoop() {
	for {
		select {
		case <-s.wake:
		case <-s.done:
			return
		case <-s.mesh.ctx.Done():
			_ = s.flush() // best effort
			s.close(errClosed)
			return
		}
		if err := s.flush(); err != nil {
			s.peer.sendFailures.Inc()
			s.close(err)
			return
		}
	}
}

// flush completes any partial write of writeNow, then writes frames until the queue is empty.
func (s *session) flush() error {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	defer func() { s.lastWrite = time.Now() }()
	s.conn.inWrite.Store(true)
	defer s.conn.inWrite.Store(false)

	if err := s.conn.finish(); err != nil {
		return err
	}

	for {
		s.mu.Lock()
		batch := s.queue.popBatch()
		s.mu.Unlock()
		if len(batch) == 0 {
			return s.flushEnd(s.bw)
		}
		for i, f := range batch {
			batch[i] = nil
			if _, err := s.bw.Write(f.b); err != nil {
				return err
			}
			f.release()
		}
	}
}

// writeNow writes the one small frame that is queued, without blocking. It returns false if
// writeLoop has to write the frame or a rest of it.
func (s *session) writeNow() bool {
	if s.conn.direct == nil || !s.writeMu.TryLock() {
		return false
	}
	defer s.writeMu.Unlock()

	now := time.Now()
	if now.Sub(s.lastWrite) < directWriteIdle || s.conn.direct.pending() {
		return false
	}

	s.mu.Lock()
	f := s.queue.popSingle()
	s.mu.Unlock()
	if f == nil {
		return false
	}

	incomplete, err := s.conn.writeNow(f.b)
	f.release()
	s.lastWrite = now
	if err != nil {
		s.peer.sendFailures.Inc()
		s.close(err)
	}
	return !incomplete
}

// timedConn counts bytes, and notes when something was last heard.
//
// A write has no deadline until the Mesh closes. The kernel wakes a writer only when much of the socket's
// buffer is free, which can take many seconds on a slow link that works. A peer that receives nothing
// closes the connection or falls silent, and keepalive detects that.
type timedConn struct {
	net.Conn
	direct   *directConn // below Conn; nil unless it is a TCP connection
	start    time.Time
	lastRead atomic.Int64 // nanoseconds since start
	inWrite  atomic.Bool  // a write that may block is in progress
	peer     atomic.Pointer[Peer]
	reporter *session // reports each read as progress; may be nil; only the reader uses it
}

// writeChunkBytes is how many bytes are written and counted at a time.
const writeChunkBytes = 256 << 10

func (c *timedConn) recordRead() { c.lastRead.Store(int64(time.Since(c.start))) }

// setPeer attributes further traffic to the byte counters of p.
func (c *timedConn) setPeer(p *Peer) { c.peer.Store(p) }

func (c *timedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.recordRead()
		if c.reporter != nil {
			c.reporter.scheduleProgressReport()
		}
		if peer := c.peer.Load(); peer != nil {
			peer.received.Add(float64(n))
		}
	}
	return n, err
}

func (c *timedConn) Write(p []byte) (int, error) {
	written := 0
	for written < len(p) {
		if err := c.limitWrite(); err != nil {
			return written, err
		}
		n, err := c.Conn.Write(p[written:min(len(p), written+writeChunkBytes)])
		written += n
		if peer := c.peer.Load(); peer != nil {
			peer.sent.Add(float64(n))
		}
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

// limitWrite sets the deadline of the next piece, if the Mesh is closing.
func (c *timedConn) limitWrite() error {
	if !c.closing() {
		return nil
	}
	return c.SetWriteDeadline(time.Now().Add(closeFlushTimeout))
}

func (c *timedConn) closing() bool {
	p := c.peer.Load()
	return p != nil && p.mesh.ctx.Err() != nil
}

// writeNow writes without blocking. If incomplete is true, finish must write the remaining bytes.
func (c *timedConn) writeNow(p []byte) (incomplete bool, err error) {
	c.direct.setNonblocking(true)
	n, err := c.Conn.Write(p)
	c.direct.setNonblocking(false)
	if peer := c.peer.Load(); peer != nil {
		peer.sent.Add(float64(n))
	}
	return c.direct.pending(), err
}

// finish writes what writeNow left.
func (c *timedConn) finish() error {
	if c.direct == nil || !c.direct.pending() {
		return nil
	}
	if err := c.limitWrite(); err != nil {
		return err
	}
	return c.direct.finish()
}
