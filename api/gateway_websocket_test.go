package api

import (
	"context"
	"encoding/base64"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// wsClient is a WebSocket client, such as a web page.
type wsClient struct {
	t    *testing.T
	conn *websocket.Conn
}

// openWebSocket opens a WebSocket on a route. If the server refuses, it returns the HTTP response.
func (f *fixture) openWebSocket(t *testing.T, path string, o *websocket.DialOptions) (*wsClient, *http.Response) {
	t.Helper()
	if o == nil {
		o = &websocket.DialOptions{}
	}
	o.HTTPClient = f.httpClient(t, false)
	conn, resp, err := websocket.Dial(t.Context(), f.urls[0].String()+path, o)
	if err != nil {
		if resp == nil {
			t.Fatal(err)
		}
		return nil, resp
	}
	t.Cleanup(func() { _ = conn.CloseNow() })
	return &wsClient{t: t, conn: conn}, nil
}

func (p *wsClient) send(messages ...string) {
	p.t.Helper()
	for _, m := range messages {
		must(p.t, p.conn.Write(p.t.Context(), websocket.MessageText, []byte(m)))
	}
}

// receive returns the next message, or the status with which the connection was closed.
func (p *wsClient) receive() (string, websocket.StatusCode) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), time.Minute)
	defer cancel()
	kind, message, err := p.conn.Read(ctx)
	if ctx.Err() != nil || (err == nil && kind != websocket.MessageText) {
		p.t.Fatalf("%v, kind %v", err, kind)
	}
	return string(message), websocket.CloseStatus(err)
}

// expect fails the test unless the next message contains all parts.
func (p *wsClient) expect(parts ...string) {
	p.t.Helper()
	m, _ := p.receive()
	for _, part := range parts {
		if !strings.Contains(m, part) {
			p.t.Errorf("no %s in %q", part, m)
		}
	}
}

func b64(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }

// WebSockets support bidirectional, server-streaming and unary calls.
func TestWebSocket_calls(t *testing.T) {
	l := startLockFixture(t, nil)
	l.lease(t, 1)
	watch, _ := l.openWebSocket(t, "/v3/watch", nil)
	watch.send(`{"create_request":{"key":"YS8x"}}`)
	watch.expect(`"created":true}}`)

	observe, _ := l.openWebSocket(t, "/v3/election/observe", nil)
	observe.send(`{"name":"YQ=="}`)
	campaign, _ := l.openWebSocket(t, "/v3/election/campaign", nil)
	campaign.send(`{"name":"YQ==","lease":1,"value":"Zmlyc3Q="}`)
	campaign.expect(`"leader":{"name":"YQ=="`)
	if m, status := campaign.receive(); m != "" || status != websocket.StatusNormalClosure {
		t.Errorf("after the response: %q, %v", m, status)
	}

	observe.expect(`{"result":{"header":{`, b64("first"))
	watch.expect(`"events":[{"kv":{"key":"YS8x"`)

	watch.send(`{"create_request":{"key":"YQ==","watch_id":7}}`)
	watch.expect(`"watch_id":"7","created":true}}`)
	watch.send(`{"cancel_request":{"watch_id":7}}`)
	watch.expect(`"watch_id":"7","canceled":true}}`)
	must(t, watch.conn.Close(websocket.StatusNormalClosure, ""))

	keepAlive, _ := l.openWebSocket(t, "/v3/lease/keepalive", nil)
	for range 3 {
		keepAlive.send(`{"ID":5}`)
		keepAlive.expect(`{"result":{"header":{`, `"ID":"5","TTL":"60"}}`)
	}

	unknownRoute, _ := l.openWebSocket(t, "/v3/none", nil)
	unknownRoute.send(`{}`)
	unknownRoute.expect(`"message":"Not Found"`)
	malformed, _ := l.openWebSocket(t, "/v3/kv/range", nil)
	malformed.send(`{"key":`)
	malformed.expect(`"code":3`)
}

// Closing the WebSocket of a waiting Lock call removes its key from the queue.
func TestWebSocket_closedWhileWaiting(t *testing.T) {
	l := startLockFixture(t, nil)
	must(t, awaitResult(t, "the first", l.lock(t.Context(), t, l.lease(t, 1))))
	l.lease(t, 2)
	p, _ := l.openWebSocket(t, "/v3/lock/lock", nil)
	p.send(`{"name":"YQ==","lease":2}`)
	testkit.Until(t, "the waiter's key", func() bool { return len(l.keys.keys(t, "a/")) == 2 })
	must(t, p.conn.Close(websocket.StatusNormalClosure, ""))
	testkit.Until(t, "the waiter's key to be deleted", func() bool { return slices.Equal(l.keys.keys(t, "a/"), []string{"a/1"}) })
}

// The caller is the client that opened the connection. A page sends its token in the
// subprotocols.
func TestWebSocket_carriesTheIdentity(t *testing.T) {
	f := start(t, "https", nil)
	authn := f.observeCallers()
	p, _ := f.openWebSocket(t, "/v3/kv/put", &websocket.DialOptions{Subprotocols: []string{"Bearer", "sesame.1"}})
	if got := p.conn.Subprotocol(); got != "Bearer" {
		t.Errorf("subprotocol %q", got)
	}
	p.send(`{"key":"Zm9v"}`)
	got := <-authn
	if got.name != "alice" || !slices.Equal(got.md.Get("authorization"), []string{"Bearer sesame.1"}) {
		t.Errorf("seen as %q with %q", got.name, got.md.Get("authorization"))
	}
	p.expect(`"revision":"2"`)
}

// Pages of other origins get no WebSocket, over http or https.
func TestWebSocket_foreignOrigin(t *testing.T) {
	for _, scheme := range []string{"http", "https"} {
		f := start(t, scheme, func(o *Options) { o.Origins = []string{"https://console.example.com"} })
		for origin, allowed := range map[string]bool{
			"https://evil.example.com": false, "null": false, "https://console.example.com.evil.com": false,
			"https://console.example.com": true, scheme + "://" + f.addr(): true, "": true,
		} {
			header := http.Header{}
			if origin != "" {
				header.Set("Origin", origin)
			}

			p, refused := f.openWebSocket(t, "/v3/watch", &websocket.DialOptions{HTTPHeader: header})
			switch {
			case allowed && p == nil:
				t.Errorf("%s, origin %q: %d", scheme, origin, refused.StatusCode)
			case !allowed && (p != nil || refused.StatusCode != http.StatusForbidden):
				t.Errorf("%s, origin %q was not rejected with 403", scheme, origin)
			}
		}
	}
}

// Messages are limited in size.
func TestWebSocket_largeMessage(t *testing.T) {
	f := start(t, "http", func(o *Options) { o.MaxRequestBytes = 1 << 10 })
	p, _ := f.openWebSocket(t, "/v3/kv/put", nil)
	large := `{"key":"` + strings.Repeat("A", maxJSON(1<<10)) + `"}`
	// The server may close the connection before it has received the whole message.
	_ = p.conn.Write(t.Context(), websocket.MessageText, []byte(large))
	// The status is -1 if no close frame was received.
	if m, status := p.receive(); m != "" || (status != websocket.StatusMessageTooBig && status != -1) {
		t.Errorf("a large message: %q, %v", m, status)
	}
}

// The server times out clients that send no message or do not respond to pings.
func TestWebSocket_limits(t *testing.T) {
	stalls := testkit.MeasureStalls(t)
	f := start(t, "http", func(o *Options) {
		o.BodyTimeout = 100 * time.Millisecond
		o.IdleTimeout = 200 * time.Millisecond
	})

	began := time.Now()
	silent, _ := f.openWebSocket(t, "/v3/kv/put", nil)
	if _, status := silent.receive(); status == websocket.StatusNormalClosure || time.Since(began) < 100*time.Millisecond {
		t.Errorf("without a message: %v after %v", status, time.Since(began))
	}

	// An idle watch stays open as long as its client responds to pings.
	watch, _ := f.openWebSocket(t, "/v3/watch", nil)
	watch.send(`{"create_request":{"key":"YQ=="}}`)
	watch.expect(`"created":true`)
	ctx, cancel := context.WithTimeout(t.Context(), 700*time.Millisecond)
	defer cancel()
	if _, _, err := watch.conn.Read(ctx); ctx.Err() == nil { // the error differs if the deadline interrupts a pong
		stalls.SkipAfter(t, 50*time.Millisecond) // a ping must be answered within 100ms
		t.Errorf("an idle watch: %v", err)
	}

	unresponsive, _ := f.openWebSocket(t, "/v3/watch", &websocket.DialOptions{
		OnPingReceived: func(context.Context, []byte) bool { return false },
	})
	unresponsive.send(`{"create_request":{"key":"YQ=="}}`)
	unresponsive.expect(`"created":true`)
	if _, status := unresponsive.receive(); status == websocket.StatusNormalClosure {
		t.Errorf("a client that answers no ping: %v", status)
	}
}

// A stopping server closes its WebSockets, without waiting for those that have sent no message.
func TestWebSocket_endsAtClose(t *testing.T) {
	l := startLockFixture(t, func(o *Options) { o.StopTimeout = time.Minute })
	must(t, awaitResult(t, "the first", l.lock(t.Context(), t, l.lease(t, 1))))
	l.lease(t, 2)
	waiting, _ := l.openWebSocket(t, "/v3/lock/lock", nil)
	waiting.send(`{"name":"YQ==","lease":2}`)
	testkit.Until(t, "the waiter's key", func() bool { return len(l.keys.keys(t, "a/")) == 2 })

	silent, _ := l.openWebSocket(t, "/v3/watch", nil)
	watch, _ := l.openWebSocket(t, "/v3/watch", nil)
	watch.send(`{"create_request":{"key":"YQ=="}}`)
	watch.expect(`"created":true`)

	received := make(chan string, 3)
	for _, p := range []*wsClient{waiting, silent, watch} {
		go func() { // a client must read to complete the close handshake
			all := ""
			for m, status := p.receive(); status == -1 && m != ""; m, status = p.receive() {
				all += m
			}
			received <- all
		}()
	}

	began := time.Now()
	must(t, l.Close())
	if took := time.Since(began); took > 30*time.Second {
		t.Errorf("it took %v to stop", took)
	}

	notified := 0
	for range 3 {
		if strings.Contains(<-received, "etcdserver: server stopped") {
			notified++
		}
	}
	if notified < 2 { // the silent client may get the error too
		t.Errorf("%d of two calls got the error that the server stopped", notified)
	}
}

// Clients expect `created` to be the last field in the first line of a watch.
func TestGateway_watchCreatedIsLast(t *testing.T) {
	l := startLockFixture(t, nil)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, l.urls[0].String()+"/v3/watch", strings.NewReader(`{"create_request":{"key":"YQ=="}}`))
	must(t, err)
	resp, err := l.httpClient(t, false).Do(req)
	must(t, err)
	defer func() { _ = resp.Body.Close() }()

	first := make([]byte, 1<<10)
	n, err := resp.Body.Read(first)
	must(t, err)
	line, _, ended := strings.Cut(string(first[:n]), "\n")
	if !ended || !strings.HasPrefix(line, `{"result":{"header":{`) || !strings.HasSuffix(line, `"created":true}}`) {
		t.Errorf("the first line is %q", first[:n])
	}
}
