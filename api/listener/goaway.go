package listener

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"math/rand/v2"
	"net"
	"net/http"
	"sync"
	"time"

	"golang.org/x/net/http2"
)

// A connection is closed when its client's certificate expires, and no request should be running
// then. So the server first sends a GOAWAY. The client then makes its next requests on a new
// connection, where it presents its current certificate.

// minGoAwayLead is the minimum time between the GOAWAY and the expiry. It also limits how often a
// client reconnects that never renews its certificate.
const minGoAwayLead = time.Second

// goAwayTime returns when to send the GOAWAY on a connection that was opened now; the zero time
// means never. Clients renew a certificate when a third of its lifetime is left. So the GOAWAY
// comes soon after that, and again on later connections with the same certificate.
func goAwayTime(chain []*x509.Certificate, now time.Time) time.Time {
	if len(chain) == 0 {
		return time.Time{}
	}
	cert := chain[0]
	remaining := cert.NotAfter.Sub(now)
	lifetime := cert.NotAfter.Sub(cert.NotBefore)
	notice := min(lifetime*3/10, remaining/2)
	if notice < minGoAwayLead {
		return time.Time{}
	}
	return cert.NotAfter.Add(-notice + rand.N(notice/6)) // jitter, for clients that share a certificate
}

// goAwayConn is a connection above TLS to which gRPC's server writes. That server cannot close a
// single connection gracefully, so goAwayConn inserts a GOAWAY frame between two of its frames.
type goAwayConn struct {
	net.Conn

	mu     sync.Mutex
	frames frameTracker
	due    bool // send the GOAWAY after the current frame
}

// newGoAwayConn wraps c if its client needs a GOAWAY. t is the TLS connection of c.
func newGoAwayConn(c net.Conn, t *tls.Conn) net.Conn {
	now := time.Now()
	at := goAwayTime(stateOf(t).PeerCertificates, now)
	raw, ok := t.NetConn().(*conn)
	if !ok || at.IsZero() {
		return c
	}
	g := &goAwayConn{Conn: c}
	raw.goAway = time.AfterFunc(at.Sub(now), g.goAway)
	return g
}

func (g *goAwayConn) Write(b []byte) (int, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	n, err := g.Conn.Write(b)
	g.frames.observe(b[:n])
	if g.due && err == nil {
		g.sendGoAway()
	}
	return n, err
}

// goAway sends the GOAWAY, after the current frame if one is being written.
func (g *goAwayConn) goAway() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.due = true
	g.sendGoAway()
}

// sendGoAway sends the frame if a new frame may begin. After an error the next write fails too.
func (g *goAwayConn) sendGoAway() {
	if g.frames.atBoundary() {
		g.due = false
		// With the highest possible stream ID, the frame refuses no request in flight.
		_ = http2.NewFramer(g.Conn, nil).WriteGoAway(1<<31-1, http2.ErrCodeNo, nil)
	}
}

// frameHeaderLen is the size of an HTTP/2 frame header: length (3 bytes), type, flags and stream ID (4 bytes).
const frameHeaderLen = 9

// frameTracker follows everything written to a connection, to know where frames end.
type frameTracker struct {
	header        [frameHeaderLen]byte
	headerLen     int  // bytes of the header so far
	remaining     int  // bytes of the payload still to come
	inHeaderBlock bool // a header block continues in the next frame

	goAway []byte // the payload of the last GOAWAY frame
}

func (f *frameTracker) observe(b []byte) {
	for len(b) > 0 {
		if f.remaining > 0 {
			n := min(f.remaining, len(b))
			if http2.FrameType(f.header[3]) == http2.FrameGoAway {
				f.goAway = append(f.goAway, b[:n]...)
			}
			f.remaining -= n
			b = b[n:]
			continue
		}

		n := copy(f.header[f.headerLen:], b)
		f.headerLen += n
		b = b[n:]
		if f.headerLen < frameHeaderLen {
			return
		}

		f.headerLen = 0
		f.remaining = int(f.header[0])<<16 | int(f.header[1])<<8 | int(f.header[2])
		switch http2.FrameType(f.header[3]) {
		case http2.FrameGoAway:
			f.goAway = nil
		case http2.FrameHeaders, http2.FramePushPromise, http2.FrameContinuation:
			f.inHeaderBlock = http2.Flags(f.header[4])&http2.FlagHeadersEndHeaders == 0 // the flag is the same bit in all these frames
		}
	}
}

// atBoundary reports whether any frame may come next.
func (f *frameTracker) atBoundary() bool {
	return f.headerLen == 0 && f.remaining == 0 && !f.inHeaderBlock
}

// httpConn is the TLS state of a connection of net/http's server, and its own context key.
type httpConn struct {
	raw      *conn
	state    *tls.ConnectionState // nil for plaintext
	goAwayAt time.Time
}

// ConfigureHTTP prepares a server for the connections of Mux.HTTP. Its Handler must be set.
//
// net/http believes that a replayConn has no TLS, so requests get the state from their context.
// Once a GOAWAY is due, a response closes its connection, by a header or a frame. A WebSocket
// stays open.
func ConfigureHTTP(s *http.Server) {
	s.Protocols = new(http.Protocols)
	s.Protocols.SetHTTP1(true)
	s.Protocols.SetHTTP2(true)
	s.Protocols.SetUnencryptedHTTP2(true) // also for h2-only connections, whose TLS net/http does not see

	s.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		h := httpConn{raw: underlyingConn(c)}
		if r, replayed := c.(*replayConn); replayed {
			c = r.Conn
		}
		if t, ok := c.(*tls.Conn); ok {
			h.state = new(stateOf(t))
			h.goAwayAt = goAwayTime(h.state.PeerCertificates, time.Now())
		}
		return context.WithValue(ctx, httpConn{}, h)
	}

	next := s.Handler
	s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h, _ := r.Context().Value(httpConn{}).(httpConn)
		if h.raw != nil && h.raw.old != nil && !isHealthCheck(r) {
			h.raw.track()
		}
		if h.state != nil {
			r.TLS = h.state
		}
		if !h.goAwayAt.IsZero() && !time.Now().Before(h.goAwayAt) && r.Header.Get("Upgrade") == "" {
			w.Header().Set("Connection", "close")
		}
		next.ServeHTTP(w, r)
	})
}
