package consoleproxy

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/internal/base/errcode"
	"github.com/conclave-kv/conclave/internal/base/lazy"
)

const (
	maxRequestBytes = 64 << 20
	maxErrorBytes   = 64 << 10
	connectTimeout  = 3 * time.Second
	responseTimeout = 30 * time.Second
)

// failoverTransport sends requests to one endpoint for as long as it works, and then to the next.
type failoverTransport struct {
	cluster   client.Options
	transport *http.Transport
	scheme    string
	hosts     []string
	current   atomic.Int64 // index into hosts

	mu    sync.Mutex
	token string // of the login
}

func newFailoverTransport(cluster client.Options) (*failoverTransport, error) {
	if len(cluster.Endpoints) == 0 {
		return nil, client.ConfigErrorf("the console requires an endpoint")
	}
	cfg, err := cluster.Config(cluster.Endpoints)
	if err != nil {
		return nil, err
	}

	m := &failoverTransport{cluster: cluster, scheme: "http", token: cfg.Token}
	if client.UsesTLS(cfg) { // as for other commands, the first endpoint decides for all
		m.scheme = "https"
	}
	for _, e := range cluster.Endpoints {
		if strings.HasPrefix(e, "unix:") || strings.HasPrefix(e, "unixs:") {
			return nil, client.ConfigErrorf("endpoint %s: the console does not support Unix sockets; specify a TCP endpoint", e)
		}
		if _, rest, found := strings.Cut(e, "://"); found {
			e = rest
		}
		m.hosts = append(m.hosts, strings.TrimSuffix(e, "/"))
	}

	if cfg.TLS != nil {
		cfg.TLS.ServerName = "" // verify the host that is dialed, as gRPC does
	}
	m.transport = &http.Transport{
		TLSClientConfig: cfg.TLS, TLSHandshakeTimeout: connectTimeout, ResponseHeaderTimeout: responseTimeout,
		MaxIdleConnsPerHost: 8, IdleConnTimeout: 30 * time.Second,
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, connectTimeout)
			defer cancel()
			return cluster.Dial(ctx, network, address)
		},
	}
	return m, nil
}

// RoundTrip forwards a request. Unless the page has its own login, it adds the proxy's, and renews
// that if the cluster rejects it.
func (m *failoverTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	var body []byte
	if r.Body != nil {
		var err error
		if body, err = io.ReadAll(http.MaxBytesReader(nil, r.Body, maxRequestBytes)); err != nil {
			return nil, err
		}
	}
	if m.cluster.Auth == nil || r.Header.Get("Authorization") != "" || r.Header.Get("Sec-Websocket-Protocol") != "" {
		return m.send(r, body)
	}

	rejected := ""
	for retried := false; ; retried = true {
		token, err := m.login(r.Context(), rejected)
		if err != nil {
			return nil, err
		}

		out := r.Clone(r.Context())
		if token != "" {
			out.Header.Set("Authorization", token)
		}
		resp, err := m.send(out, body)
		if err != nil || retried || !rejectsToken(resp) {
			return resp, err
		}
		rejected = token
	}
}

var tokenErrors = lazy.Regexp(`invalid auth token|auth store is old`)

// rejectsToken reports whether a request was not executed because of its token.
func rejectsToken(resp *http.Response) bool {
	if resp.StatusCode != http.StatusUnauthorized && resp.StatusCode != http.StatusBadRequest {
		return false
	}
	text, _ := io.ReadAll(io.LimitReader(resp.Body, maxErrorBytes)) // the page reports a truncated response
	_ = resp.Body.Close()
	resp.Body = io.NopCloser(bytes.NewReader(text))
	return tokenErrors().Match(text)
}

// login returns the token, or a new one if it is the rejected one. It returns "" while authentication
// is disabled.
func (m *failoverTransport) login(ctx context.Context, rejected string) (string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	auth := m.cluster.Auth
	hasUsableToken := m.token != "" && m.token != rejected
	if auth.Username == "" || hasUsableToken {
		return m.token, nil
	}

	body, err := json.Marshal(map[string]string{"name": auth.Username, "password": auth.Password})
	if err != nil {
		return "", err
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "/v3/auth/authenticate", nil)
	if err != nil {
		return "", err
	}
	resp, err := m.send(r, body)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close() //nolint:errcheck // read-only

	var result struct{ Token, Message string }
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxErrorBytes)).Decode(&result); err != nil {
		return "", fmt.Errorf("log in as %s: %s", auth.Username, resp.Status)
	}
	if result.Token == "" && errcode.OfText(result.Message) != errcode.AuthDisabled {
		return "", fmt.Errorf("log in as %s: %s", auth.Username, result.Message)
	}

	m.token = result.Token
	return m.token, nil
}

// send tries the endpoints in turn until one accepts a connection. A request that may have reached
// a member is never repeated, since it may be a write; only later requests go to the next member.
func (m *failoverTransport) send(r *http.Request, body []byte) (*http.Response, error) {
	var failures []string
	first := m.current.Load()
	n := int64(len(m.hosts))
	for step := range n {
		i := (first + step) % n
		var connected atomic.Bool
		out := r.Clone(httptrace.WithClientTrace(r.Context(), &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }}))
		out.URL.Scheme = m.scheme
		out.URL.Host = m.hosts[i]
		out.Host = ""
		out.Body = http.NoBody
		out.ContentLength = int64(len(body))
		out.TransferEncoding = nil
		if len(body) > 0 {
			out.Body = io.NopCloser(bytes.NewReader(body))
		}

		resp, err := m.transport.RoundTrip(out)
		endpointFailed := err != nil || resp.StatusCode == http.StatusServiceUnavailable
		if r.Context().Err() == nil && endpointFailed {
			m.current.CompareAndSwap(i, (i+1)%n)
		}

		if err == nil {
			return resp, nil
		}
		if connected.Load() || r.Context().Err() != nil {
			return nil, fmt.Errorf("no response from %s, so the outcome of the request is unknown: %w", m.hosts[i], err)
		}
		failures = append(failures, fmt.Sprintf("%s (%v)", m.hosts[i], err))
	}
	return nil, fmt.Errorf("no endpoint is reachable: %s", strings.Join(failures, ", "))
}
