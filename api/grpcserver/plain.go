package grpcserver

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
)

// A reverse proxy sends the requests of all its clients on the same connections, so a health check or a
// JSON request may follow a gRPC call. Such a plain request is a stream whose handler is an http.Handler.

var errBodyLength = errors.New("the length of the request body differs from its Content-Length")

// An exchange is a plain request as its handler sees it: the body, and the writer of the response.
type exchange struct {
	s       *stream
	header  http.Header
	written http.Header // the header when the status was set; nil before
	code    int
	started bool // the header was sent
	head    bool // the method is HEAD

	// Under conn.mu.
	length          int64 // bytes of the body that are still to come; negative: unknown
	hasLength       bool  // the request has a Content-Length
	expectsContinue bool  // the client waits for 100 Continue
	closed          bool
	readDeadline    time.Time
	readTimer       *time.Timer
}

func (s *stream) servePlain() {
	x := &exchange{s: s, header: make(http.Header), head: s.request.plain.method == http.MethodHead}
	defer func() {
		_ = x.Close()
		if v := recover(); v != nil {
			_ = s.conn.reset(s.id, http2.ErrCodeInternal) // as in net/http, only this request fails
			if err, _ := v.(error); !errors.Is(err, http.ErrAbortHandler) && s.conn.opts.Panicked != nil {
				s.conn.opts.Panicked(v)
			}
		}
	}()

	if r, err := x.request(); err != nil {
		http.Error(x, "Bad Request", http.StatusBadRequest)
	} else {
		s.conn.httpHandler.ServeHTTP(x, r)
	}
	x.start(nil)

	var trailers []byte
	for name, values := range x.header {
		if name, ok := strings.CutPrefix(name, http.TrailerPrefix); ok || slices.Contains(x.written["Trailer"], name) {
			trailers = plainFields(trailers, http.Header{name: values})
		}
	}

	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	s.trailers = trailers
}

func (x *exchange) request() (*http.Request, error) {
	s := x.s
	p := x.s.request.plain
	u, err := url.ParseRequestURI(p.path)
	if err != nil {
		return nil, err
	}

	r := &http.Request{
		Method: p.method, URL: u, RequestURI: p.path, Host: p.authority, Proto: "HTTP/2.0", ProtoMajor: 2,
		Header: make(http.Header), Body: x, ContentLength: -1, RemoteAddr: s.conn.net.RemoteAddr().String(),
	}
	for _, f := range s.request.fields {
		if !f.IsPseudo() && f.Name != "host" {
			r.Header.Add(f.Name, f.Value)
		}
	}

	if length := r.Header.Get("Content-Length"); length != "" {
		n, err := strconv.ParseUint(length, 10, 63)
		if err != nil {
			return nil, err
		}
		r.ContentLength = int64(n)
	}

	if client, ok := peer.FromContext(s.conn.baseCtx); ok {
		if tlsInfo, ok := client.AuthInfo.(credentials.TLSInfo); ok {
			r.TLS = &tlsInfo.State
		}
	}

	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	if s.halfClosed && len(s.in) == 0 && r.ContentLength <= 0 {
		r.Body = http.NoBody
		r.ContentLength = 0
	}
	x.length = r.ContentLength
	x.hasLength = r.ContentLength >= 0
	x.expectsContinue = strings.EqualFold(r.Header.Get("Expect"), "100-continue")
	return r.WithContext(context.WithValue(s.call, http.LocalAddrContextKey, s.conn.net.LocalAddr())), nil
}

func (x *exchange) Read(p []byte) (int, error) {
	for {
		n, err := x.take(p)
		if n > 0 || err != nil || len(p) == 0 {
			return n, err
		}
		if x.s.await(x.s.readable) != nil {
			return 0, x.s.Err()
		}
	}
}

// take reads buffered bytes of the body without blocking. It returns 0, nil if the caller must wait for more.
func (x *exchange) take(p []byte) (int, error) {
	s := x.s
	c := x.s.conn
	c.mu.Lock()
	defer c.mu.Unlock()

	if x.closed {
		return 0, http.ErrBodyReadAfterClose
	}
	if x.expectsContinue && !s.headersSent && s.isOpen() {
		x.expectsContinue = false
		c.out = appendHeaders(c.out, s.id, httpStatus(c.headerEncoder.begin(nil), http.StatusContinue), c.maxFrameSize, false)
		c.flushSoon()
	}

	n := copy(p, s.in)
	s.consume(n)
	if s.releaseWindow(len(s.in)) {
		c.flushSoon()
	}

	x.length -= int64(n)
	atEOF := s.halfClosed && len(s.in) == 0
	truncated := atEOF && x.length > 0
	switch {
	case x.hasLength && (x.length < 0 || truncated):
		return 0, errBodyLength
	case n > 0:
		return n, nil
	case atEOF:
		return 0, io.EOF
	case !x.readDeadline.IsZero() && time.Until(x.readDeadline) <= 0:
		return 0, os.ErrDeadlineExceeded
	}
	return 0, nil
}

func (x *exchange) Close() error {
	x.s.conn.mu.Lock()
	defer x.s.conn.mu.Unlock()
	x.closed = true
	if x.readTimer != nil {
		x.readTimer.Stop()
	}
	x.s.readable.notify()
	return nil
}

func (x *exchange) SetReadDeadline(t time.Time) error {
	x.s.conn.mu.Lock()
	defer x.s.conn.mu.Unlock()
	if x.readTimer != nil {
		x.readTimer.Stop()
	}
	x.readDeadline = t
	if !t.IsZero() && !x.closed {
		x.readTimer = time.AfterFunc(time.Until(t), x.s.readable.notify)
	}
	return nil
}

func (x *exchange) SetWriteDeadline(t time.Time) error {
	x.s.conn.mu.Lock()
	defer x.s.conn.mu.Unlock()
	x.s.conn.resetAt(x.s.call, t)
	return nil
}

// EnableFullDuplex is for http.ResponseController. HTTP/2 always is.
func (x *exchange) EnableFullDuplex() error { return nil }

func (x *exchange) Header() http.Header { return x.header }

// WriteHeader implements http.ResponseWriter. Informational responses are dropped.
func (x *exchange) WriteHeader(code int) {
	if x.written == nil && code >= http.StatusOK {
		x.code = code
		x.written = x.header.Clone()
	}
}

func (x *exchange) Write(p []byte) (int, error) {
	x.start(p)
	switch {
	case x.code == http.StatusNoContent || x.code == http.StatusNotModified:
		return 0, http.ErrBodyNotAllowed
	case x.head:
		return len(p), nil
	}
	n := 0
	for part := range slices.Chunk(p, maxUnsent) {
		if err := x.s.send(encoded{short: part}); err != nil {
			return n, err
		}
		n += len(part)
	}
	return n, nil
}

// Flush implements http.Flusher. The body is never held back.
func (x *exchange) Flush() { x.start(nil) }

// start sends the header of the response, once. body is the beginning of what follows.
func (x *exchange) start(body []byte) {
	if x.started {
		return
	}
	x.started = true
	x.WriteHeader(http.StatusOK)

	h := x.written
	if _, ok := h["Content-Type"]; !ok && len(body) > 0 && h.Get("Content-Encoding") == "" {
		h.Set("Content-Type", http.DetectContentType(body))
	}
	if _, ok := h["Date"]; !ok {
		h.Set("Date", time.Now().UTC().Format(http.TimeFormat))
	}

	s := x.s
	c := x.s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.isOpen() {
		s.headersSent = true
		c.sent++
		c.out = appendHeaders(c.out, s.id, plainFields(httpStatus(c.headerEncoder.begin(nil), x.code), h), c.maxFrameSize, false)
		c.flushSoon()
	}
}

// plainFields appends the fields that HTTP/2 allows.
func plainFields(b []byte, h http.Header) []byte {
	for name, values := range h {
		for _, v := range values {
			if f := (hpack.HeaderField{Name: strings.ToLower(name), Value: v}); !f.IsPseudo() && validField(f) {
				b = appendField(b, f.Name, f.Value)
			}
		}
	}
	return b
}

// finishPlain ends the response to a plain request. c.mu is held.
func (c *conn) finishPlain(call *call) {
	if trailers := call.stream.trailers; len(trailers) > 0 {
		c.out = appendHeaders(c.out, call.id, append(c.headerEncoder.begin(nil), trailers...), c.maxFrameSize, true)
	} else {
		c.out = appendFrame(c.out, 0, http2.FrameData, http2.FlagDataEndStream, call.id)
	}
	c.statusSent(call)
}
