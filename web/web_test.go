package web

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// maxCompressedBytes is the greatest size of all files together, compressed, in bytes: a console must load
// quickly, even over a slow line.
const maxCompressedBytes = 150_000

func TestFiles_small(t *testing.T) {
	total := 0
	for name, f := range loadFiles() {
		if name == "" {
			continue // index.html once more
		}
		if f.kind == "" {
			t.Errorf("%s has no content type", name)
		}
		total += len(f.packed)
	}
	t.Logf("%d bytes compressed", total)
	if total > maxCompressedBytes {
		t.Errorf("the console has %d bytes compressed, more than %d", total, maxCompressedBytes)
	}
}

// index.html names all modules, so that the browser requests them at once. Otherwise it finds
// some only in others, one round trip after the other.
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
	answer := httptest.NewRecorder()
	Handler().ServeHTTP(answer, httptest.NewRequest(http.MethodGet, Path, nil))
	if answer.Code != http.StatusOK || answer.Header().Get("Set-Cookie") != "" || answer.Header().Get("Content-Security-Policy") != policy {
		t.Errorf("%d %v", answer.Code, answer.Header())
	}
}
