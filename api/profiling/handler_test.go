package profiling

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	_ "net/http/pprof" // the reference, on http.DefaultServeMux
	"os"
	"reflect"
	"regexp"
	"runtime"
	"runtime/pprof"
	"runtime/trace"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/pprof/profile"

	"github.com/conclave-kv/conclave/internal/testkit"
)

var (
	handler = Handler(func() []string { return os.Args })
	custom  = pprof.NewProfile("example.com/custom")
)

// request sends a GET request, or a POST request if there is a body.
func request(ctx context.Context, h http.Handler, path, body string) *httptest.ResponseRecorder {
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	response := httptest.NewRecorder()
	h.ServeHTTP(response, httptest.NewRequestWithContext(ctx, method, prefix+path, strings.NewReader(body)))
	return response
}

// compare checks that the status and the headers are those of net/http/pprof, and returns both bodies.
func compare(ctx context.Context, t *testing.T, path string) (got, want string) {
	t.Helper()
	ours := request(ctx, handler, path, "")
	reference := request(ctx, http.DefaultServeMux, path, "")
	if ours.Code != reference.Code || !reflect.DeepEqual(ours.Header(), reference.Header()) {
		t.Errorf("%s: %d %v, want %d %v", path, ours.Code, ours.Header(), reference.Code, reference.Header())
	}
	return ours.Body.String(), reference.Body.String()
}

func parse(t *testing.T, body string) *profile.Profile {
	t.Helper()
	p, err := profile.ParseData([]byte(body))
	testkit.Must(t, err)
	return p
}

func TestHandler_textAndErrors(t *testing.T) {
	testkit.Must(t, pprof.StartCPUProfile(io.Discard))
	defer pprof.StopCPUProfile()
	testkit.Must(t, trace.Start(io.Discard))
	defer trace.Stop()
	canceled, cancel := context.WithCancel(t.Context())
	cancel()

	for _, path := range []string{
		"cmdline", "symbol", "symbol?" + strings.Repeat("1", 5000), custom.Name() + "?debug=1",
		"nothing", "heap/", "profile", "trace", custom.Name() + "?seconds=1",
		"heap?seconds=0", "heap?seconds=0.5", "heap?seconds=1&debug=1", "heap?seconds=100",
	} {
		if got, want := compare(canceled, t, path); got != want {
			t.Errorf("%s: %q, want %q", path, got, want)
		}
	}
}

func TestHandler_index(t *testing.T) {
	links := regexp.MustCompile(`<a href=.*?</a>`)
	got, want := compare(t.Context(), t, "")
	if !slices.Equal(links.FindAllString(got, -1), links.FindAllString(want, -1)) {
		t.Errorf("the links of\n%s\ndiffer from those of\n%s", got, want)
	}
}

func TestHandler_symbols(t *testing.T) {
	counter := reflect.ValueOf(strings.Repeat).Pointer()
	counters := fmt.Sprintf("%#x+0+text+%d", counter, counter)
	want := "num_symbols: 1\n" + strings.Repeat(fmt.Sprintf("%#x strings.Repeat\n", counter), 2)

	for path, body := range map[string]string{"symbol?" + counters: "", "symbol": counters} {
		if got := request(t.Context(), handler, path, body).Body.String(); got != want {
			t.Errorf("%s: %q, want %q", path, got, want)
		}
	}
}

func TestHandler_namedProfiles(t *testing.T) {
	digits := regexp.MustCompile(`\d+`)
	heading := func(text string) string {
		line, _, _ := strings.Cut(text, "\n")
		return digits.ReplaceAllString(line, "N")
	}

	synctest.Test(t, func(t *testing.T) {
		for _, p := range pprof.Profiles() {
			for _, query := range []string{"?debug=1", "?debug=2"} {
				if got, want := compare(t.Context(), t, p.Name()+query); heading(got) != heading(want) {
					t.Errorf("%s%s begins with %q, want %q", p.Name(), query, heading(got), heading(want))
				}
			}
			if p == custom {
				continue
			}

			for _, query := range []string{"", "?seconds=7"} {
				body, referenceBody := compare(t.Context(), t, p.Name()+query)
				got := parse(t, body)
				want := parse(t, referenceBody)
				if !reflect.DeepEqual(got.SampleType, want.SampleType) || got.DurationNanos != want.DurationNanos {
					t.Errorf("%s%s: got\n%v\nwant\n%v", p.Name(), query, got, want)
				}
			}
		}
	})
}

func TestHandler_collectsGarbageOnRequest(t *testing.T) {
	for path, want := range map[string]uint32{"heap": 0, "heap?gc=1": 1, "allocs?gc=1": 0} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		request(t.Context(), handler, path, "")
		runtime.ReadMemStats(&after)
		if got := after.NumForcedGC - before.NumForcedGC; got != want {
			t.Errorf("%s: %d collections, want %d", path, got, want)
		}
	}
}

func TestHandler_deltaHasOnlyChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		run := func(name string, f func()) {
			pprof.Do(t.Context(), pprof.Labels("name", name), func(context.Context) { go f() })
		}
		untilEnd := func() { <-t.Context().Done() }
		run("stays", untilEnd)
		run("exits", func() {
			time.Sleep(time.Second)
			run("starts", untilEnd)
		})
		synctest.Wait()

		delta := parse(t, request(t.Context(), handler, "goroutine?seconds=2", "").Body.String())
		got := map[string]int64{}
		for _, sample := range delta.Sample {
			for _, name := range sample.Label["name"] {
				got[name] += sample.Value[0]
			}
		}
		if want := map[string]int64{"exits": -1, "starts": 1}; !reflect.DeepEqual(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

// Recordings use the runtime's own clock and goroutines, so this test runs in real time.
func TestHandler_recordings(t *testing.T) {
	response := request(t.Context(), handler, "profile?seconds=1", "")
	cpu := parse(t, response.Body.String())
	if duration := time.Duration(cpu.DurationNanos); cpu.PeriodType.Type != "cpu" || duration < time.Second/2 || duration >= defaultCPUSeconds*time.Second {
		t.Errorf("a profile of %s for %s", cpu.PeriodType.Type, duration)
	}

	if got, _ := compare(t.Context(), t, "trace?seconds=0.01"); !strings.HasPrefix(got, "go 1.") {
		t.Errorf("the trace begins with %.20q", got)
	}

	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	compare(canceled, t, "profile?seconds=3600")
	compare(canceled, t, "trace?seconds=3600")
}
