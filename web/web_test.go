package web

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// maxCompressedBytes limits the total size of all files. The console must load quickly, even over a
// slow connection.
const maxCompressedBytes = 150_000

func TestFiles_small(t *testing.T) {
	total := 0
	for name, f := range loadFiles() {
		if name == "" {
			continue // an alias of index.html
		}
		if f.contentType == "" {
			t.Errorf("%s has no content type", name)
		}
		total += len(f.gzipped)
	}
	t.Logf("%d bytes compressed", total)
	if total > maxCompressedBytes {
		t.Errorf("the console has %d bytes compressed, more than %d", total, maxCompressedBytes)
	}
}

// index.html lists all modules, so that the browser requests them in parallel. Otherwise each level
// of imports costs another round trip.
func TestFiles_modulesNamed(t *testing.T) {
	files := loadFiles()
	page := string(files["index.html"].plain)
	for name := range files {
		if strings.HasSuffix(name, ".js") && !strings.Contains(page, `"`+name+`"`) {
			t.Errorf("index.html does not name %s", name)
		}
	}
}

func TestHandler_idle(t *testing.T) {
	if n := testing.AllocsPerRun(10, func() { Handler() }); n > 20 {
		t.Errorf("creating an unused console handler took %v allocations, want at most 20", n)
	}
	resp := httptest.NewRecorder()
	Handler().ServeHTTP(resp, httptest.NewRequest(http.MethodGet, Path, nil))
	if resp.Code != http.StatusOK || resp.Header().Get("Set-Cookie") != "" || resp.Header().Get("Content-Security-Policy") != contentSecurityPolicy {
		t.Errorf("%d %v", resp.Code, resp.Header())
	}
}
