package consoleproxy

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client"
)

func member(t *testing.T, h http.HandlerFunc) *httptest.Server {
	t.Helper()
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	return s
}

func start(t *testing.T, auth *clientv3.AuthConfig, endpoints ...string) *Proxy {
	t.Helper()
	p, err := Start(t.Context(), Options{Cluster: client.Options{Endpoints: endpoints, Auth: auth}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	})
	return p
}

// post sends an empty request with headers, given as names and values.
func post(t *testing.T, p *Proxy, path string, headers ...string) (int, string) {
	t.Helper()
	return send(t, p, path, "{}", headers...)
}

func send(t *testing.T, p *Proxy, path, body string, headers ...string) (int, string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+p.host+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	r.Host = r.Header.Get("Host")
	r.Close = true

	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if len(resp.Cookies()) > 0 {
		t.Errorf("%s sets a cookie, which other ports would receive", path)
	}

	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(text)
}

func TestProxy_access(t *testing.T) {
	var reached atomic.Int64
	p := start(t, nil, member(t, func(w http.ResponseWriter, r *http.Request) {
		reached.Add(1)
		w.Header().Set("Set-Cookie", "a=b")
		fmt.Fprint(w, r.Header.Get(sessionHeader), r.Header.Get("Cookie"), r.Header.Get("Origin"))
	}).URL)
	_, token, _ := strings.Cut(p.Link(), "#")

	for _, c := range [][]string{
		{"/session"},
		{"/session", "Conclave-Token", "wrong"},
		{"/session", "Conclave-Token", token, "Origin", "http://127.0.0.1:1"},
		{"/v3/kv/put"},
		{"/v3/kv/put", sessionHeader, token},
		{"/v3/watch", "Upgrade", "websocket"},
		{"/v3/kv/put", sessionHeader, p.session, "Origin", "http://127.0.0.1:1"},
		{"/v3/kv/put", sessionHeader, p.session, "Origin", "null"},
		{"/v3/kv/put", sessionHeader, p.session, "Sec-Fetch-Site", "same-site"},
		{"/v3/kv/put", sessionHeader, p.session, "Host", "other.test"},
		{"/metrics", sessionHeader, p.session},
	} {
		if status, text := post(t, p, c[0], c[1:]...); status < 400 || reached.Load() > 0 {
			t.Errorf("%q: %d %s", c, status, text)
		}
	}

	var got struct{ Session string }
	_, text := post(t, p, "/session", "Conclave-Token", token)
	if err := json.Unmarshal([]byte(text), &got); err != nil || got.Session == "" {
		t.Fatalf("sign in: %s, %v", text, err)
	}
	if status, _ := post(t, p, "/session", "Conclave-Token", token); status != http.StatusForbidden {
		t.Errorf("second use of the token: %d", status)
	}

	if status, text := post(t, p, "/v3/kv/put", sessionHeader, got.Session, "Origin", "http://"+p.host, "Cookie", "c=d"); status != http.StatusOK || text != "" {
		t.Errorf("with the session: %d, and the member saw %q", status, text)
	}
}

func TestProxy_flagsSelectTheCluster(t *testing.T) {
	for _, c := range []struct{ context, flags, want string }{
		{"", "", "--endpoints 127.0.0.1:1"},
		{"", "--user alice", "--endpoints 127.0.0.1:1 --user alice"},
		{"", "--endpoints=localhost:1", "--endpoints=localhost:1"},
		{"", "--discovery-srv example.com", "--discovery-srv example.com"},
		{"prod", "--context prod", "--context prod"},
	} {
		p, err := Start(t.Context(), Options{Cluster: client.Options{Endpoints: []string{"127.0.0.1:1"}}, Context: c.context, Flags: c.flags})
		if err != nil {
			t.Fatal(err)
		}

		if _, text := post(t, p, "/session", "Conclave-Token", p.token); !strings.Contains(text, `"flags":"`+c.want+`"`) {
			t.Errorf("%+v: %s", c, text)
		}
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	}
}

func TestProxy_failsOverWithoutRepeating(t *testing.T) {
	var served atomic.Int64
	down := member(t, nil)
	dying := member(t, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	good := member(t, func(w http.ResponseWriter, r *http.Request) {
		served.Add(1)
		_, _ = io.Copy(w, r.Body)
	})
	p := start(t, nil, down.URL, dying.URL, good.URL)
	down.Close()

	if _, text := post(t, p, "/v3/kv/put", sessionHeader, p.session); !strings.Contains(text, "outcome of the request is unknown") || served.Load() != 0 {
		t.Errorf("a request that reached a member: %s, repeated %d times", text, served.Load())
	}
	if status, text := post(t, p, "/v3/kv/put", sessionHeader, p.session); status != http.StatusOK || text != "{}" {
		t.Errorf("the next request: %d %s", status, text)
	}
}

func TestProxy_renewsLogin(t *testing.T) {
	var logins atomic.Int64
	// The member rejects the first token, and accepts the second.
	p := start(t, &clientv3.AuthConfig{Username: "alice", Password: "pw"}, member(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/v3/auth/authenticate":
			fmt.Fprintf(w, `{"token":"t%d"}`, logins.Add(1))
		case r.Header.Get("Authorization") != "t2":
			http.Error(w, `{"code":16,"message":"etcdserver: invalid auth token"}`, http.StatusUnauthorized)
		}
	}).URL)

	for range 2 {
		if status, text := post(t, p, "/v3/kv/range", sessionHeader, p.session); status != http.StatusOK || logins.Load() != 2 {
			t.Errorf("%d %s after %d logins", status, text, logins.Load())
		}
	}
}

func TestProxy_forwardsWebSocket(t *testing.T) {
	p := start(t, nil, member(t, func(w http.ResponseWriter, r *http.Request) {
		conn, rw, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		fmt.Fprint(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		line, _ := rw.ReadString('\n')
		fmt.Fprint(conn, r.URL.RawQuery, line)
	}).URL)

	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", p.host)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	fmt.Fprintf(conn, "GET /v3/watch?session=%s HTTP/1.1\r\nHost: %s\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n", p.session, p.host)
	in := bufio.NewReader(conn)
	resp, err := http.ReadResponse(in, nil)
	if err != nil || resp.StatusCode != http.StatusSwitchingProtocols {
		t.Fatalf("%v, %v", resp, err)
	}
	defer resp.Body.Close()

	fmt.Fprintln(conn, "hello")
	if line, err := in.ReadString('\n'); line != "hello\n" {
		t.Errorf("echo: %q, %v", line, err)
	}
}

func TestOpenBrowser_passesOnlyAPrivateFile(t *testing.T) {
	bin := t.TempDir()
	arguments := filepath.Join(bin, "arguments")
	if err := syscall.Mkfifo(arguments, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, opener := range []string{"xdg-open", "open"} {
		if err := os.WriteFile(filepath.Join(bin, opener), []byte("#!/bin/sh\nprintf %s \"$*\" >'"+arguments+"'\n"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", bin)
	t.Setenv("DISPLAY", "test")

	p := start(t, nil, member(t, nil).URL)
	if err := p.OpenBrowser(); err != nil {
		t.Fatal(err)
	}

	path, err := os.ReadFile(arguments) // waits for the opener
	if err != nil || strings.Contains(string(path), p.token) {
		t.Fatalf("arguments: %s, %v", path, err)
	}
	page, err := os.ReadFile(string(path))
	if err != nil || !strings.Contains(string(page), p.Link()) {
		t.Fatalf("the file: %s, %v", page, err)
	}
	if info, err := os.Stat(string(path)); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the file is not private: %v, %v", info, err)
	}

	post(t, p, "/session", "Conclave-Token", p.token)
	if _, err := os.Stat(string(path)); err == nil {
		t.Error("the file remains after the link was used")
	}
}
