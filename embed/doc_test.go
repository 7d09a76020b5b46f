package embed_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/embed"
	"github.com/conclave-kv/conclave/internal/testkit"
)

func TestDoc_leadsToSettings(t *testing.T) {
	source, err := os.ReadFile("doc.go")
	testkit.Must(t, err)
	text := string(source)

	for _, settings := range []reflect.Type{reflect.TypeFor[daemon.Config](), reflect.TypeFor[daemon.TLSFiles]()} {
		if command := "go doc " + settings.PkgPath() + "." + settings.Name(); !strings.Contains(text, command) {
			t.Errorf("the package comment lacks %q", command)
		}
	}

	items := regexp.MustCompile(`(?m)^//   - (.*?):`).FindAllStringSubmatch(text, -1)
	if len(items) == 0 {
		t.Error("the package comment lists no settings")
	}
	for _, item := range items {
		for name := range strings.SplitSeq(item[1], ", ") {
			if _, ok := reflect.TypeFor[daemon.Config]().FieldByName(name); !ok {
				t.Errorf("the package comment lists %s, which is not a field of daemon.Config", name)
			}
		}
	}
}

func TestStart_servesProfilesOnlyOnClientURLs(t *testing.T) {
	t.Parallel()
	c := start(t, embed.Config{Configure: func(_ int, m *daemon.Config) { m.EnablePprof = true }})

	for _, path := range []string{"/debug/pprof/", "/debug/pprof/cmdline", "/debug/pprof/heap"} {
		resp, err := http.Get(c.Endpoints()[0] + path)
		testkit.Must(t, err)
		testkit.Must(t, resp.Body.Close())
		if resp.StatusCode != http.StatusOK {
			t.Errorf("%s: %s", path, resp.Status)
		}

		if _, pattern := http.DefaultServeMux.Handler(httptest.NewRequest(http.MethodGet, path, nil)); pattern != "" {
			t.Errorf("the default mux serves %s", pattern)
		}
	}
	http.DefaultClient.CloseIdleConnections()
}

// No package of the module imports net/http/pprof, directly or through a dependency.
func TestImports_noDefaultProfiles(t *testing.T) {
	t.Parallel()
	out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", "../...").Output()
	testkit.Must(t, err)

	packages := strings.Fields(string(out))
	if !slices.Contains(packages, "net/http") {
		t.Fatalf("go list printed %q", out)
	}
	if slices.Contains(packages, "net/http/pprof") {
		t.Error("a package imports net/http/pprof, which registers its handlers on http.DefaultServeMux; use api/profiling")
	}
}
