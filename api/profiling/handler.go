package profiling

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"runtime/pprof"
	"runtime/trace"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

const prefix = "/debug/pprof/"

// The default durations of recordings, in seconds.
const (
	defaultCPUSeconds   = 30
	defaultTraceSeconds = 1
)

// Handler returns the handler for /debug/pprof/ and all paths below it. commandLine returns the
// arguments of the process, as clients may see them.
func Handler(commandLine func() []string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Content-Type-Options", "nosniff")

		switch name := strings.TrimPrefix(r.URL.Path, prefix); name {
		case "":
			serveIndex(w)
		case "cmdline":
			setText(w)
			_, _ = io.WriteString(w, strings.Join(commandLine(), "\x00"))
		case "profile":
			serveCPU(w, r)
		case "symbol":
			serveSymbols(w, r)
		case "trace":
			serveTrace(w, r)
		default:
			serveNamed(w, r, name)
		}
	})
}

func serveCPU(w http.ResponseWriter, r *http.Request) {
	seconds, err := strconv.ParseInt(r.FormValue("seconds"), 10, 64)
	if err != nil || seconds <= 0 {
		seconds = defaultCPUSeconds
	}

	setDownload(w, "profile")
	if err := pprof.StartCPUProfile(w); err != nil {
		serveError(w, http.StatusInternalServerError, "Could not enable CPU profiling: "+err.Error())
		return
	}
	defer pprof.StopCPUProfile()
	wait.For(r.Context(), time.Duration(seconds)*time.Second)
}

func serveTrace(w http.ResponseWriter, r *http.Request) {
	seconds, err := strconv.ParseFloat(r.FormValue("seconds"), 64)
	if err != nil || seconds <= 0 {
		seconds = defaultTraceSeconds
	}

	setDownload(w, "trace")
	if err := trace.Start(w); err != nil {
		serveError(w, http.StatusInternalServerError, "Could not enable tracing: "+err.Error())
		return
	}
	defer trace.Stop()
	wait.For(r.Context(), time.Duration(seconds*float64(time.Second)))
}

// serveSymbols names the functions at program counters, which are separated by "+".
func serveSymbols(w http.ResponseWriter, r *http.Request) {
	counters := bufio.NewReader(strings.NewReader(r.URL.RawQuery))
	if r.Method == http.MethodPost {
		counters = bufio.NewReader(r.Body)
	}

	// An HTTP/1 body must be read before the response begins. To pprof, any number above 0 means
	// that symbols are available.
	response := bytes.NewBufferString("num_symbols: 1\n")
	var err error
	for err == nil {
		var word []byte
		word, err = counters.ReadSlice('+')
		counter, _ := strconv.ParseUint(strings.TrimSuffix(string(word), "+"), 0, 64)
		if function := runtime.FuncForPC(uintptr(counter)); function != nil {
			fmt.Fprintf(response, "%#x %s\n", counter, function.Name())
		}
	}
	if !errors.Is(err, io.EOF) {
		fmt.Fprintf(response, "reading request: %v\n", err)
	}

	setText(w)
	_, _ = response.WriteTo(w)
}

// serveNamed serves a profile of runtime/pprof, such as heap or goroutine.
func serveNamed(w http.ResponseWriter, r *http.Request, name string) {
	p := pprof.Lookup(name)
	if p == nil {
		serveError(w, http.StatusNotFound, "Unknown profile")
		return
	}
	if r.FormValue("seconds") != "" {
		serveDelta(w, r, p)
		return
	}

	if name == "heap" && intParameter(r, "gc") > 0 {
		runtime.GC()
	}

	debug := intParameter(r, "debug")
	if debug == 0 {
		setDownload(w, name)
	} else {
		setText(w)
	}
	_ = p.WriteTo(w, debug) // it fails only if the client is gone
}

// intParameter returns 0 for a parameter that is missing or not a valid number.
func intParameter(r *http.Request, name string) int {
	n, _ := strconv.Atoi(r.FormValue(name))
	return n
}

func setText(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
}

func setDownload(w http.ResponseWriter, filename string) {
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Disposition", `attachment; filename="`+filename+`"`)
}

func serveError(w http.ResponseWriter, status int, message string) {
	w.Header().Del("Content-Disposition")
	w.Header().Set("X-Go-Pprof", "1") // makes go tool pprof print the message
	http.Error(w, message, status)
}
