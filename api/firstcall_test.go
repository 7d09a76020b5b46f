package api

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// http2OnlyClient returns a client that offers only HTTP/2, as load balancers do.
func (f *fixture) http2OnlyClient(t *testing.T) *http.Client {
	t.Helper()
	var p http.Protocols
	p.SetHTTP2(true)
	p.SetUnencryptedHTTP2(true)
	transport := &http.Transport{Protocols: &p}
	if f.pki != nil {
		transport.TLSClientConfig = f.pki.client.Clone()
	}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport, Timeout: time.Minute}
}

// A client that supports only HTTP/2 gets the same responses as other clients.
func TestFirstCall_onlyHTTP2(t *testing.T) {
	for _, scheme := range []string{"http", "https"} {
		t.Run(scheme, func(t *testing.T) {
			f := start(t, scheme, func(o *Options) { o.HandshakeTimeout = 10 * time.Minute }) // for a busy machine
			for _, path := range []string{"/health", "/livez", "/readyz", "/version", "/debug/vars", "/metrics", "/nothing", "/v3/nothing"} {
				code, protocol, body := f.request(t, f.http2OnlyClient(t), path, "")
				wantCode, _, wantBody := f.request(t, f.httpClient(t, scheme == "https"), path, "")
				stableBody := path != "/metrics" && path != "/debug/vars"
				if code != wantCode || protocol != "HTTP/2.0" || (stableBody && body != wantBody) {
					t.Errorf("%s: %s %d %s, want %d %s", path, protocol, code, body, wantCode, wantBody)
				}
			}

			c := f.http2OnlyClient(t)
			if code, _, body := f.request(t, c, "/v3/kv/put", `{"key":"Zm9v","value":"YmFy"}`); code != http.StatusOK {
				t.Errorf("a first put: %d %s", code, body)
			}

			// Send several requests on one connection, each larger than a client may send before it receives the
			// server's settings.
			large := base64.StdEncoding.EncodeToString(bytes.Repeat([]byte("x"), 500<<10))
			var wg sync.WaitGroup
			fresh := f.http2OnlyClient(t)
			for i := range 5 {
				wg.Go(func() {
					key := base64.StdEncoding.EncodeToString([]byte(fmt.Sprint(i)))
					if code, _, body := f.request(t, fresh, "/v3/kv/put", fmt.Sprintf(`{"key":%q,"value":%q}`, key, large)); code != http.StatusOK {
						t.Errorf("a large put: %d %s", code, body)
					}
				})
			}
			wg.Wait()

			f.putAndGet(t, f.urls[0])
		})
	}
}

// request sends a GET request, or a POST request if body is not empty.
func (f *fixture) request(t *testing.T, c *http.Client, path, body string) (code int, protocol, respBody string) {
	t.Helper()
	u := url.URL{Scheme: f.urls[0].Scheme, Host: f.urls[0].Host, Path: path}
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	req, err := http.NewRequestWithContext(t.Context(), method, u.String(), strings.NewReader(body))
	must(t, err)

	resp, err := c.Do(req)
	if err != nil {
		t.Errorf("%s: %v", path, err)
		return 0, "", ""
	}
	defer func() { _ = resp.Body.Close() }()

	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Errorf("%s: %v", path, err)
	}
	return resp.StatusCode, resp.Proto, string(text)
}

// A gRPC client may connect long before its first call. The connection becomes ready immediately,
// and does not delay the server's shutdown.
func TestFirstCall_connectedWithoutACall(t *testing.T) {
	for _, scheme := range []string{"http", "https"} {
		t.Run(scheme, func(t *testing.T) {
			f := start(t, scheme, func(o *Options) { o.HandshakeTimeout = 10 * time.Minute })
			creds := insecure.NewCredentials()
			if f.pki != nil {
				creds = credentials.NewTLS(f.pki.client)
			}
			c, err := grpc.NewClient(f.addr(), grpc.WithTransportCredentials(creds))
			must(t, err)
			defer func() { _ = c.Close() }()

			c.Connect()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			for s := c.GetState(); s != connectivity.Ready; s = c.GetState() {
				if !c.WaitForStateChange(ctx, s) {
					t.Fatalf("the client is %s", s)
				}
			}

			began := time.Now()
			must(t, f.Close())
			if took := time.Since(began); took > time.Minute {
				t.Errorf("the server took %v to stop", took)
			}
		})
	}
}
