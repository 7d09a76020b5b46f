package web

import (
	"compress/gzip"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

var console = Handler()

func get(method, path string, header ...string) *http.Response {
	r := httptest.NewRequest(method, path, nil)
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	w := httptest.NewRecorder()
	console.ServeHTTP(w, r)
	return w.Result()
}

func TestHandler_headers(t *testing.T) {
	for path, contentType := range map[string]string{"": "text/html", "index.html": "text/html", "app.js": "text/javascript", "style.css": "text/css", "icon.svg": "image/svg+xml"} {
		r := get("GET", Path+path)
		if r.StatusCode != http.StatusOK || !strings.HasPrefix(r.Header.Get("Content-Type"), contentType) {
			t.Errorf("%q: %d %s", path, r.StatusCode, r.Header.Get("Content-Type"))
		}

		csp := r.Header.Get("Content-Security-Policy")
		for _, want := range []string{"default-src 'none'", "connect-src 'self'", "frame-ancestors 'none'", "require-trusted-types-for 'script'"} {
			if !strings.Contains(csp, want) {
				t.Errorf("%q: the policy %q lacks %s", path, csp, want)
			}
		}
		if strings.Contains(csp, "unsafe") || r.Header.Get("X-Content-Type-Options") != "nosniff" || r.Header.Get("Set-Cookie") != "" {
			t.Errorf("%q: %v", path, r.Header)
		}

		if revalidated := get("GET", Path+path, "If-None-Match", r.Header.Get("ETag")); revalidated.StatusCode != http.StatusNotModified {
			t.Errorf("%q again: %d", path, revalidated.StatusCode)
		}
	}
}

func TestHandler_refused(t *testing.T) {
	for request, want := range map[string]int{"GET nothing.js": 404, "GET ../web.go": 404, "GET static/app.js": 404, "POST app.js": 405, "DELETE ": 405} {
		method, path, _ := strings.Cut(request, " ")
		if r := get(method, Path+path); r.StatusCode != want {
			t.Errorf("%s: %d, want %d", request, r.StatusCode, want)
		}
	}
}

// Compressed files decompress to their original content.
func TestHandler_compressed(t *testing.T) {
	for name, f := range loadFiles() {
		r := get("GET", Path+name, "Accept-Encoding", "gzip, br")
		z, err := gzip.NewReader(r.Body)
		if err != nil {
			t.Fatalf("%q: %v", name, err)
		}
		if plain, err := io.ReadAll(z); err != nil || string(plain) != string(f.plain) {
			t.Errorf("%q: the decompressed content differs, error %v", name, err)
		}
	}
}
