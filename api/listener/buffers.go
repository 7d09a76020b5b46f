package listener

import (
	"container/list"
	"time"

	"github.com/conclave-kv/conclave/internal/base/refusal"
)

// TLS and HTTP/2 keep buffers for the largest record and frame that a connection has received. Only closing
// the connection frees them.
const (
	// tinyTransfer is the size below which a read enlarges no buffer.
	tinyTransfer = 1 << 10
	// smallTransfer is the size, in bytes, up to which the buffers of a read are part of connectionMemory.
	smallTransfer = 2 << 10
	// largeTransfer is the size beyond which a read enlarges no buffer further.
	largeTransfer = 32 << 10
	// buffersIdleTime is how long buffers must be unused before their connection is closed for another one.
	buffersIdleTime = time.Second
)

// bufferMemory returns what a read of n bytes adds to connectionMemory. A buffer grows by doubling.
func bufferMemory(n int) int64 { return 2 * int64(min(n, largeTransfer)-smallTransfer) }

// buffers describes the enlarged buffers of a connection. The pool's lock guards it.
type buffers struct {
	bytes   int64
	used    time.Time
	element *list.Element // in group.enlarged; nil while bytes is 0
}

// transferred accounts for a read of n bytes. It reports whether the connection is still open.
func (c *conn) transferred(n int) bool {
	if c.mux == nil {
		return true
	}

	hasRoom := c.mux.opts.Budget.AwaitRoom()
	if n < tinyTransfer || c.progress != nil {
		return true
	}
	if !hasRoom {
		c.refuse(refusal.Memory)
		return false
	}
	if n <= smallTransfer {
		return true
	}

	grown := c.mux.pool.useBuffers(c, bufferMemory(n))
	for grown > 0 && c.mux.opts.Budget.Overdrawn() {
		// Closing an idle connection costs its client a reconnect. Closing this one also fails a request.
		idle, freed := c.mux.pool.evictIdleBuffers()
		if idle == nil {
			c.refuse(refusal.Memory)
			return false
		}
		idle.refuse(refusal.Memory)
		grown -= freed
	}
	return true
}

// useBuffers records that a connection has buffers of at least n bytes, and returns by how much they have grown.
func (p *pool) useBuffers(c *conn, n int64) (grown int64) {
	p.mu.Lock()
	defer p.mu.Unlock()

	g := c.entry.group
	if g == nil {
		return 0
	}

	b := &c.entry.buffers
	b.used = time.Now()
	if b.element == nil {
		b.element = g.enlarged.PushBack(c)
	}
	g.enlarged.MoveToBack(b.element)

	if n <= b.bytes {
		return 0
	}
	grown = n - b.bytes
	b.bytes = n
	c.entry.memory.Force(grown)
	return grown
}

// evictIdleBuffers removes the connection whose buffers have been unused for longest, and returns it with their
// size. The caller must close it. It returns nil if all buffers are in use.
func (p *pool) evictIdleBuffers() (*conn, int64) {
	p.mu.Lock()
	defer p.mu.Unlock()

	oldest := p.established.enlarged.Front()
	if oldest == nil {
		return nil, 0
	}
	c := oldest.Value.(*conn)
	b := c.entry.buffers
	if time.Since(b.used) < buffersIdleTime {
		return nil, 0
	}

	c.entry.release()
	return c, b.bytes
}
