package api

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/coder/websocket"
	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/api/listener"
	"github.com/conclave-kv/conclave/auth"
)

// switchableBackend is a backend whose authentication can be enabled and disabled.
type switchableBackend struct {
	*fakeBackend
	on   atomic.Bool
	view *auth.View
}

func (s *switchableBackend) AuthView() *auth.View {
	if s.on.Load() {
		return s.view
	}
	return &auth.View{}
}

// Identify accepts one token.
func (s *switchableBackend) Identify(_ context.Context, token string) (*auth.Identity, error) {
	if token != "good" {
		return nil, auth.ErrInvalidToken
	}
	return &auth.Identity{User: auth.Root}, nil
}

// AuthStatus requires no credentials.
func (s *switchableBackend) AuthStatus(context.Context, *pb.AuthStatusRequest) (*pb.AuthStatusResponse, error) {
	return &pb.AuthStatusResponse{Enabled: s.on.Load()}, nil
}

func newSwitchableBackend(t *testing.T) *switchableBackend {
	t.Helper()
	db, err := bbolt.Open(filepath.Join(t.TempDir(), "db"), 0o600, nil)
	must(t, err)
	defer db.Close() //nolint:errcheck // only read
	var users *auth.Store
	must(t, db.View(func(tx *bbolt.Tx) (err error) {
		users, err = auth.Open(tx)
		return err
	}))

	must(t, users.RoleAdd(&pb.AuthRoleAddRequest{Name: auth.Root}))
	must(t, users.UserAdd(&pb.AuthUserAddRequest{Name: auth.Root}))
	must(t, users.UserGrantRole(&pb.AuthUserGrantRoleRequest{User: auth.Root, Role: auth.Root}))
	must(t, users.Enable(nil))

	view, _ := users.Freeze()
	s := &switchableBackend{fakeBackend: newFakeBackend(), view: view}
	s.on.Store(true)
	return s
}

// consoleFixture has a client port that requires certificates, and a console port.
func consoleFixture(t *testing.T) (f *fixture, b *switchableBackend, client, console string) {
	t.Helper()
	ls, err := listener.Listen(listener.Config{ClientURLs: parseURLs(t, "https://127.0.0.1:0"), ConsoleURLs: parseURLs(t, "https://127.0.0.1:0")})
	must(t, err)
	b = newSwitchableBackend(t)
	f = start(t, "https", func(o *Options) {
		must(t, o.Listeners.Close())
		o.Listeners = ls
		o.Backend = b
		o.CertificateUser = func(c *x509.Certificate) string { return c.Subject.CommonName }
		o.Console = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, "console at "+r.URL.Path) })
	})
	return f, b, ls.ClientURLs()[0].String(), ls.ConsoleURLs()[0].String()
}

func (f *fixture) withoutCertificate() *tls.Config {
	c := f.pki.client.Clone()
	c.Certificates = nil
	return c
}

// httpRoundTrip returns the status and the response body, or 0 and the error if it cannot connect.
func httpRoundTrip(t *testing.T, tlsConfig *tls.Config, method, url, body string, header ...string) (int, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	must(t, err)
	for _, line := range header {
		if name, value, ok := strings.Cut(line, ": "); ok {
			req.Header.Set(name, value)
		}
	}

	resp, err := (&http.Transport{TLSClientConfig: tlsConfig, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return 0, err.Error()
	}
	defer func() { _ = resp.Body.Close() }()
	out, err := io.ReadAll(resp.Body)
	must(t, err)
	return resp.StatusCode, string(out)
}

func TestConsole_bothPorts(t *testing.T) {
	f, b, client, console := consoleFixture(t)
	alice := f.pki.client
	anonymous := f.withoutCertificate()
	const read = `{"key":"Zm9v"}`

	for _, c := range []struct {
		what, method, url string
		tls               *tls.Config
		header            string
		code              int
		want              string
	}{
		{"the client port", "GET", client + "/console/app.js", alice, "", 200, "console at /console/app.js"},
		{"the client port without a certificate", "GET", client + "/console/", anonymous, "", 0, ""},
		{"the console port", "GET", console + "/console/", anonymous, "", 200, "console at /console/"},
		{"the root of the console port", "GET", console + "/", anonymous, "", 303, ""},
		{"metrics on the console port", "GET", console + "/metrics", anonymous, "", 404, ""},
		{"an anonymous read", "POST", console + "/v3/kv/range", anonymous, "", 400, "user name is empty"},
		{"a bad token", "POST", console + "/v3/kv/range", anonymous, "Authorization: bad", 401, "invalid auth token"},
		{"a good token", "POST", console + "/v3/kv/range", anonymous, "Authorization: good", 200, "header"},
		{"a certificate", "POST", console + "/v3/kv/range", alice, "", 200, "header"},
		{"whether authentication is on", "POST", console + "/v3/auth/status", anonymous, "", 200, ""},
		{"a page of another origin", "POST", console + "/v3/kv/range", alice, "Origin: https://evil.example", 403, "another origin"},
	} {
		code, out := httpRoundTrip(t, c.tls, c.method, c.url, read, c.header)
		if code != c.code || !strings.Contains(out, c.want) {
			t.Errorf("%s: %d %q, want %d with %q", c.what, code, out, c.code, c.want)
		}
	}

	b.on.Store(false)
	for _, path := range []string{"/console/", "/v3/kv/range", "/v3/auth/authenticate", "/"} {
		for caller, cfg := range map[string]*tls.Config{"nobody": anonymous, "alice": alice} {
			code, out := httpRoundTrip(t, cfg, "POST", console+path, read)
			if code != 403 || !strings.Contains(out, "conclave auth enable") || strings.Count(out, "\n") != 1 {
				t.Errorf("%s, %s without authentication: %d %q", caller, path, code, out)
			}
		}
	}

	if code, _ := httpRoundTrip(t, alice, "GET", client+"/console/", ""); code != 200 {
		t.Errorf("the client port without authentication: %d", code)
	}
}

// An anonymous WebSocket that was opened while authentication was enabled must not gain full access
// when authentication is disabled.
func TestConsole_anonymousStaysAnonymous(t *testing.T) {
	f, b, _, console := consoleFixture(t)
	open := func(path string) *websocket.Conn {
		transport := &http.Transport{TLSClientConfig: f.withoutCertificate()}
		t.Cleanup(transport.CloseIdleConnections)
		c, resp, err := websocket.Dial(t.Context(), console+path, &websocket.DialOptions{HTTPClient: &http.Client{Transport: transport}})
		must(t, err)
		if resp.Body != nil {
			_ = resp.Body.Close()
		}
		return c
	}

	watch := open("/v3/watch")
	renew := open("/v3/lease/keepalive")
	b.on.Store(false)
	must(t, watch.Write(t.Context(), websocket.MessageText, []byte(`{"create_request":{"key":"Zm9v"}}`)))
	must(t, renew.Write(t.Context(), websocket.MessageText, []byte(`{"ID":"1"}`)))

	for name, c := range map[string]*websocket.Conn{"watch": watch, "renewal": renew} {
		_, message, err := c.Read(t.Context())
		if err != nil && !errors.As(err, new(websocket.CloseError)) {
			t.Errorf("%s: %v", name, err)
		}
		if !strings.Contains(string(message), "user name is empty") {
			t.Errorf("%s: %s", name, message)
		}
		_ = c.CloseNow()
	}
}
