package overload

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"

	"github.com/coder/websocket"
)

var errNotConnected = errors.New("cannot connect")

// receiveWindow bounds what a client buffers for a response that it does not read.
const receiveWindow = 256 << 10

// client sends encoded requests to one member. It speaks gRPC through net/http, because grpc-go cannot stop in
// the middle of a message, and keeps each message in memory. With HTTP/2, its calls share one connection.
type client struct {
	protocol protocol
	url      string
	token    string
	tls      *tls.Config
	http     *http.Client
}

// newClient returns a client whose connections are closed when ctx is done.
func newClient(ctx context.Context, p protocol, url string, config *tls.Config) *client {
	c := &client{protocol: p, url: url, tls: config.Clone()}
	c.tls.CurvePreferences = []tls.CurveID{tls.X25519} // the cheapest, since clients and members share the CPUs
	transport := &http.Transport{
		DialTLSContext:      func(_ context.Context, _, addr string) (net.Conn, error) { return c.dial(ctx, addr) },
		ForceAttemptHTTP2:   true,
		DisableCompression:  true,
		MaxIdleConnsPerHost: 1000,
		HTTP2:               &http.HTTP2Config{MaxReceiveBufferPerStream: receiveWindow, MaxReadFrameSize: 16 << 10},
	}

	switch p {
	case overGRPC:
		c.tls.NextProtos = []string{"h2"}
		transport.MaxConnsPerHost = 1
	case overJSONHTTP2:
		c.tls.NextProtos = []string{"h2", "http/1.1"}
		transport.MaxConnsPerHost = 1
	}

	c.http = &http.Client{Transport: transport}
	return c
}

func (c *client) dial(ctx context.Context, addr string) (net.Conn, error) {
	dialer := tls.Dialer{Config: c.tls}
	conn, err := dialer.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errNotConnected, err)
	}
	context.AfterFunc(ctx, func() { conn.(*tls.Conn).NetConn().Close() })
	return conn, nil
}

// call makes a unary call, and discards its response.
func (c *client) call(ctx context.Context, m method, request []byte) error {
	resp, err := c.open(ctx, m, request)
	if err != nil {
		return err
	}
	return resp.drain()
}

// open starts a call, which lasts until its response is closed or ctx is done.
func (c *client) open(ctx context.Context, m method, requests []byte) (*response, error) {
	if c.protocol == overGRPC && m.streams {
		return c.post(ctx, m, blockingBody(ctx, requests))
	}
	if c.protocol != overWebSocket {
		return c.post(ctx, m, bytes.NewReader(requests))
	}
	socket, err := c.upgrade(ctx, m)
	if err != nil {
		return nil, err
	}
	conn := websocket.NetConn(ctx, socket, websocket.MessageText)
	for request := range bytes.Lines(requests) {
		if _, err := conn.Write(request); err != nil {
			return nil, err
		}
	}
	return &response{ReadCloser: conn, decoder: json.NewDecoder(conn)}, nil
}

// sendPartial sends most of a request, and never the rest. It calls begun when it has started the call.
func (c *client) sendPartial(ctx context.Context, m method, request []byte, begun func()) error {
	part := request[:len(request)*9/10]
	if c.protocol != overWebSocket {
		traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaders: begun})
		resp, err := c.post(traced, m, blockingBody(ctx, part))
		if err != nil {
			return err
		}
		return resp.drain()
	}

	socket, err := c.upgrade(ctx, m)
	if err != nil {
		return err
	}
	begun()

	message, err := socket.Writer(ctx, websocket.MessageText)
	if err != nil {
		return err
	}
	if _, err := message.Write(part); err != nil {
		return err
	}

	_, _, err = socket.Read(ctx)
	return err
}

// blockingBody returns a request body that blocks after the data, until it is closed or ctx is done.
func blockingBody(ctx context.Context, data []byte) io.ReadCloser {
	rest, writer := io.Pipe()
	context.AfterFunc(ctx, func() { writer.CloseWithError(ctx.Err()) })
	return struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(data), rest), rest}
}

func (c *client) post(ctx context.Context, m method, body io.Reader) (*response, error) {
	path := m.jsonPath
	header := http.Header{"Content-Type": {"application/json"}}
	if c.protocol == overGRPC {
		path = m.grpcPath
		header = http.Header{"Content-Type": {"application/grpc"}, "Te": {"trailers"}}
	}
	if c.token != "" {
		header.Set("Authorization", c.token)
	}

	req, err := http.NewRequestWithContext(ctx, http.MethodPost, c.url+path, body)
	if err != nil {
		return nil, err
	}
	req.Header = header

	resp, err := c.http.Do(req) //nolint:bodyclose // the caller closes the response, or leaks it on purpose
	switch {
	case err != nil:
		return nil, err
	case resp.StatusCode != http.StatusOK:
		return nil, httpError(resp)
	case c.protocol == overGRPC:
		return &response{ReadCloser: grpcBody{resp}}, nil
	default:
		return &response{ReadCloser: resp.Body, decoder: json.NewDecoder(resp.Body)}, nil
	}
}

func (c *client) upgrade(ctx context.Context, m method) (*websocket.Conn, error) {
	options := &websocket.DialOptions{HTTPClient: c.http}
	if c.token != "" {
		options.Subprotocols = []string{"Bearer", c.token}
	}
	socket, resp, err := websocket.Dial(ctx, c.url+m.jsonPath, options) //nolint:bodyclose // the socket owns the body
	if err != nil && resp != nil {
		return nil, httpError(resp)
	}
	if err != nil {
		return nil, err
	}
	// This also keeps the socket reachable. Otherwise its finalizer would close a socket that is leaked on purpose.
	context.AfterFunc(ctx, func() { _ = socket.CloseNow() })
	return socket, nil
}
