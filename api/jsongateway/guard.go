package jsongateway

import (
	"encoding/json"
	"fmt"
	"mime"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"
	"google.golang.org/grpc/codes"
)

// GuardOptions configure Guard.
type GuardOptions struct {
	Origins     []string      // --cors; "*" adds none
	Hosts       []string      // --host-whitelist; empty or "*": any host
	Names       []string      // hosts of this member's URLs
	BodyTimeout time.Duration // for the body of a request that is rejected, or matches no route
	Log         zerolog.Logger
	// Rejected is called for each rejected request.
	Rejected func(r *http.Request, start time.Time, status int, reason string)
}

type guard struct {
	GuardOptions
	origins *http.CrossOriginProtection
	next    http.Handler
}

// wildcard is the default of etcd's flags for "any".
const wildcard = "*"

// CheckOrigins returns an error if an origin in --cors is not valid.
func CheckOrigins(origins []string) error {
	_, err := trustOrigins(origins)
	return err
}

// trustOrigins returns the check for these origins. "*" adds none: it is etcd's default, and an
// operator who keeps the default does not want every web page to use the cluster.
func trustOrigins(origins []string) (*http.CrossOriginProtection, error) {
	p := http.NewCrossOriginProtection()
	for _, o := range origins {
		if o == wildcard {
			continue
		}
		if p.AddTrustedOrigin(o) != nil {
			return nil, fmt.Errorf("invalid origin %q; use scheme://host[:port]", o)
		}
	}
	return p, nil
}

// Guard returns a handler that keeps web pages from using a visitor's browser, network position
// and client certificate against the cluster. Other clients pose no such risk, so curl -d works,
// although it declares its data as a form. docs/security.md describes each attack.
//
// If a request from a browser can do more than read, it must come from a page of the same origin
// or of one in --cors, and it must be JSON. Over plaintext it must also be addressed to a name of
// this member.
func Guard(o GuardOptions, next http.Handler) (http.Handler, error) {
	origins, err := trustOrigins(o.Origins)
	if err != nil {
		return nil, err
	}
	if slices.Contains(o.Hosts, wildcard) {
		o.Hosts = nil
	}
	return &guard{o, origins, next}, nil
}

// ServeHTTP passes on the requests that are allowed.
func (g *guard) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	start := time.Now()
	if r.Body != http.NoBody { // net/http reads the rest that a handler leaves, and waits for it
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(g.BodyTimeout))
	}
	if route, isBeta := strings.CutPrefix(r.URL.Path, "/v3beta/"); isBeta {
		r.URL.Path = "/v3/" + route
	}

	if status, reason := g.refuse(r); reason != "" {
		g.Log.Warn().Str("remote-addr", r.RemoteAddr).Str("origin", r.Header.Get("Origin")).Str("host", r.Host).
			Str("path", r.URL.Path).Str("reason", reason).Msg("rejected an HTTP request that a web page may have forged")
		g.Rejected(r, start, status, reason)
		w.Header().Set("Connection", "close") // its body is not read
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		_ = json.NewEncoder(w).Encode(map[string]any{"code": int(codes.PermissionDenied), "message": reason}) // as the gateway's errors
		return
	}

	g.setCORSHeaders(w.Header(), r.Header.Get("Origin"))
	if r.Method == http.MethodOptions {
		w.WriteHeader(http.StatusOK)
		return
	}
	g.next.ServeHTTP(w, r)
}

// refuse returns the reason to refuse r, and the HTTP status for it. The reason is empty if r
// is allowed.
func (g *guard) refuse(r *http.Request) (status int, reason string) {
	host := hostOf(r)
	if r.TLS == nil && len(g.Hosts) > 0 && !slices.Contains(g.Hosts, host) {
		return http.StatusMisdirectedRequest, fmt.Sprintf("host %q is not in --host-whitelist; add it there, or use https", host)
	}
	if !mayWrite(r) || !fromBrowser(r) {
		return 0, ""
	}

	post := r
	if r.Method != http.MethodPost { // the origin check would allow these methods as reads
		post = r.Clone(r.Context())
		post.Method = http.MethodPost
	}
	origin, present := r.Header["Origin"]
	emptyOrigin := present && origin[0] == ""
	if err := g.origins.Check(post); err != nil || emptyOrigin {
		return http.StatusForbidden, fmt.Sprintf("request of a page of another origin, %q; name it in --cors to allow it", r.Header.Get("Origin"))
	}

	if r.TLS == nil && !g.ownHost(host) {
		return http.StatusMisdirectedRequest, fmt.Sprintf("host %q is not known to be this member's; name it in --host-whitelist or --advertise-client-urls, or use https", host)
	}
	if r.Method == http.MethodPost && !isJSON(r) {
		return http.StatusUnsupportedMediaType, "from a browser only JSON is taken; send Content-Type: application/json"
	}
	return 0, ""
}

// mayWrite reports whether r can do more than read: every call of the gateway is a POST, a
// WebSocket begins with a GET, and a preflight asks for permission to act.
func mayWrite(r *http.Request) bool {
	switch r.Method {
	case http.MethodGet, http.MethodHead:
		return r.Header.Get("Upgrade") != ""
	case http.MethodOptions:
		return r.Header.Get("Access-Control-Request-Method") != ""
	}
	return true
}

// fromBrowser reports whether r may come from a web browser. Current browsers send headers that
// say where a request comes from, and pages cannot set these. An older one can be recognized by
// its User-Agent.
func fromBrowser(r *http.Request) bool {
	for _, name := range []string{"Origin", "Sec-Fetch-Site", "Sec-Fetch-Mode", "Sec-Fetch-Dest"} {
		if _, ok := r.Header[name]; ok {
			return true
		}
	}
	return strings.HasPrefix(r.UserAgent(), "Mozilla/")
}

// isJSON reports whether r declares its body as JSON. A page can send that to another origin
// only with this origin's consent.
func isJSON(r *http.Request) bool {
	kind, _, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
	return err == nil && kind == "application/json"
}

// ownHost reports whether a host name belongs to this member, whatever DNS says. IP addresses
// always do: a page whose origin is an address was served from that address.
func (g *guard) ownHost(host string) bool {
	loopbackName := host == "localhost" || strings.HasSuffix(host, ".localhost")
	configured := slices.Contains(g.Names, host) || slices.Contains(g.Hosts, host)
	return net.ParseIP(host) != nil || loopbackName || configured
}

// hostOf returns the host that a request is addressed to, without port and brackets.
func hostOf(r *http.Request) string {
	host, _, err := net.SplitHostPort(r.Host)
	if err != nil {
		host = strings.Trim(r.Host, "[]")
	}
	return strings.ToLower(host)
}

// setCORSHeaders tells a browser that pages of this origin may read the response, if --cors has the
// origin.
func (g *guard) setCORSHeaders(h http.Header, origin string) {
	if len(g.Origins) == 0 {
		return
	}
	h.Add("Vary", "Origin")
	if origin == "" || origin == wildcard || !slices.Contains(g.Origins, origin) {
		return
	}
	h.Set("Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE")
	h.Set("Access-Control-Allow-Origin", origin)
	h.Set("Access-Control-Allow-Headers", "accept, content-type, authorization")
}
