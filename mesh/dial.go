package mesh

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"path"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

// dialLoop keeps a connection to a peer open until ctx ends. It does not close the last
// one: the next loop, which has other URLs, replaces it.
//
// A first start needs the connections of both directions, so a pause ends when the peer connects. That happens only
// once, and only before the first successful dial. Otherwise, two members whose connections keep breaking would wake
// each other without any backoff.
func (p *Peer) dialLoop(ctx context.Context, urls []string) {
	retry := wait.Backoff{Min: p.mesh.times.Backoff, Max: maxBackoff}
	appeared := p.appeared
	for attempt := 0; ctx.Err() == nil; attempt++ {
		err := errors.New("it has no peer URLs")
		var target string
		if len(urls) > 0 {
			var s *session
			target = urls[attempt%len(urls)]
			s, err = p.mesh.dial(ctx, p, target)
			if err == nil || p.mesh.isConfiguredAddr(p.id, target) {
				p.recordDial(err)
			} else { // a copy may have answered
				err = makeRemovalTransient(err)
			}
			if err == nil {
				retry.Reset()
				appeared = nil
				if s.awaitClose(ctx) {
					attempt-- // the same URL, which is known to answer
					continue
				}
			} else {
				err = fmt.Errorf("dial %s: %w", target, err)
			}
		}

		if ctx.Err() != nil {
			return
		}
		pause := retry.Next()
		if err != nil { // a closed session has already recorded its cause
			p.recordFailure(err)
			if errors.Is(err, ErrRemoved) {
				pause = p.mesh.times.Removed
			}
			if !p.wasReached(err) {
				p.dialHints(ctx, target, failedAddr(err))
			}
		}
		select {
		case <-appeared:
			appeared = nil
		case <-time.After(wait.Jitter(pause)):
		case <-ctx.Done():
		}
	}
}

// awaitClose waits until a dialled session has ended or ctx ends. It returns true earlier
// when it is time to dial the connection that replaces it. It replaces an old session itself, once the
// peer accepts the main settings.
func (s *session) awaitClose(ctx context.Context) bool {
	var renew <-chan time.Time
	if !s.renewAt.IsZero() {
		timer := time.NewTimer(time.Until(s.renewAt))
		defer timer.Stop()
		renew = timer.C
	}

	var retry <-chan time.Time
	if s.old {
		retry = time.Tick(s.mesh.cfg.Old.Retry)
	}

	for {
		select {
		case <-retry:
			if next, err := s.mesh.dialWith(ctx, s.peer, s.target, mainTLS); err == nil {
				return next.awaitClose(ctx)
			}
		case <-renew:
			return true
		case <-s.detached:
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// errPlaintext: a member that uses TLS sends nothing to an http URL, where anybody could respond.
var errPlaintext = errors.New("its peer URL uses http, but this member requires TLS for peers; set an https URL (conclave member update)")

// A transport selects the settings for one dial.
type transport int

const (
	byScheme     transport = iota // Config.ClientTLS for an https URL, and otherwise plaintext
	mainTLS                       // Config.ClientTLS for any URL
	oldTransport                  // like byScheme, with Config.Old
)

// dial opens a session with a peer at one of its URLs, and starts it.
func (m *Mesh) dial(ctx context.Context, p *Peer, target string) (*session, error) {
	if m.cfg.Old != nil {
		return m.dialWithFallback(ctx, p, target)
	}
	return m.dialWith(ctx, p, target, byScheme)
}

// dialTLSConfig returns nil for plaintext. secure says that the URL requires TLS.
func (m *Mesh) dialTLSConfig(peer uint64, secure bool, via transport) (*tls.Config, error) {
	if !secure && via != mainTLS {
		if m.cfg.Plaintext != nil && !m.cfg.Plaintext(peer) {
			return nil, errPlaintext
		}
		return nil, nil
	}
	settings := m.cfg.ClientTLS
	if via == oldTransport {
		settings = m.cfg.Old.ClientTLS
	}
	if settings == nil {
		return nil, errors.New("no peer certificate is configured for an https URL")
	}
	return settings(peer), nil
}

func (m *Mesh) dialWith(ctx context.Context, p *Peer, target string, via transport) (*session, error) {
	connect := func(ctx context.Context, network, addr string) (net.Conn, error) {
		stop := p.dialHintsInBackground(ctx, target)
		defer stop()
		return m.cfg.Dial(ctx, network, addr)
	}
	return m.dialControl(ctx, p, dialPlan{target: target, via: via, connect: connect})
}

type dialFunc func(ctx context.Context, network, addr string) (net.Conn, error)

// A dialPlan says how to open one connection. TLS verifies target, wherever connect leads.
type dialPlan struct {
	target  string
	via     transport
	connect dialFunc
	hint    Hint
	control *session // nil unless the connection is a bulk connection
}

// dialControl opens a control connection and starts it. Its bulk connection follows in the background.
func (m *Mesh) dialControl(ctx context.Context, p *Peer, plan dialPlan) (*session, error) {
	s, err := m.dialSession(ctx, p, plan)
	if err != nil {
		return nil, err
	}

	m.wg.Go(s.run)
	m.wg.Go(func() { s.dialBulkLoop(plan.via) })
	return s, nil
}

// dialSession opens and attaches a session, which the caller must run.
func (m *Mesh) dialSession(ctx context.Context, p *Peer, plan dialPlan) (*session, error) {
	ctx, cancel := context.WithTimeout(ctx, m.times.Handshake)
	defer cancel()

	network, addr, secure, err := parsePeerURL(plan.target)
	if err != nil {
		return nil, err
	}
	settings, err := m.dialTLSConfig(p.id, secure, plan.via)
	if err != nil {
		return nil, err
	}

	raw, err := plan.connect(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	noDelay(raw)
	raw = newDirectConn(raw)

	s, h, err := m.openSession(ctx, raw, settings, p, addr, plan)
	if err == nil {
		s.target = plan.target
		s.renewAt = renewalTime(time.Now(), h, m.times.Renewal)
		s.hint = plan.hint
		err = m.attach(s, h, false)
	}
	if err != nil {
		raw.Close()
		m.old.remove(raw)
		return nil, handshakeError{err}
	}
	return s, nil
}

// renewalTime returns when a connection must be replaced, so that a new one is ready when the earlier of its two
// certificates expires. Zero means never. That includes a certificate that expires within a second, because a
// replacement would already be in use.
func renewalTime(now time.Time, h handshake, maxLead time.Duration) time.Time {
	earliestExpiry := h.peerExpiry
	if earliestExpiry.IsZero() || (!h.localExpiry.IsZero() && h.localExpiry.Before(earliestExpiry)) {
		earliestExpiry = h.localExpiry
	}
	remaining := earliestExpiry.Sub(now)
	if earliestExpiry.IsZero() || remaining < time.Second {
		return time.Time{}
	}
	return earliestExpiry.Add(-min(remaining/4, maxLead))
}

// openSession makes a dialled connection a session that can be attached.
func (m *Mesh) openSession(ctx context.Context, raw net.Conn, settings *tls.Config, p *Peer, addr string, plan dialPlan) (*session, handshake, error) {
	old := plan.via == oldTransport
	if old {
		if err := m.old.add(raw); err != nil {
			return nil, handshake{}, err
		}
	}

	stop := context.AfterFunc(ctx, func() { raw.Close() })
	defer stop()
	deadline, _ := ctx.Deadline()
	raw.SetDeadline(deadline)

	conn := raw
	var state *tls.ConnectionState
	if settings != nil {
		tlsConn := tls.Client(raw, clientTLSConfig(settings, addr))
		if err := tlsConn.HandshakeContext(ctx); err != nil {
			if errors.Is(err, io.EOF) {
				return nil, handshake{}, errors.New("closed by the peer during the TLS handshake; check whether the peer listens on http")
			}
			return nil, handshake{}, err
		}
		negotiated := tlsConn.ConnectionState()
		if negotiated.NegotiatedProtocol != alpn {
			return nil, handshake{}, errProtocol
		}
		conn = tlsConn
		state = &negotiated
	}

	s := newSession(m, raw, conn, nil)
	s.old = old
	s.control = plan.control
	s.br = newFrameReader(s.conn)
	h, err := m.sendHello(s, s.mainState(state), p)
	if err != nil {
		if settings == nil && errors.Is(err, io.EOF) {
			return nil, handshake{}, errors.New("closed by the peer before the handshake; check whether the peer listens on https")
		}
		return nil, handshake{}, err
	}

	if !stop() {
		return nil, handshake{}, ctx.Err()
	}
	raw.SetDeadline(time.Time{})
	h.peerExpiry = expiry(state)
	h.peerCerts = peerCertificates(state)
	return s, h, nil
}

func clientTLSConfig(settings *tls.Config, addr string) *tls.Config {
	settings = settings.Clone()
	settings.NextProtos = append([]string{alpn}, settings.NextProtos...)
	if settings.ServerName == "" {
		settings.ServerName = addr
		if strings.Contains(addr, "/") { // a socket file
			settings.ServerName, _, _ = strings.Cut(path.Base(addr), ":")
		} else if host, _, err := net.SplitHostPort(addr); err == nil {
			settings.ServerName = host
		}
	}
	return settings
}

// parsePeerURL reads a peer URL.
func parsePeerURL(target string) (network, addr string, secure bool, err error) {
	u, err := url.Parse(target)
	if err != nil {
		return "", "", false, fmt.Errorf("peer URL: %w", err)
	}
	switch u.Scheme {
	case "http", "https":
		if u.Port() == "" {
			return "", "", false, fmt.Errorf("peer URL %q has no port", target)
		}
		return "tcp", u.Host, u.Scheme == "https", nil
	case "unix", "unixs":
		return "unix", u.Host + u.Path, u.Scheme == "unixs", nil
	default:
		return "", "", false, fmt.Errorf("peer URL %q: the scheme must be http or https", target)
	}
}
