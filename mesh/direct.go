package mesh

import (
	"net"
	"sync"

	"github.com/conclave-kv/conclave/internal/base/tcpconn"
)

// directConn is a TCP connection, below TLS if that is used, that can write without blocking. It buffers what
// the socket does not accept.
type directConn struct {
	*tcpconn.Conn

	mu          sync.Mutex
	nonblocking bool
	unsent      []byte // accepted by Write, but not yet by the socket
}

// newDirectConn wraps a TCP connection, and returns any other as it is.
func newDirectConn(conn net.Conn) net.Conn {
	if tcp, ok := tcpconn.Wrap(conn).(*tcpconn.Conn); ok {
		return &directConn{Conn: tcp}
	}
	return conn
}

// setNonblocking says whether the next writes must not block.
func (d *directConn) setNonblocking(on bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.nonblocking = on
}

func (d *directConn) Write(p []byte) (sent int, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.nonblocking {
		if err := d.finishLocked(); err != nil {
			return 0, err
		}
		return d.Conn.Write(p)
	}

	if len(d.unsent) == 0 {
		if sent, err = d.TryWrite(p); err != nil {
			return 0, err
		}
	}
	d.unsent = append(d.unsent, p[sent:]...)
	return len(p), nil
}

// pending reports whether bytes are buffered.
func (d *directConn) pending() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.unsent) > 0
}

// finish writes the buffered bytes, and blocks until the deadline if necessary.
func (d *directConn) finish() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.finishLocked()
}

func (d *directConn) finishLocked() error {
	if len(d.unsent) == 0 {
		return nil
	}
	_, err := d.Conn.Write(d.unsent)
	d.unsent = d.unsent[:0]
	return err
}
