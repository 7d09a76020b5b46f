package listener

import (
	"crypto/tls"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// replayConn first returns the bytes that were read to detect the client's protocol.
type replayConn struct {
	net.Conn
	unread []byte
}

func (r *replayConn) Read(p []byte) (int, error) {
	if len(r.unread) == 0 {
		return r.Conn.Read(p)
	}
	n := copy(p, r.unread)
	if r.unread = r.unread[n:]; len(r.unread) == 0 {
		r.unread = nil
	}
	return n, nil
}

// peek reads until it has n bytes, or until stop returns true for the bytes so far. Later reads
// return these bytes again.
func (r *replayConn) peek(n int, stop func(seen []byte) bool) ([]byte, error) {
	buf := make([]byte, n)
	filled := copy(buf, r.unread)
	for filled < n && (filled == 0 || !stop(buf[:filled])) {
		m, err := r.Conn.Read(buf[filled:])
		filled += m
		if err != nil && m == 0 {
			return nil, err
		}
	}
	r.unread = buf[:filled]
	return r.unread, nil
}

// conn is an accepted connection below TLS.
type conn struct {
	replayConn
	debug bool // the client only requests debug reports, possibly before the member is ready

	mux      *Mux // nil for a connection in memory
	entry    poolEntry
	progress *handshakeProgress                  // nil once a server has the connection
	tls      atomic.Pointer[tls.ConnectionState] // nil until a TLS handshake is complete

	burst       int          // bytes of the latest reads that filled their buffers
	congested   bool         // see Congested
	handshaking bool         // TLS
	sinceTurn   atomic.Int64 // bytes read; see turnstile

	// From the TLS ClientHello; only the handshake writes them.
	protocols  []string
	serverName string
	settings   *tls.Config // chosen for this client; nil before its ClientHello

	// Byte counters, nil unless the connection is for gRPC. Set before a server gets it.
	received, sent prometheus.Counter

	expiry  *time.Timer // nil without a client certificate
	goAway  *time.Timer // nil if net/http sends the GOAWAY, or none is needed
	onClose func()      // may be nil

	old     OldClients // nil: the connection is not tracked
	tracked sync.Once
	untrack func()
}

func newConn(raw net.Conn) *conn { return &conn{replayConn: replayConn{Conn: raw}} }

func (c *conn) Read(p []byte) (int, error) {
	n, err := c.receive(p)
	c.awaitTurn(n)
	return n, err
}

// receive is the part of Read that waits for the client.
func (c *conn) receive(p []byte) (int, error) {
	if c.progress != nil {
		c.progress.beginRead()
		defer c.progress.endRead()
	}
	n, err := c.replayConn.Read(p)
	count(c.received, n)

	// A long message arrives in several reads, each of which fills its buffer.
	burst := c.burst + n
	c.burst = 0
	if n == len(p) {
		c.burst = min(burst, largeTransfer)
	}
	if !c.transferred(burst) {
		return 0, net.ErrClosed
	}
	return n, err
}

func (c *conn) Write(p []byte) (int, error) {
	if c.progress != nil && c.progress.respond() {
		// Restart the timeout, because the ClientHello or this response may have been late. If that fails, so does the write.
		_ = c.SetDeadline(time.Now().Add(c.mux.opts.HandshakeTimeout))
	}
	n, err := c.Conn.Write(p)
	count(c.sent, n)
	return n, err
}

func count(counter prometheus.Counter, n int) {
	if counter != nil && n > 0 {
		counter.Add(float64(n))
	}
}

func (c *conn) Close() error {
	for _, t := range []*time.Timer{c.expiry, c.goAway} {
		if t != nil {
			t.Stop()
		}
	}
	c.endTracking()
	if c.onClose != nil {
		c.onClose()
	}
	if c.mux != nil {
		defer c.mux.pool.remove(c)
	}
	return c.Conn.Close()
}

// lingerTime is how long a rejected client may keep sending.
const lingerTime = time.Second

// lingerAndClose closes a connection so that the client can read the reason. If a socket is closed
// with unread data, the kernel resets the connection, and the client loses the TLS alert. A client
// without a certificate sends data before it learns that the handshake failed.
func (c *conn) lingerAndClose() {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok && half.CloseWrite() == nil {
		_ = c.SetReadDeadline(time.Now().Add(lingerTime))
		_, _ = io.CopyN(io.Discard, c.Conn, 1<<20)
	}
	_ = c.Close()
}
