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
func (p *Peer) dialLoop(ctx context.Context, urls []string) {
	retry := wait.Backoff{Min: p.mesh.times.Backoff, Max: maxBackoff}
	for attempt := 0; ctx.Err() == nil; attempt++ {
		err := errors.New("it has no peer URLs")
		if len(urls) > 0 {
			var s *session
			target := urls[attempt%len(urls)]
			s, err = p.mesh.dial(ctx, p, target)
			if err == nil || p.mesh.isNamed(p.id, target) {
				p.noteDial(err)
			} else { // a copy may have answered
				err = discountRemoval(err)
			}
			if err == nil {
				retry.Reset()
				if s.awaitEnd(ctx) {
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
			p.noteFailure(err)
			if errors.Is(err, ErrRemoved) {
				pause = p.mesh.times.Removed
			}
		}
		wait.For(ctx, wait.Jitter(pause))
	}
}

// awaitEnd waits until a dialled session has ended or ctx ends. It returns true earlier
// when it is time to dial the connection that replaces it.
func (s *session) awaitEnd(ctx context.Context) bool {
	var due <-chan time.Time
	if !s.renewAt.IsZero() {
		timer := time.NewTimer(time.Until(s.renewAt))
		defer timer.Stop()
		due = timer.C
	}
	select {
	case <-due:
		return true
	case <-s.ended:
	case <-ctx.Done():
	}
	return false
}

// errPlaintext: a member that uses TLS sends nothing to an http URL, where anybody could respond.
var errPlaintext = errors.New("its peer URL uses http, but this member requires TLS for peers; set an https URL (conclave member update)")

// dial opens a session with a peer at one of its URLs, and starts it.
func (m *Mesh) dial(ctx context.Context, p *Peer, target string) (*session, error) {
	ctx, cancel := context.WithTimeout(ctx, m.times.Handshake)
	defer cancel()
	network, addr, secure, err := dialTarget(target)
	if err != nil {
		return nil, err
	}
	if !secure && m.cfg.Plaintext != nil && !m.cfg.Plaintext(p.id) {
		return nil, errPlaintext
	}
	var settings *tls.Config
	if secure {
		if m.cfg.ClientTLS == nil {
			return nil, errors.New("no peer certificate is configured for an https URL")
		}
		settings = m.cfg.ClientTLS(p.id)
	}
	raw, err := m.cfg.Dial(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	s, h, err := m.openSession(ctx, raw, settings, p, addr)
	if err == nil {
		s.target, s.renewAt = target, renewal(time.Now(), h, m.times.Renewal)
		err = m.attach(s, h, false)
	}
	if err != nil {
		raw.Close()
		return nil, handshakeError{err}
	}
	m.wg.Go(s.run)
	return s, nil
}

// renewal returns when a connection must be replaced, so that a new one is ready when the earlier of its two
// certificates expires. Zero means never. That includes a certificate that expires within a second, because a
// replacement would already be in use.
func renewal(now time.Time, h handshake, before time.Duration) time.Time {
	end := h.expires
	if end.IsZero() || !h.ends.IsZero() && h.ends.Before(end) {
		end = h.ends
	}
	left := end.Sub(now)
	if end.IsZero() || left < time.Second {
		return time.Time{}
	}
	return end.Add(-min(left/4, before))
}

// openSession makes a dialled connection a session that can be attached.
func (m *Mesh) openSession(ctx context.Context, raw net.Conn, settings *tls.Config, p *Peer, addr string) (*session, handshake, error) {
	noDelay(raw)
	raw = newDirectConn(raw)
	stop := context.AfterFunc(ctx, func() { raw.Close() })
	defer stop()
	deadline, _ := ctx.Deadline()
	raw.SetDeadline(deadline)
	conn := raw
	var state *tls.ConnectionState
	if settings != nil {
		secured := tls.Client(raw, clientSettings(settings, addr))
		if err := secured.HandshakeContext(ctx); err != nil {
			if errors.Is(err, io.EOF) {
				return nil, handshake{}, errors.New("closed by the peer during the TLS handshake; check whether the peer listens on http")
			}
			return nil, handshake{}, err
		}
		now := secured.ConnectionState()
		if now.NegotiatedProtocol != ALPN {
			return nil, handshake{}, errProtocol
		}
		conn, state = secured, &now
	}
	s := newSession(m, raw, conn, nil)
	s.br = newFrameReader(s.conn)
	h, err := m.sendHello(s.conn, s.br, state, p.id, p.hasOutbound())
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
	return s, h, nil
}

func clientSettings(settings *tls.Config, addr string) *tls.Config {
	settings = settings.Clone()
	settings.NextProtos = []string{ALPN}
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

// dialTarget reads a peer URL.
func dialTarget(target string) (network, addr string, secure bool, err error) {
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
