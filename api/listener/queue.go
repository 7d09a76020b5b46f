package listener

import (
	"context"
	"net"
	"sync"
)

// queue is the net.Listener from which a server accepts the connections for its protocol.
type queue struct {
	conns chan net.Conn // unbuffered: a connection always has an owner
	done  chan struct{}
	once  sync.Once
}

func newQueue() *queue { return &queue{conns: make(chan net.Conn), done: make(chan struct{})} }

// send passes a connection to the server. If that fails, it closes the connection.
func (q *queue) send(ctx context.Context, c net.Conn) error {
	err := net.ErrClosed
	select {
	case q.conns <- c:
		return nil
	case <-q.done:
	case <-ctx.Done():
		err = ctx.Err()
	}
	_ = c.Close()
	return err
}

// Accept returns the next connection, or net.ErrClosed after Close.
func (q *queue) Accept() (net.Conn, error) {
	select {
	case c := <-q.conns:
		return c, nil
	case <-q.done:
		return nil, net.ErrClosed
	}
}

// Close unblocks Accept and send. It may be called more than once.
func (q *queue) Close() error {
	q.once.Do(func() { close(q.done) })
	return nil
}

// Addr returns a placeholder: the connections come from several sockets.
func (q *queue) Addr() net.Addr { return &net.UnixAddr{Name: "client", Net: "queue"} }
