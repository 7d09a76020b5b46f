package mesh

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"
)

// OldTransport is how a member talks to the peers that do not have its main TLS settings yet. The two are never
// merged: one of them verifies a connection, with all of its checks. Config.PeerID, Config.Refusal and
// Config.Revoked do not apply to old connections, and their HTTP requests have no TLS state.
type OldTransport struct {
	// ServerTLS, ClientTLS and Revoked are as in Config.
	ServerTLS func() *tls.Config
	ClientTLS func(peer uint64) *tls.Config
	Revoked   func(shown []*x509.Certificate) error
	// Marker is the protocol (ALPN) that a dialer offers to get the main settings. It is never negotiated.
	Marker string
	// Retry is how often the main settings are tried for a peer that has an old session. It must be positive.
	Retry time.Duration
}

var errOldClosed = errors.New("this member no longer uses its old peer transport")

// CloseOld ends the use of Config.Old permanently. Every old connection is closed when it returns.
func (m *Mesh) CloseOld() { m.old.close() }

// Proved reports whether a peer has a session that the main TLS settings have verified.
func (m *Mesh) Proved(id uint64) bool {
	p := m.Peer(id)
	if p == nil {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	proves := func(s *session) bool { return s != nil && !s.old && len(s.peerCerts) > 0 }
	return proves(p.in) || proves(p.out)
}

func (m *Mesh) usesOld() bool { return m.cfg.Old != nil && !m.old.isClosed() }

// dialWithFallback dials with the main settings, whatever the scheme of target. It falls back to the old transport if
// a process responds, but opens no session.
func (m *Mesh) dialWithFallback(ctx context.Context, p *Peer, target string) (*session, error) {
	s, mainErr := m.dialWith(ctx, p, target, mainTLS)
	if !errors.Is(mainErr, ErrHandshake) || !m.usesOld() {
		return s, mainErr
	}
	s, err := m.dialWith(ctx, p, target, oldTransport)
	if errors.Is(err, ErrHandshake) {
		err = fmt.Errorf("%w (with the cluster secret: %s)", err, stableText(mainErr))
	}
	return s, err
}

// tlsHandshakeRecord is the first byte of a TLS connection (RFC 8446, section 5.1).
const tlsHandshakeRecord = 22

// acceptWithFallback is serverTLS for a member that also accepts its old transport.
func (m *Mesh) acceptWithFallback(raw net.Conn) (conn net.Conn, state *tls.ConnectionState, old bool, err error) {
	if m.cfg.Old.ServerTLS == nil {
		first := make([]byte, 1)
		if _, err := io.ReadFull(raw, first); err != nil {
			return nil, nil, false, errPortCheck
		}
		raw = &peekedConn{Conn: raw, r: io.MultiReader(bytes.NewReader(first), raw)}
		if first[0] != tlsHandshakeRecord {
			return raw, nil, true, nil
		}
	}

	either := m.cfg.ServerTLS().Clone()
	either.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		old = !slices.Contains(hello.SupportedProtos, m.cfg.Old.Marker)
		switch {
		case !old:
			return tlsConfigFor(m.cfg.ServerTLS(), hello)
		case m.cfg.Old.ServerTLS == nil:
			return nil, errors.New("the other side uses TLS without --adopt-ca, but this cluster still uses plaintext")
		}
		return tlsConfigFor(m.cfg.Old.ServerTLS(), hello)
	}

	conn, state, err = m.acceptTLS(raw, either)
	return conn, state, old, err
}

// tlsConfigFor applies cfg.GetConfigForClient, which crypto/tls calls only on the outermost settings.
func tlsConfigFor(cfg *tls.Config, hello *tls.ClientHelloInfo) (*tls.Config, error) {
	if cfg.GetConfigForClient != nil {
		chosen, err := cfg.GetConfigForClient(hello)
		if err != nil {
			return nil, err
		}
		if chosen != nil {
			cfg = chosen
		}
	}
	cfg = cfg.Clone()
	cfg.SessionTicketsDisabled = true // a ticket of one transport must not open the other
	return cfg, nil
}

// peekedConn reads from r, which begins with the bytes that were already read from the connection.
type peekedConn struct {
	net.Conn
	r io.Reader
}

func (c *peekedConn) Read(p []byte) (int, error) { return c.r.Read(p) }

// oldSockets are the open connections of the old transport. Each is added before it carries a hello or a request.
type oldSockets struct {
	mu     sync.Mutex
	closed bool
	open   map[net.Conn]struct{}
}

func (o *oldSockets) add(raw net.Conn) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed {
		return errOldClosed
	}
	if o.open == nil {
		o.open = map[net.Conn]struct{}{}
	}
	o.open[raw] = struct{}{}
	return nil
}

// remove forgets a connection that will not be used again. It ignores one that was never added.
func (o *oldSockets) remove(raw net.Conn) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.open, raw)
}

func (o *oldSockets) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for raw := range o.open {
		raw.Close()
	}
	o.closed = true
	o.open = nil
}

func (o *oldSockets) isClosed() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.closed
}

// mainState returns the TLS state that Config.PeerID and Config.Refusal must check, or nil.
func (s *session) mainState(state *tls.ConnectionState) *tls.ConnectionState {
	if s.old {
		return nil
	}
	return state
}

// checkRevoked asks the transport that has verified the peer's certificate.
func (s *session) checkRevoked() error {
	revoked := s.mesh.cfg.Revoked
	if s.old {
		revoked = s.mesh.cfg.Old.Revoked
	}
	if revoked == nil || len(s.peerCerts) == 0 {
		return nil
	}
	return revoked(s.peerCerts)
}
