package api

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/api/listener"
)

// fakeDiscovery serves the paths of a discovery service, and echoes each request.
type fakeDiscovery struct{}

func (fakeDiscovery) Serves(path string) bool { return strings.HasPrefix(path, "/v2/keys/") }

func (fakeDiscovery) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	fmt.Fprintf(w, "%s %s", r.Method, r.FormValue("value"))
}

func TestHTTP_disabledDiscoveryNamesTheFlag(t *testing.T) {
	handler := (&handlers{}).client()
	for _, path := range []string{"/v2/keys/discovery/t/_config/size", "/new?size=3"} {
		got := httptest.NewRecorder()
		handler.ServeHTTP(got, httptest.NewRequestWithContext(t.Context(), http.MethodPut, path, strings.NewReader("value=3")))
		if got.Code != http.StatusNotFound || !strings.Contains(got.Body.String(), "--enable-discovery") {
			t.Errorf("%s: %d %s", path, got.Code, got.Body)
		}
	}
}

// The client socket requires certificates. New hosts have none yet, and use the discovery
// socket, which serves nothing else.
func TestListener_discoverySocket(t *testing.T) {
	ls, err := listener.Listen(listener.Config{ClientURLs: parseURLs(t, "https://127.0.0.1:0"), DiscoveryURLs: parseURLs(t, "https://127.0.0.1:0", "http://127.0.0.1:0")})
	must(t, err)
	f := start(t, "https", func(o *Options) {
		must(t, o.Listeners.Close())
		o.Listeners = ls
		o.Discovery = fakeDiscovery{}
	})

	noCertificate := f.pki.client.Clone()
	noCertificate.Certificates = nil
	for _, c := range []struct {
		url  string
		tls  *tls.Config
		want string // the body or status code; empty if the request must fail
	}{
		{ls.DiscoveryURLs()[0].String() + "/v2/keys/t", noCertificate, "PUT a"},
		{ls.DiscoveryURLs()[1].String() + "/v2/keys/t", nil, "PUT a"},
		{ls.ClientURLs()[0].String() + "/v2/keys/t", f.pki.client, "PUT a"},
		{ls.ClientURLs()[0].String() + "/v2/keys/t", noCertificate, ""},
		{ls.DiscoveryURLs()[0].String() + "/v3/kv/put", noCertificate, "404"},
	} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, c.url, strings.NewReader("value=a"))
		must(t, err)
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")

		transport := &http.Transport{TLSClientConfig: c.tls, DisableKeepAlives: true}
		resp, err := transport.RoundTrip(req)
		if err != nil {
			if c.want != "" {
				t.Errorf("%s: %v", c.url, err)
			}
			continue
		}

		body, err := io.ReadAll(resp.Body)
		must(t, err)
		_ = resp.Body.Close()
		if got := string(body); c.want == "" || (got != c.want && c.want != fmt.Sprint(resp.StatusCode)) {
			t.Errorf("%s returned %d %q, want %q", c.url, resp.StatusCode, got, c.want)
		}
	}
}
