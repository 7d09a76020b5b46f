package listener

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/tcpconn"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

const (
	// preface opens every HTTP/2 connection without TLS (RFC 9113, section 3.4).
	preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
	// tlsHandshakeRecord is the first byte of every TLS connection.
	tlsHandshakeRecord = 0x16
)

// Operators need debug reports most while a member is not ready and accepts no other clients. So a
// debug client identifies itself when it connects: with TLS it offers debugProtocol (ALPN), without
// TLS it first sends debugPreface. Any other client waits as if its connection had not been
// accepted, so that clients with several endpoints use another member.
const (
	debugProtocol = "conclave-debug/1"
	debugPreface  = "DEBUG * CONCLAVE/1.0\r\n\r\n" // same length as HTTP/2's
)

var (
	errTLSToPlain = errors.New("client uses TLS, but this listener does not (its URL is http)")
	errNotHTTP2   = errors.New("client uses HTTP/1, but this listener serves only gRPC")
	errOnlyHTTP1  = errors.New("client uses HTTP/2 without TLS, but this listener serves only HTTP/1")
	errStopping   = errors.New("the member is shutting down")

	// errServed: ExtraProtocol.Serve has served and closed the connection.
	errServed = errors.New("client used another protocol")
)

// acceptor accepts the connections of one socket, terminates TLS, and passes each connection to the
// server for its protocol. The protocol must be known within the handshake timeout. Until then the
// connection occupies one of a bounded number of slots. While no slot is free, further clients wait
// in the kernel's queue, and the acceptor closes connections that make no progress (slots.go).
// So silent connections cannot lock out other clients.
type acceptor struct {
	mux    *Mux
	socket *socket
	tls    *tls.Config     // nil if the socket accepts only plaintext
	grpc   *queue          // nil if the socket does not serve gRPC
	http   *queue          // nil if the socket serves only gRPC
	extra  *ExtraProtocol  // nil if the socket serves none
	old    OldClients      // nil unless the socket serves old clients
	ready  <-chan struct{} // see Options.Ready
	log    zerolog.Logger  // rate-limited

	slots      int
	slotsTaken atomic.Int32 // only run increases it
	slotFreed  chan struct{}

	mu      sync.Mutex
	pending map[*conn]*handshakeProgress // connections without a server yet; nil after close
}

func newAcceptor(m *Mux, s *socket) *acceptor {
	a := &acceptor{
		mux: m, socket: s, http: m.http[s.role], ready: m.opts.Ready,
		slots: handshakeSlots(m.opts), slotFreed: make(chan struct{}, 1), pending: make(map[*conn]*handshakeProgress),
		log: m.opts.Log.Sample(&zerolog.BurstSampler{Burst: 20, Period: time.Second}),
	}

	switch s.role {
	case RoleClient, roleGRPCOnly:
		a.grpc = m.grpc
		a.extra = m.opts.Extra
	case roleHTTPOnly:
		a.http = m.http[RoleClient]
	case RoleMetrics:
		a.ready = nil
	}
	if s.role.servesClients() {
		a.old = m.opts.Old
	}

	if s.tls {
		a.tls = a.tlsConfig(m.opts.TLS)
	} else if a.old != nil {
		a.tls = a.tlsConfig(a.old.UpgradeTLS())
	}
	return a
}

// start runs the acceptor once the member is ready. A gRPC socket starts immediately, for debug
// connections; see awaitReady.
func (a *acceptor) start() {
	if a.grpc != nil {
		a.mux.wg.Go(a.run)
	}
	if a.ready != nil {
		select {
		case <-a.ready:
		case <-a.mux.ctx.Done():
			return
		}
	}
	if !a.mux.opts.Quiet {
		a.socket.logServing(a.mux.opts.Log)
	}
	if a.grpc == nil {
		a.run()
	}
}

// run accepts connections until the socket is closed.
func (a *acceptor) run() {
	backoff := wait.Backoff{Min: 5 * time.Millisecond, Max: time.Second}
	for {
		raw, err := a.socket.Accept()
		switch {
		case err == nil:
			backoff.Reset()
			limitUnsent(raw)
			c := newConn(tcpconn.Wrap(raw))
			c.mux = a.mux
			c.old = a.old

			if !a.reserveSlot(c) {
				_ = c.Close()
				return
			}
			a.dispatch(c)
		case errors.Is(err, net.ErrClosed) || a.mux.ctx.Err() != nil:
			return
		default: // out of file descriptors, or the client has disconnected; the socket still works
			a.log.Warn().Err(err).Str("address", a.socket.Addr().String()).Msg("failed to accept a client connection; retrying")
			if !wait.For(a.mux.ctx, backoff.Next()) {
				return
			}
		}
	}
}

// dispatch passes a connection to its server, in a new goroutine.
func (a *acceptor) dispatch(c *conn) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.pending == nil {
		_ = c.Close()
		return
	}

	c.progress = new(handshakeProgress)
	a.pending[c] = c.progress
	a.mux.wg.Go(func() {
		serverQueue, negotiated, err := a.negotiate(c)
		switch {
		case err == nil:
			c.progress = nil
		case errors.Is(err, errServed) || errors.Is(err, errRefused):
			_ = c.Close()
		default:
			c.progress.abandon()
			a.reportRejected(c, err)
			c.lingerAndClose()
		}

		a.mu.Lock()
		delete(a.pending, c)
		a.mu.Unlock()
		a.slotsTaken.Add(-1)
		wait.Signal(a.slotFreed)
		if err == nil {
			_ = serverQueue.send(context.Background(), negotiated)
		}
	})
}

// close closes the socket and all pending connections.
func (a *acceptor) close() {
	_ = a.socket.Close()
	a.mu.Lock()
	defer a.mu.Unlock()
	for c := range a.pending {
		_ = c.Conn.Close()
	}
	a.pending = nil
}

// negotiate detects the protocol of a client. It returns the queue of its server, and the
// connection after any TLS handshake.
func (a *acceptor) negotiate(c *conn) (*queue, net.Conn, error) {
	if err := c.SetDeadline(time.Now().Add(a.mux.opts.HandshakeTimeout)); err != nil {
		return nil, nil, err
	}

	serverQueue, negotiated, err := a.route(c)
	if err != nil {
		return nil, nil, err
	}
	if negotiated, err = a.admit(c, negotiated, serverQueue); err != nil {
		return nil, nil, err
	}

	if serverQueue == a.grpc {
		c.track()
		c.received, c.sent = a.mux.received, a.mux.sent
		if a.http != nil && !c.debug {
			negotiated = &h2Conn{Conn: negotiated, raw: c, http: a.http}
		}
	}
	return serverQueue, negotiated, c.SetDeadline(time.Time{})
}

func (a *acceptor) route(c *conn) (*queue, net.Conn, error) {
	if !a.socket.plain {
		return a.handshake(c)
	}

	c.progress.beginRead()
	first, err := c.peek(len(preface), noPreface)
	c.progress.endRead()
	switch {
	case err != nil:
		return nil, nil, err
	case string(first) == debugPreface && a.grpc != nil:
		c.unread = nil
		c.debug = true
		return a.grpc, c, nil
	case first[0] == tlsHandshakeRecord && a.tls != nil:
		return a.handshake(c)
	case first[0] == tlsHandshakeRecord:
		return nil, nil, errTLSToPlain
	}

	switch err := a.awaitReady(c); {
	case err != nil:
		return nil, nil, err
	case a.grpc != nil && string(first) == preface:
		return a.grpc, c, nil
	case a.http == nil:
		return nil, nil, errNotHTTP2
	case string(first) == preface:
		return nil, nil, errOnlyHTTP1
	}
	return a.http, c, nil
}

// noPreface reports whether the bytes so far match none of the prefaces.
func noPreface(seen []byte) bool {
	return string(seen) != preface[:len(seen)] && string(seen) != debugPreface[:len(seen)]
}

// awaitReady returns once the member accepts clients. Debug connections do not wait.
func (a *acceptor) awaitReady(c *conn) error {
	if c.debug || wait.IsClosed(a.ready) {
		return nil
	}
	select {
	case <-a.ready:
		return c.SetDeadline(time.Now().Add(a.mux.opts.HandshakeTimeout)) // the timeout starts here
	case <-a.mux.ctx.Done():
		return errStopping
	}
}

// handshake performs the TLS handshake. A client that offers only h2 is usually a gRPC library. It
// goes to the gRPC server, unless its first call is not gRPC. Any other client goes to the HTTP
// server, which also serves gRPC requests, though more slowly.
func (a *acceptor) handshake(c *conn) (*queue, net.Conn, error) {
	tlsConn := tls.Server(c, a.tls)
	c.handshaking = true
	err := tlsConn.Handshake()
	c.handshaking = false
	state := tlsConn.ConnectionState()
	if err != nil {
		return nil, nil, &handshakeError{err, state}
	}

	if old := a.mux.opts.Old; old != nil {
		if err := old.Identify(&state); err != nil {
			return nil, nil, &handshakeError{err, state}
		}
	}
	c.tls.Store(&state)

	if a.extra != nil && state.NegotiatedProtocol == a.extra.Protocol {
		c.congested = a.congested()
		a.extra.Serve(tlsConn)
		return nil, nil, errServed
	}

	if len(state.PeerCertificates) > 0 {
		a.mux.closeAtExpiry(c, state.PeerCertificates[0].NotAfter)
		a.mux.certs.add(c, state.PeerCertificates)
	}
	if a.http == nil || (a.grpc != nil && c.offersOnlyH2()) {
		return a.grpc, tlsConn, nil
	}
	return a.http, tlsConn, nil
}

// offersOnlyH2 reports whether the ClientHello is typical of a gRPC library.
func (c *conn) offersOnlyH2() bool {
	return slices.Contains(c.protocols, protoH2) && !slices.Contains(c.protocols, protoHTTP1)
}
