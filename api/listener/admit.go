package listener

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"strings"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/conclave-kv/conclave/internal/base/refusal"
)

// The memory of a connection, in bytes. With TLS and a client certificate, the heap and stacks of a member
// grow by 22 KiB for a handshake, and by 30 to 36 KiB for an HTTP/1 or gRPC connection.
const (
	handshakeMemory  = 32 << 10
	connectionMemory = 36 << 10 // see also bufferMemory
)

// errRefused means that the pool had no place for a connection, which is already closed and reported.
var errRefused = errors.New("too many connections")

// closeReasons are for the log.
var closeReasons = map[refusal.Resource]error{
	refusal.Handshakes:  errors.New("the client did not complete its handshake while other clients were waiting"),
	refusal.Connections: errors.New("too many connections for the limit of open files; close unused clients, or raise the limit"),
	refusal.Memory:      errors.New("too many connections for the memory limit; close unused clients, or raise the limit"),
}

// probeRequests are how health checks begin in HTTP/1, cut to the same length.
var probeRequests = []string{"GET /healt", "GET /livez", "GET /ready"}

// admit finds a place for c after its handshake. ready is c above TLS, and the result replaces it.
//
// A refused client gets no HTTP/2 settings. Otherwise a gRPC library would consider the connection
// successful, and reconnect without backoff.
func (a *acceptor) admit(c *conn, ready net.Conn, target *queue) (net.Conn, error) {
	pool := a.mux.pool
	who := c.client(target == a.grpc)
	lacking := pool.establish(c, who)
	if lacking == "" {
		return ready, nil
	}

	probe := c.debug || a.socket.role == RoleMetrics
	if !probe && target == a.http {
		var err error
		if ready, probe, err = detectProbe(ready); err != nil {
			return nil, err
		}
	}

	if probe {
		if evicted := pool.admitProbe(c, who); evicted != nil {
			evicted.refuse(lacking)
		}
		return ready, nil
	}

	if evicted := pool.displace(c, who); evicted != nil {
		evicted.refuse(lacking)
		return ready, nil
	}

	c.refuse(lacking)
	return nil, errRefused
}

// detectProbe reports whether the first request of an HTTP connection is a health check. The
// returned connection replaces c.
func detectProbe(c net.Conn) (net.Conn, bool, error) {
	if t, ok := c.(*tls.Conn); ok && t.ConnectionState().NegotiatedProtocol == protoH2 {
		return c, false, nil
	}
	replay := &replayConn{Conn: c}
	first, err := replay.peek(len(probeRequests[0]), func(seen []byte) bool { return strings.Contains(string(seen), "\n") })
	return replay, slices.Contains(probeRequests, string(first)), err
}

// client identifies the client of a connection after its handshake.
func (c *conn) client(grpc bool) client {
	who := client{grpc: grpc}
	if tcp, ok := c.RemoteAddr().(*net.TCPAddr); ok {
		who.Addr = tcp.AddrPort().Addr().Unmap()
	}
	if state := c.tls.Load(); state != nil && len(state.PeerCertificates) > 0 {
		who.Name = state.PeerCertificates[0].Subject.CommonName
	}
	return who
}

// refuse reports a connection and closes its socket. Its owner then fails to read, and calls Close.
func (c *conn) refuse(lacking refusal.Resource) {
	client := &peer.Peer{Addr: c.RemoteAddr()}
	if state := c.tls.Load(); state != nil {
		client.AuthInfo = credentials.TLSInfo{State: *state}
	}
	c.mux.opts.Refused.Report(peer.NewContext(context.Background(), client), lacking)
	c.mux.LogClosed(client.Addr, closeReasons[lacking])
	_ = c.Conn.Close()
}
