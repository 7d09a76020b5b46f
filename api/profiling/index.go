package profiling

import (
	"fmt"
	"html"
	"io"
	"maps"
	"net/http"
	"net/url"
	"runtime/pprof"
	"slices"
)

var descriptions = map[string]string{
	"allocs":        "A sample of all past memory allocations.",
	"block":         "Stack traces that blocked on synchronization primitives.",
	"cmdline":       "The command line of the process.",
	"goroutine":     "Stack traces of all goroutines. With debug=2, they have the format of a panic.",
	"goroutineleak": "Stack traces of leaked goroutines. With debug=2, they have the format of a panic.",
	"heap":          "A sample of the allocations of live objects. With gc=1, a garbage collection runs first.",
	"mutex":         "Stack traces of the holders of contended mutexes.",
	"profile":       "A CPU profile, for go tool pprof. The parameter seconds sets its duration.",
	"symbol":        "The function names for program counters, which are separated by + in the query or in a POST body.",
	"threadcreate":  "Stack traces that created operating system threads.",
	"trace":         "An execution trace, for go tool trace. The parameter seconds sets its duration.",
}

const (
	indexHeader = `<html>
<head><title>/debug/pprof/</title></head>
<body>
/debug/pprof/
<p>Set debug=1 as a query parameter to get a profile as text.</p>
Types of profiles available:
<table>
<thead><td>Count</td><td>Profile</td><td>Description</td></thead>
`
	indexRow    = "<tr><td>%d</td><td><a href='%s'>%s</a></td><td>%s</td></tr>\n"
	indexFooter = `</table>
<a href="goroutine?debug=2">full goroutine stack dump</a>
</body>
</html>
`
)

// serveIndex serves the page that links to all other paths.
func serveIndex(w http.ResponseWriter) {
	counts := map[string]int{"cmdline": 0, "profile": 0, "symbol": 0, "trace": 0}
	for _, p := range pprof.Profiles() {
		counts[p.Name()] = p.Count()
	}

	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	_, _ = io.WriteString(w, indexHeader)
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		link := url.URL{Path: name, RawQuery: "debug=1"}
		_, _ = fmt.Fprintf(w, indexRow, counts[name], link.String(), html.EscapeString(name), descriptions[name])
	}
	_, _ = io.WriteString(w, indexFooter)
}
