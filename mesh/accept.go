package mesh

import (
	"container/list"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/internal/base/descriptors"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

// acceptLoop owns ln. It retries a failed accept, as when file descriptors run out.
func (m *Mesh) acceptLoop(ln net.Listener) {
	stop := context.AfterFunc(m.ctx, func() { ln.Close() })
	defer stop()
	defer ln.Close()

	retry := wait.Backoff{Min: 5 * time.Millisecond, Max: maxBackoff}
	for {
		raw, err := ln.Accept()
		switch {
		case err == nil:
			retry.Reset()
		case m.ctx.Err() != nil || errors.Is(err, net.ErrClosed):
			return
		default:
			m.warnUnidentified("accept", "accept: "+stableText(err), ln.Addr().String(), err)
			wait.For(m.ctx, retry.Next())
			continue
		}

		element, dropped := m.halfOpen.add(raw)
		if dropped {
			m.warnUnidentified("too many pending handshakes on the peer port; closing the oldest connection", "no hello", raw.RemoteAddr().String(), nil)
		}
		m.wg.Go(func() { m.serveAccepted(raw, element) })
	}
}

// serveAccepted performs the handshake and runs the session. element is the connection's entry in m.halfOpen.
func (m *Mesh) serveAccepted(raw net.Conn, element *list.Element) {
	noDelay(raw)
	raw = newDirectConn(raw)
	s, err := m.acceptSession(raw)
	if !m.halfOpen.remove(element) && err != nil {
		err = errEvicted
	}

	if errors.Is(err, errHandedOver) {
		return
	}
	if err != nil {
		raw.Close()
		m.old.remove(raw)
		if needsWarning(err) && m.ctx.Err() == nil {
			m.warnUnidentified("rejected connection on peer endpoint", hostOf(raw)+": "+stableText(err), raw.RemoteAddr().String(), err)
		}
		return
	}

	s.run()
}

// The ways in which an accepted connection ends without a session, and without a fault to report.
var (
	errHandedOver  = errors.New("the connection now belongs to the HTTP server")
	errGuestServed = errors.New("the connection was a guest's, and has been served")
	errPortCheck   = errors.New("the connection closed before it sent anything")
	// errEvicted is logged when the newer connection is accepted.
	errEvicted = errors.New("the connection was closed to make room for a newer one")
	// errDetached is recorded as the failure of the peer.
	errDetached = errors.New("the session closed before the peer got the reply to its hello")
)

// needsWarning reports whether the reason why a connection has no session is a fault that is not reported elsewhere.
func needsWarning(err error) bool {
	expected := []error{errGuestServed, errPortCheck, errEvicted, errDetached, errNoControl}
	return !slices.ContainsFunc(expected, func(e error) bool { return errors.Is(err, e) })
}

// acceptSession makes an accepted connection a session of its peer.
func (m *Mesh) acceptSession(raw net.Conn) (*session, error) {
	stop := context.AfterFunc(m.ctx, func() { raw.Close() })
	defer stop()
	raw.SetDeadline(time.Now().Add(m.times.Handshake))

	conn, state, old, err := m.serverTLS(raw)
	if err == nil && old {
		err = m.old.add(raw)
	}
	if err != nil {
		return nil, err
	}

	if g := m.cfg.Guests; g != nil && state != nil && state.NegotiatedProtocol == g.Protocol {
		g.Serve(m.ctx, conn)
		return nil, errGuestServed
	}

	s := newSession(m, raw, conn, nil)
	s.old = old
	s.br = newFrameReader(s.conn)
	first, err := s.br.Peek(1)
	if errors.Is(err, io.EOF) {
		return nil, errPortCheck
	}
	if err != nil {
		return nil, err
	}

	if m.http.isHTTP(first[0], state) {
		raw.SetDeadline(time.Time{})
		m.http.serve(&httpConn{Conn: conn, r: s.br, state: s.mainState(state), closed: func() { m.old.remove(raw) }})
		return nil, errHandedOver
	}
	if state != nil && state.NegotiatedProtocol != alpn {
		return nil, fmt.Errorf("%q was negotiated, not %s", state.NegotiatedProtocol, alpn)
	}
	return s, m.handleHello(s, state)
}

// handleHello reads the peer's hello, attaches the session if the peer is admitted, and replies with the result.
func (m *Mesh) handleHello(s *session, state *tls.ConnectionState) error {
	h, err := m.receiveHello(s.br, s.mainState(state))
	h.peerExpiry = expiry(state)
	h.peerCerts = peerCertificates(state)
	var refused *RefusedError
	if err != nil && !errors.As(err, &refused) {
		return err
	}

	if err == nil {
		err = m.attach(s, h, true)
		errors.As(err, &refused)
	}
	if err != nil {
		_ = m.replyToHello(s.conn, h, refused)
		// Record the failure only for a control connection of a peer that has no other inbound session.
		if p := m.Peer(h.from); p != nil && !h.bulk && !p.hasInbound() {
			p.recordFailure(err)
		}
		return err
	}

	// The session is attached and may be given frames, but its writer starts
	// only after this.
	if err := m.replyToHello(s.conn, h, nil); err != nil {
		s.close(err)
		s.peer.detach(s, err)
		return errDetached
	}
	s.raw.SetDeadline(time.Time{})
	return nil
}

// serverTLS wraps raw if the settings say so; state is nil for plaintext. old says that it uses Config.Old.
func (m *Mesh) serverTLS(raw net.Conn) (conn net.Conn, state *tls.ConnectionState, old bool, err error) {
	switch {
	case m.usesOld():
		return m.acceptWithFallback(raw)
	case m.cfg.ServerTLS == nil:
		return raw, nil, false, nil
	}
	conn, state, err = m.acceptTLS(raw, m.cfg.ServerTLS())
	return conn, state, false, err
}

// acceptTLS runs the handshake of an accepted connection.
func (m *Mesh) acceptTLS(raw net.Conn, cfg *tls.Config) (net.Conn, *tls.ConnectionState, error) {
	cfg = withProtocols(cfg)
	inner := cfg.GetConfigForClient
	if inner != nil || m.cfg.Guests != nil {
		cfg.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			if g := m.cfg.Guests; g != nil && slices.Contains(hello.SupportedProtos, g.Protocol) {
				return g.TLS()
			}
			if inner == nil {
				return nil, nil
			}
			chosen, err := inner(hello)
			if chosen != nil {
				chosen = withProtocols(chosen)
			}
			return chosen, err
		}
	}

	conn := tls.Server(raw, cfg)
	ctx, cancel := context.WithTimeout(m.ctx, m.times.Handshake)
	defer cancel()
	if err := conn.HandshakeContext(ctx); err != nil {
		if errors.Is(err, io.EOF) {
			return nil, nil, errPortCheck
		}
		return nil, nil, err
	}

	state := conn.ConnectionState()
	return conn, &state, nil
}

// withProtocols adds the protocols of the peer port.
func withProtocols(cfg *tls.Config) *tls.Config {
	cfg = cfg.Clone()
	cfg.NextProtos = slices.Clone(cfg.NextProtos)
	for _, name := range []string{alpn, "http/1.1"} {
		if !slices.Contains(cfg.NextProtos, name) {
			cfg.NextProtos = append(cfg.NextProtos, name)
		}
	}
	return cfg
}

// noDelay disables Nagle's algorithm, because frames are written in one piece.
func noDelay(conn net.Conn) {
	if tcp, ok := conn.(*net.TCPConn); ok {
		tcp.SetNoDelay(true)
		tcp.SetKeepAlive(true)
		tcp.SetKeepAlivePeriod(15 * time.Second)
	}
}

func hostOf(conn net.Conn) string {
	host, _, err := net.SplitHostPort(conn.RemoteAddr().String())
	if err != nil {
		return conn.RemoteAddr().String()
	}
	return host
}

// halfOpen holds the accepted connections that have not sent a hello, oldest first. If there are too many,
// the oldest is closed, so that silent connections can neither exhaust memory nor keep members out.
type halfOpen struct {
	mu    sync.Mutex
	order list.List // of net.Conn
}

// add notes raw, and reports whether another connection was closed for it.
func (h *halfOpen) add(raw net.Conn) (element *list.Element, dropped bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.order.Len() >= descriptors.ProcessLimit().ForPeerHandshakes() {
		oldest, _ := h.order.Remove(h.order.Front()).(net.Conn)
		oldest.Close()
		dropped = true
	}
	return h.order.PushBack(raw), dropped
}

// remove forgets a connection; it returns false if that was closed for another one.
func (h *halfOpen) remove(element *list.Element) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	before := h.order.Len()
	h.order.Remove(element)
	return h.order.Len() < before
}

// warnUnidentified logs a failure of an unidentified connection, at most once a minute per key: such clients retry.
func (m *Mesh) warnUnidentified(msg, key, addr string, err error) {
	if m.unidentifiedLog.Due(key, time.Minute, time.Now()) {
		m.cfg.Log.Warn().Str("remote-addr", addr).Err(err).Msg(msg)
	}
}
