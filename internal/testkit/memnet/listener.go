package memnet

import (
	"net"
	"net/netip"
	"sync"
)

// A listener implements net.Listener. The mutex of its network guards it.
type listener struct {
	host *Host
	addr netip.AddrPort

	changed *sync.Cond
	backlog []*conn // established, but not accepted yet
	closed  bool
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.addr) }

func (l *listener) Accept() (net.Conn, error) {
	n := l.host.network
	n.mu.Lock()
	defer n.mu.Unlock()

	for len(l.backlog) == 0 && !l.closed {
		l.changed.Wait()
	}
	if l.closed {
		return nil, opError("accept", l.addr, net.ErrClosed)
	}

	c := l.backlog[0]
	l.backlog = l.backlog[1:]
	return c, nil
}

// Close frees the port, and closes the connections that were not accepted.
func (l *listener) Close() error {
	n := l.host.network
	n.mu.Lock()
	if l.closed {
		n.mu.Unlock()
		return opError("close", l.addr, net.ErrClosed)
	}
	l.closed = true
	delete(n.listeners, l.addr)
	l.changed.Broadcast()
	n.mu.Unlock()

	for _, c := range l.backlog {
		_ = c.Close() // never fails
	}
	return nil
}
