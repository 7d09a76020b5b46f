package mesh

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"log"
	"maps"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/descriptors"
)

// httpServer serves the connections to the peer port that speak HTTP/1.
type httpServer struct {
	mesh   *Mesh
	server *http.Server
	ln     *httpListener
	open   sync.WaitGroup // connections
	count  atomic.Int32
}

type tlsStateKey struct{}

func newHTTPServer(m *Mesh) *httpServer {
	if m.cfg.HTTP == nil {
		return &httpServer{mesh: m}
	}

	w := &httpServer{mesh: m, ln: &httpListener{conns: make(chan net.Conn), done: make(chan struct{})}}
	w.server = &http.Server{
		Handler:           http.HandlerFunc(w.serveRequest),
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       30 * time.Second,
		WriteTimeout:      30 * time.Second,
		IdleTimeout:       30 * time.Second,
		MaxHeaderBytes:    16 << 10,
		ErrorLog:          log.New(errorLog{m.cfg.Log}, "", 0),
		ConnContext: func(ctx context.Context, conn net.Conn) context.Context {
			return context.WithValue(ctx, tlsStateKey{}, conn.(*httpConn).state)
		},
		ConnState: w.countConn,
	}

	m.wg.Go(func() { _ = w.server.Serve(w.ln) })
	return w
}

// isHTTP reports whether a connection that begins with first speaks HTTP. One that was
// negotiated for sessions does not.
func (w *httpServer) isHTTP(first byte, state *tls.ConnectionState) bool {
	// An HTTP method begins with an upper-case letter; peerMagic begins with a zero byte.
	if w.server == nil || first < 'A' || first > 'Z' {
		return false
	}
	return state == nil || state.NegotiatedProtocol != alpn
}

// serve passes conn to the HTTP server, or closes it if the connection limit is reached.
func (w *httpServer) serve(conn net.Conn) {
	if int(w.count.Load()) >= descriptors.ProcessLimit().ForMinorPort() {
		conn.Close()
		return
	}
	select {
	case w.ln.conns <- conn:
	case <-w.ln.done:
		conn.Close()
	}
}

func (w *httpServer) serveRequest(rw http.ResponseWriter, req *http.Request) {
	maps.Copy(rw.Header(), w.mesh.cfg.HTTPHeader.Clone())
	if state, _ := req.Context().Value(tlsStateKey{}).(*tls.ConnectionState); state != nil {
		req.TLS = state
		if w.mesh.cfg.Refusal != nil {
			// A member that is not in the table yet may ask for the members: that is how
			// it joins.
			if err := w.mesh.cfg.Refusal(*state); err != nil && !errors.Is(err, ErrNotMember) {
				http.Error(rw, err.Error(), http.StatusForbidden)
				return
			}
		}
	}
	w.mesh.cfg.HTTP.ServeHTTP(rw, req)
}

func (w *httpServer) countConn(_ net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew:
		w.open.Add(1)
		w.count.Add(1)
	case http.StateClosed, http.StateHijacked:
		w.count.Add(-1)
		w.open.Done()
	}
}

// close ends all connections and waits for their goroutines.
func (w *httpServer) close() {
	if w.server == nil {
		return
	}
	_ = w.ln.Close()
	ctx, cancel := context.WithTimeout(context.Background(), closeFlushTimeout)
	defer cancel()
	if w.server.Shutdown(ctx) != nil {
		_ = w.server.Close()
	}
	w.open.Wait()
}

// errorLog logs the errors of net/http.
type errorLog struct{ log zerolog.Logger }

func (w errorLog) Write(p []byte) (int, error) {
	w.log.Warn().Msg(strings.TrimSpace(string(p)))
	return len(p), nil
}

// httpListener hands accepted connections to the HTTP server.
type httpListener struct {
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
}

func (l *httpListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

func (l *httpListener) Close() error {
	l.once.Do(func() { close(l.done) })
	return nil
}

func (l *httpListener) Addr() net.Addr { return &net.TCPAddr{} }

// httpConn reads from r, which has already buffered the first byte.
type httpConn struct {
	net.Conn
	r      *bufio.Reader
	state  *tls.ConnectionState
	closed func()
}

func (c *httpConn) Read(p []byte) (int, error) { return c.r.Read(p) }

func (c *httpConn) Close() error {
	defer c.closed()
	return c.Conn.Close()
}
