package api

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// ticketKey is the metadata by which the gateway identifies the caller of a call.
const ticketKey = "conclave-caller"

// maxJSON returns the gateway's limit for one message.
func maxJSON(maxRequestBytes int) int { return 2 * (maxRequestBytes + grpcOverhead) }

// httpClient returns a non-browser client for the fixture, with its own connections. With h2 it offers HTTP/2.
func (f *fixture) httpClient(t *testing.T, h2 bool) *http.Client {
	t.Helper()
	tr := &http.Transport{ForceAttemptHTTP2: h2}
	if f.pki != nil {
		tr.TLSClientConfig = f.pki.client.Clone()
		tr.TLSClientConfig.ServerName = "localhost"
	}
	t.Cleanup(tr.CloseIdleConnections)
	return &http.Client{Transport: tr, Timeout: time.Minute}
}

// post sends body as curl -d does, with additional headers. It returns the status and the response body.
func (f *fixture) post(t *testing.T, c *http.Client, path, body string, header ...string) (int, string) {
	t.Helper()
	resp := f.do(t, c, path, strings.NewReader(body), header...)
	defer func() { _ = resp.Body.Close() }()
	out, err := io.ReadAll(resp.Body)
	must(t, err)
	return resp.StatusCode, string(out)
}

func (f *fixture) do(t *testing.T, c *http.Client, path string, body io.Reader, header ...string) *http.Response {
	t.Helper()
	u := f.urls[len(f.urls)-1]
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, u.String()+path, body)
	must(t, err)
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for _, line := range header {
		name, value, _ := strings.Cut(line, ": ")
		if name == "Host" {
			req.Host = value
			continue
		}
		req.Header.Set(name, value)
	}
	resp, err := c.Do(req)
	must(t, err)
	return resp
}

func TestGateway_putAndRange(t *testing.T) {
	for _, schemes := range []string{"http", "https"} {
		for _, h2 := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, HTTP/2 %v", schemes, h2), func(t *testing.T) {
				f := start(t, schemes, nil)
				c := f.httpClient(t, h2)

				if code, out := f.post(t, c, "/v3/kv/put", `{"key":"Zm9v","value":"YmFy"}`); code != http.StatusOK || out != `{"header":{"cluster_id":"1","member_id":"7","revision":"2","raft_term":"2"}}` {
					t.Errorf("put: %d %s", code, out)
				}
				if code, out := f.post(t, c, "/v3beta/kv/range", `{"key":"Zm9v"}`); code != http.StatusOK || !strings.Contains(out, `"kvs":[{"key":"Zm9v","create_revision":"2","mod_revision":"2","version":"1","value":"YmFy"}],"count":"1"}`) {
					t.Errorf("range: %d %s", code, out)
				}

				testkit.Until(t, "the requests to be counted as gRPC calls", func() bool {
					_, out, _ := get(t, http.MethodGet, f.metrics[0].Host, "/metrics")
					return strings.Contains(out, `grpc_server_handled_total{grpc_code="OK",grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"} 1`) &&
						strings.Contains(out, `etcd_server_client_requests_total{client_api_version="unknown",type="unary"} 2`)
				})
			})
		}
	}
}

func TestGateway_off(t *testing.T) {
	f := start(t, "http", func(o *Options) { o.NoGateway = true })
	if code, out := f.post(t, f.httpClient(t, false), "/v3/kv/range", `{"key":"Zm9v"}`); code != http.StatusNotFound {
		t.Errorf("%d %s", code, out)
	}
}

func TestGateway_notOnMetricsURL(t *testing.T) {
	f := start(t, "http", nil)
	f.urls = f.metrics
	if code, out := f.post(t, f.httpClient(t, false), "/v3/kv/range", `{"key":"Zm9v"}`); code != http.StatusNotFound {
		t.Errorf("%d %s", code, out)
	}
}

// observedCaller describes a caller as the backend sees it.
type observedCaller struct {
	name, addr string
	md         metadata.MD
}

// observeCallers makes puts report their callers.
func (f *fixture) observeCallers() <-chan observedCaller {
	out := make(chan observedCaller, 1)
	hook := func(ctx context.Context, _ *pb.PutRequest) error {
		var s observedCaller
		p, _ := peer.FromContext(ctx)
		s.addr = p.Addr.String()
		if info, ok := p.AuthInfo.(credentials.TLSInfo); ok {
			s.name = info.State.VerifiedChains[0][0].Subject.CommonName
		}
		s.md, _ = metadata.FromIncomingContext(ctx)
		out <- s
		return nil
	}
	f.backend.onPut.Store(&hook)
	return out
}

// The identity of a JSON call comes from the client's own connection: its certificate and its
// address, whatever the headers say.
func TestGateway_carriesTheIdentity(t *testing.T) {
	for _, h2 := range []bool{false, true} {
		f := start(t, "https", nil)
		callers := f.observeCallers()
		for _, name := range []string{"alice", "bob"} {
			c := f.httpClient(t, h2)
			tr := c.Transport.(*http.Transport)
			tr.TLSClientConfig.Certificates = []tls.Certificate{f.pki.issue(t, name, time.Now().Add(time.Hour))}
			var local string
			tr.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
				conn, err := (&net.Dialer{}).DialContext(ctx, network, addr)
				if err == nil {
					local = conn.LocalAddr().String()
				}
				return conn, err
			}

			code, out := f.post(t, c, "/v3/kv/put", `{"key":"Zm9v"}`,
				"Grpc-Metadata-Conclave-Caller: 1", "Conclave-Caller: 1", "X-Forwarded-For: 10.1.1.1",
				"Authorization: Bearer token", "Accept: application/json")
			got := <-callers
			if code != http.StatusOK || got.name != name || got.addr != local {
				t.Errorf("%s at %s is seen as %s at %s: %d %s", name, local, got.name, got.addr, code, out)
			}

			if n := len(got.md.Get(ticketKey)); n != 1 {
				t.Errorf("the call has %d tickets, want 1", n)
			}
			if got.md.Get("authorization")[0] != "Bearer token" || got.md.Get("grpcgateway-accept")[0] != "application/json" {
				t.Errorf("metadata %v", got.md)
			}
		}
	}
}

// A gRPC client cannot impersonate a gateway client by sending its ticket.
func TestGateway_ticketsInvalidElsewhere(t *testing.T) {
	f := start(t, "http https", nil)
	callers := f.observeCallers()

	release := make(chan struct{})
	hook := *f.backend.onPut.Load()
	started := make(chan struct{})
	block := func(ctx context.Context, r *pb.PutRequest) error {
		if string(r.GetKey()) == "slow" {
			close(started)
			<-release
			return nil
		}
		return hook(ctx, r)
	}
	f.backend.onPut.Store(&block)

	statusCode := make(chan int, 1)
	go func() {
		code, _ := f.post(t, f.httpClient(t, false), "/v3/kv/put", `{"key":"c2xvdw=="}`)
		statusCode <- code
	}()
	<-started // ticket 1 is now valid, and belongs to alice

	ctx := metadata.AppendToOutgoingContext(testContext(t), ticketKey, "1")
	_, err := pb.NewKVClient(f.dialPlain(t)).Put(ctx, &pb.PutRequest{Key: []byte("k")})
	must(t, err)
	if got := <-callers; got.name != "" || got.addr == "" {
		t.Errorf("a client without a certificate is seen as %q at %s", got.name, got.addr)
	}

	close(release)
	if code := <-statusCode; code != http.StatusOK {
		t.Error(code)
	}
}

func TestGateway_learnerAndLeader(t *testing.T) {
	f := start(t, "http", nil)
	c := f.httpClient(t, false)
	f.backend.leader.Store(0)
	if code, out := f.post(t, c, "/v3/kv/range", `{"key":"Zm9v"}`, "Grpc-Metadata-Hasleader: true"); code != http.StatusServiceUnavailable || out != `{"code":14,"message":"etcdserver: no leader"}` {
		t.Errorf("%d %s", code, out)
	}

	f.backend.mu.Lock()
	f.backend.learner = true
	f.backend.mu.Unlock()
	if code, out := f.post(t, c, "/v3/kv/range", `{"key":"Zm9v"}`); code != http.StatusBadRequest || out != `{"code":9,"message":"etcdserver: rpc not supported for learner"}` {
		t.Errorf("%d %s", code, out)
	}
	if code, out := f.post(t, c, "/v3/kv/range", `{"key":"Zm9v","serializable":true}`); code != http.StatusOK {
		t.Errorf("%d %s", code, out)
	}
}

// All JSON clients together share one limit of streams, as in etcd.
func TestGateway_sharesMaxStreams(t *testing.T) {
	const limit = 3
	f := start(t, "http", func(o *Options) { o.MaxStreams = limit })

	release := make(chan struct{})
	f.backend.blockPuts(release)
	started := make(chan struct{}, limit)
	block := func(ctx context.Context, _ *pb.PutRequest) error {
		started <- struct{}{}
		select {
		case <-release:
		case <-ctx.Done():
		}
		return nil
	}
	f.backend.onPut.Store(&block)

	statusCodes := make(chan int, limit)
	for range limit {
		go func() {
			code, _ := f.post(t, f.httpClient(t, false), "/v3/kv/put", `{"key":"Zm9v"}`)
			statusCodes <- code
		}()
	}
	for range limit {
		<-started
	}

	overLimit := f.httpClient(t, false)
	overLimit.Timeout = 300 * time.Millisecond
	if resp, err := overLimit.Post(f.urls[0].String()+"/v3/kv/range", "application/json", strings.NewReader(`{"key":"Zm9v"}`)); err == nil {
		_ = resp.Body.Close()
		t.Errorf("served beyond the limit: %s", resp.Status)
	}

	close(release)
	for range limit {
		if code := <-statusCodes; code != http.StatusOK {
			t.Error(code)
		}
	}

	if code, _ := f.post(t, f.httpClient(t, false), "/v3/kv/range", `{"key":"Zm9v"}`); code != http.StatusOK {
		t.Error(code)
	}
}

func TestGateway_sizes(t *testing.T) {
	const max = 4096
	f := start(t, "http", func(o *Options) { o.MaxRequestBytes = max })
	f.backend.maxPutBytes.Store(max)
	c := f.httpClient(t, false)
	value := func(n int) string {
		out, err := json.Marshal(map[string][]byte{"key": []byte("k"), "value": bytes.Repeat([]byte{'x'}, n)})
		must(t, err)
		return string(out)
	}

	limit := maxJSON(max)
	for _, s := range []struct {
		name, body string
		code       int
		text       string
	}{
		{"fits", value(max - 100), http.StatusOK, `"revision"`},
		{"etcd's limit", value(max + 100), http.StatusBadRequest, `{"code":3,"message":"etcdserver: request is too large"}`},
		{"gRPC's limit", value(max + grpcOverhead), http.StatusTooManyRequests, `{"code":8,"message":"grpc: received message larger than max`},
		{"above the gateway's limit", value(limit*3/4 + 1000), http.StatusTooManyRequests, `{"code":8,"message":"received message larger than max: JSON of 1056768 bytes`},
		{"at the gateway's limit", `{"key":"aw=="` + strings.Repeat(" ", limit-14) + `}`, http.StatusOK, `"revision"`},
		{"one byte more", `{"key":"aw=="` + strings.Repeat(" ", limit-13) + `}`, http.StatusTooManyRequests, `larger than max`},
		{"trailing whitespace", `{"key":"aw=="}` + strings.Repeat(" ", limit/2), http.StatusOK, `"revision"`},
	} {
		t.Run(s.name, func(t *testing.T) {
			before := f.backend.revision()
			code, out := f.post(t, c, "/v3/kv/put", s.body)
			if code != s.code || !strings.Contains(out, s.text) {
				t.Errorf("%d bytes: %d %.300s", len(s.body), code, out)
			}
			if changed := f.backend.revision() != before; changed != (code == http.StatusOK) {
				t.Errorf("status %d, store changed: %v", code, changed)
			}
		})
	}
}

func (b *fakeBackend) revision() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.rev
}

// A call is canceled when its HTTP client disconnects.
func TestGateway_clientDisconnects(t *testing.T) {
	for _, h2 := range []bool{false, true} {
		f := start(t, "https", nil)
		started := f.backend.blockPuts(nil)
		hook := *f.backend.onPut.Load()
		putDone := make(chan error, 1)
		watched := func(ctx context.Context, r *pb.PutRequest) error {
			err := hook(ctx, r)
			putDone <- err
			return err
		}
		f.backend.onPut.Store(&watched)

		c := f.httpClient(t, h2)
		ctx, cancel := context.WithCancel(t.Context())
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, f.urls[0].String()+"/v3/kv/put", strings.NewReader(`{"key":"Zm9v"}`))
		must(t, err)

		go func() { <-started; cancel() }()
		if resp, err := c.Do(req); err == nil { // the error for the canceled call may arrive in time
			_ = resp.Body.Close()
			if resp.StatusCode == http.StatusOK {
				t.Error("the canceled request succeeded")
			}
		}

		select {
		case <-putDone:
		case <-time.After(30 * time.Second):
			t.Error("the call is still running after its client disconnected")
		}
	}
}

// Close waits for running JSON calls, as it does for gRPC calls.
func TestClose_drainsJSONCalls(t *testing.T) {
	t.Parallel()
	f := start(t, "http", func(o *Options) { o.StopTimeout = time.Minute })
	release := make(chan struct{})
	started := f.backend.blockPuts(release)

	code := make(chan int, 1)
	go func() {
		c, _ := f.post(t, f.httpClient(t, false), "/v3/kv/put", `{"key":"Zm9v"}`)
		code <- c
	}()
	<-started

	closed := make(chan error, 1)
	go func() { closed <- f.Close() }()
	<-f.ctx.Done()
	time.AfterFunc(2*httpStopTimeout, func() { close(release) }) // longer than probes may take
	if c := <-code; c != http.StatusOK {
		t.Errorf("status %d, want 200", c)
	}
	must(t, <-closed)
}
