package cluster_test

import (
	"crypto/tls"
	"io"
	"net/http"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// browserRequest sends a request like a browser that presents root's certificate, and returns the response status.
func browserRequest(t *testing.T, settings *tls.Config, method, url, body string, headers map[string]string) int {
	t.Helper()
	req, err := http.NewRequestWithContext(testContext(t), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	for name, value := range headers {
		req.Header.Set(name, value)
	}
	resp, err := testcluster.HTTPClient(t, settings.Clone()).Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusSwitchingProtocols { // then the body is the open connection
		_, _ = io.Copy(io.Discard, resp.Body)
	}
	return resp.StatusCode
}

// browserHeaders returns the default headers of a modern browser, plus the given ones.
func browserHeaders(agent string, headers ...string) map[string]string {
	all := map[string]string{"User-Agent": agent, "Accept-Language": "en-US,en;q=0.5", "Accept-Encoding": "gzip, deflate, br"}
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		all[name] = value
	}
	return all
}

// A cross-origin page runs in a browser that presents root's certificate automatically. Its plain text posts,
// forms, WebSockets and preflight requests are all rejected and write nothing, whichever origin headers the
// browser sends. Same-origin pages and non-browser clients are accepted.
func TestGateway_otherOriginWithCertificate(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		const (
			chrome  = "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0 Safari/537.36"
			firefox = "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0"
			evil    = "Origin: https://evil.example"
			plain   = "Content-Type: text/plain;charset=UTF-8"
			form    = "Content-Type: application/x-www-form-urlencoded"
			put     = "/v3/kv/put"
		)
		crossFetch := []string{"Sec-Fetch-Site: cross-site", "Sec-Fetch-Mode: no-cors", "Sec-Fetch-Dest: empty"}
		crossForm := []string{"Sec-Fetch-Site: cross-site", "Sec-Fetch-Mode: navigate", "Sec-Fetch-Dest: document", "Sec-Fetch-User: ?1", "Upgrade-Insecure-Requests: 1"}
		upgrade := []string{"Connection: Upgrade", "Upgrade: websocket", "Sec-WebSocket-Version: 13", "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ=="}

		c := testcluster.Start(t, 1, testcluster.Options{Secure: true})
		setUpUsers(t, secureClient(t, c, "admin"))
		url := c.Members[0].ClientURL
		cert := c.ClientTLS("root")
		keys := func() int64 {
			t.Helper()
			r, err := secureClient(t, c, "root").Get(testContext(t), "", clientv3.WithPrefix(), clientv3.WithCountOnly())
			if err != nil {
				t.Fatal(err)
			}
			return r.Count
		}

		for name, r := range map[string]struct {
			method, path, body string
			headers            map[string]string
		}{
			"plain text, Chrome":        {http.MethodPost, put, putA, browserHeaders(chrome, append(crossFetch, evil, plain)...)},
			"plain text, Firefox":       {http.MethodPost, put, putA, browserHeaders(firefox, append(crossFetch, evil, plain)...)},
			"plain text, older browser": {http.MethodPost, put, putA, browserHeaders(firefox, evil, plain)},
			"plain text, no origin":     {http.MethodPost, put, putA, browserHeaders(firefox, plain)},
			"text without a type":       {http.MethodPost, put, putA, browserHeaders(chrome, crossFetch...)},
			"form":                      {http.MethodPost, put, "key=YS8x&value=dg%3D%3D", browserHeaders(chrome, append(crossForm, evil, form)...)},
			"form of plain text":        {http.MethodPost, put, putA[:len(putA)-1] + `,"x":"="}`, browserHeaders(firefox, append(crossForm, evil, "Content-Type: text/plain")...)},
			"form of a sandboxed frame": {http.MethodPost, put, putA, browserHeaders(chrome, append(crossForm, "Origin: null", form)...)},
			"same site, other origin":   {http.MethodPost, put, putA, browserHeaders(chrome, "Sec-Fetch-Site: same-site", "Origin: https://127.0.0.1:1", plain)},
			"JSON without asking":       {http.MethodPost, put, putA, browserHeaders(chrome, append(crossFetch, evil, "Content-Type: application/json")...)},
			"question before JSON":      {http.MethodOptions, put, "", browserHeaders(chrome, append(crossFetch, evil, "Access-Control-Request-Method: POST", "Access-Control-Request-Headers: content-type")...)},
			"WebSocket, Chrome":         {http.MethodGet, put, "", browserHeaders(chrome, append(upgrade, evil)...)},
			"WebSocket, Firefox":        {http.MethodGet, put, "", browserHeaders(firefox, append(upgrade, evil, "Sec-Fetch-Site: cross-site", "Sec-Fetch-Mode: websocket", "Sec-Fetch-Dest: empty")...)},
			"WebSocket for a watch":     {http.MethodGet, "/v3/watch", "", browserHeaders(chrome, append(upgrade, evil)...)},
			"WebSocket of a frame":      {http.MethodGet, put, "", browserHeaders(chrome, append(upgrade, "Origin: null")...)},
			"login":                     {http.MethodPost, "/v3/auth/authenticate", `{"name":"root","password":"root"}`, browserHeaders(chrome, append(crossFetch, evil, plain)...)},
			"turning it off":            {http.MethodPost, "/v3/auth/disable", "{}", browserHeaders(chrome, append(crossFetch, evil, plain)...)},
		} {
			if code := browserRequest(t, cert, r.method, url+r.path, r.body, r.headers); code != http.StatusForbidden && code != http.StatusUnsupportedMediaType {
				t.Errorf("%s: %d", name, code)
			}
		}
		if n := keys(); n != 0 {
			t.Errorf("%d keys were written", n)
		}

		own := []string{"Origin: " + url, "Sec-Fetch-Site: same-origin", "Content-Type: application/json"}
		for name, r := range map[string]struct {
			method, body string
			headers      map[string]string
			want         int
		}{
			"own page":             {http.MethodPost, putA, browserHeaders(chrome, own...), http.StatusOK},
			"own page's WebSocket": {http.MethodGet, "", browserHeaders(chrome, append(upgrade, "Origin: "+url)...), http.StatusSwitchingProtocols},
			"curl -d":              {http.MethodPost, getB, map[string]string{"User-Agent": "curl/8.14.1", "Accept": "*/*", "Content-Type": "application/x-www-form-urlencoded"}, http.StatusOK},
			"a program":            {http.MethodPost, putA, nil, http.StatusOK},
		} {
			if code := browserRequest(t, cert, r.method, url+put, r.body, r.headers); code != r.want {
				t.Errorf("%s: %d", name, code)
			}
		}
		if n := keys(); n != 2 {
			t.Errorf("%d keys were written", n)
		}
	})
}
