package jsongateway

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coder/websocket"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

// bearer is the subprotocol in which a page sends its token, because pages cannot set headers
// of a WebSocket: new WebSocket(url, ["Bearer", token]).
const bearer = "Bearer"

func isWebSocket(r *http.Request) bool {
	return strings.EqualFold(r.Header.Get("Upgrade"), "websocket")
}

// bidirectional reports whether calls of a route take one message after the other.
func bidirectional(path string) bool { return path == "/v3/watch" || path == "/v3/lease/keepalive" }

// webSocket carries one call. Each message of the client is one JSON message, and each line of
// the response becomes one message to the client. To the gateway's routes it is the body of the
// request and the writer of the response.
type webSocket struct {
	conn          *websocket.Conn
	limits        limits
	gatewayCtx    context.Context
	ctx           context.Context // of the call
	cancel        func()
	singleMessage bool        // the call takes one message
	started       atomic.Bool // the first message has arrived

	message      io.Reader   // the message being read; nil between messages
	messageTimer *time.Timer // cancels the call if a message takes too long

	header http.Header
	line   []byte // part of a line that is not complete yet
}

// serveWebSocket serves a call. Guard has checked its origin. The limits of size and time
// are those of other requests.
func (g *Gateway) serveWebSocket(w http.ResponseWriter, r *http.Request) {
	conn, err := websocket.Accept(w, r, &websocket.AcceptOptions{
		InsecureSkipVerify: true, // of the origin, which --cors decides
		Subprotocols:       []string{bearer}, CompressionMode: websocket.CompressionDisabled,
	})
	if err != nil {
		return // Accept has responded to the client
	}
	defer func() { _ = conn.CloseNow() }()
	conn.SetReadLimit(g.limits.size)

	ticket, finish := g.callers.register(r)
	defer finish()
	ctx, cancel := context.WithCancel(g.ctx)
	defer cancel()

	s := &webSocket{conn: conn, limits: g.limits, gatewayCtx: g.ctx, ctx: ctx, cancel: cancel, singleMessage: !bidirectional(r.URL.Path), header: http.Header{}}
	s.messageTimer = time.AfterFunc(messagePauses*s.limits.pause, cancel)
	defer s.messageTimer.Stop()

	q := g.newRequests(ctx, cancel, r, s)
	defer context.AfterFunc(g.draining, func() { s.cancelIfIdle(q) })()
	g.running.Go(func() { s.ping(g.opts.PingInterval) })

	call := r.Clone(context.WithValue(ctx, inboundKey{}, inbound{ticket: ticket, requests: q}))
	call.Method = http.MethodPost
	call.Body = q
	call.ContentLength = -1
	call.Header.Set("Content-Type", "application/json")
	if token := tokenOf(r); token != "" {
		call.Header.Set("Authorization", bearer+" "+token)
	}

	g.mux.ServeHTTP(s, call)
	s.send(s.line)
	_ = conn.Close(websocket.StatusNormalClosure, "")
}

// tokenOf returns the token that follows bearer in the subprotocols.
func tokenOf(r *http.Request) string {
	name, token, _ := strings.Cut(r.Header.Get("Sec-Websocket-Protocol"), ",")
	if strings.TrimSpace(name) != bearer {
		return ""
	}
	return strings.TrimSpace(token)
}

// cancelIfIdle cancels the call if no message has arrived. A stream can decode and serve its first message before
// it has read the end of that message from the WebSocket.
func (s *webSocket) cancelIfIdle(q *requests) {
	if !s.started.Load() && !q.started.Load() {
		s.cancel()
	}
}

// ping checks that the client is still connected. It returns when the call ends.
func (s *webSocket) ping(every time.Duration) {
	for range wait.Every(s.ctx, every) {
		ctx, cancel := context.WithTimeout(s.ctx, every)
		err := s.conn.Ping(ctx)
		cancel()
		if err != nil {
			s.cancel()
			return
		}
	}
}

// Read reads the client's messages. If the client disconnects, it cancels the call. The gateway
// must not take that for a truncated body and complain.
func (s *webSocket) Read(p []byte) (int, error) {
	if s.singleMessage && s.started.Load() {
		return 0, io.EOF
	}
	n, err := s.receive(p)
	if err != nil {
		s.cancel()
		return 0, io.EOF
	}
	return n, nil
}

// receive reads a part of a message. The first message, and the rest of a message that has begun,
// must arrive within the time for a message. There is no limit for the beginning of later
// messages.
func (s *webSocket) receive(p []byte) (int, error) {
	if s.message == nil {
		_, r, err := s.conn.Reader(s.ctx)
		if err != nil {
			return 0, err
		}
		s.message = r
		s.messageTimer.Reset(messagePauses * s.limits.pause)
	}

	n, err := s.message.Read(p)
	if err != io.EOF { //nolint:errorlint // a wrapped EOF is the end of the connection, not of the message
		return n, err
	}

	s.message = nil
	s.messageTimer.Stop()
	s.started.Store(true)
	if s.singleMessage { // from here on the client only matters when it disconnects
		context.AfterFunc(s.conn.CloseRead(s.ctx), s.cancel)
	}
	return n + copy(p[n:], "\n"), nil
}

// next does nothing, because the limits apply to the messages of the WebSocket.
func (s *webSocket) next() {}

func (s *webSocket) withoutDeadline(wait func() error) error {
	if s.messageTimer.Stop() {
		defer s.messageTimer.Reset(messagePauses * s.limits.pause)
	}
	return wait()
}

func (s *webSocket) Close() error { return nil }

// Header and WriteHeader are required of an http.ResponseWriter. A WebSocket has neither.
func (s *webSocket) Header() http.Header { return s.header }

func (s *webSocket) WriteHeader(int) {}

// Write sends each complete line. It never fails: if the client does not read a line, the call
// is canceled.
func (s *webSocket) Write(p []byte) (int, error) {
	n := len(p)
	for {
		line, rest, ended := bytes.Cut(p, []byte{'\n'})
		s.line = append(s.line, line...)
		if !ended {
			return n, nil
		}
		s.send(s.line)
		s.line = nil // an idle stream must not keep the memory of its largest message
		p = rest
	}
}

func (s *webSocket) Flush() {}

// send sends one message. The time limit depends on its size.
func (s *webSocket) send(message []byte) {
	if len(message) == 0 {
		return
	}
	allowed := time.Duration(1+len(message)/responseChunk) * s.limits.response
	ctx, cancel := context.WithTimeout(s.gatewayCtx, allowed)
	defer cancel()
	if err := s.conn.Write(ctx, websocket.MessageText, message); err != nil {
		s.cancel()
	}
}
