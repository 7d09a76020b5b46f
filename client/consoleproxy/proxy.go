package consoleproxy

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/internal/base/lazy"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/web"
)

//go:embed static
var static embed.FS

// How a page sends the session secret. A WebSocket cannot have headers, so it uses the query.
const (
	sessionHeader    = "Conclave-Session"
	sessionParameter = "session"
)

// The gRPC codes of the proxy's own errors. The page does not offer a login for them.
const (
	codeInvalidArgument    = 3
	codeFailedPrecondition = 9
	codeUnavailable        = 14
)

var selectsCluster = lazy.Regexp(`--(endpoints|discovery-srv|discovery-dns)[ =]`)

// Options configure a Proxy.
type Options struct {
	Cluster client.Options
	Port    int // on 127.0.0.1; 0 selects a free one
	// Context and Flags tell the page how to reach the same cluster from a shell. Flags are quoted for
	// a shell, and contain no secret. If they select no cluster, Start adds the endpoints.
	Context, Flags string
	// Notef reports the start and the outcome of a revert. It may be nil, and must be safe for concurrent use.
	Notef func(format string, args ...any)
}

// Proxy is a running server.
type Proxy struct {
	o       Options
	host    string // address and port
	members *failoverTransport
	reverts *reverts
	server  *http.Server
	cancel  context.CancelFunc
	served  chan struct{}
	token   string
	session string

	mu       sync.Mutex
	used     bool   // the token was exchanged
	launcher string // directory of the file that OpenBrowser wrote
}

// Start listens and serves. It does not connect to the cluster yet.
func Start(ctx context.Context, o Options) (*Proxy, error) {
	members, err := newFailoverTransport(o.Cluster)
	if err != nil {
		return nil, err
	}
	if o.Context == "" && !selectsCluster().MatchString(o.Flags) { // another shell may have another default
		o.Flags = strings.TrimSpace("--endpoints " + term.ShellQuote(strings.Join(o.Cluster.Endpoints, ",")) + " " + o.Flags)
	}

	l, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(o.Port)))
	if err != nil {
		return nil, fmt.Errorf("serve the console: %w", err)
	}

	p := &Proxy{o: o, host: l.Addr().String(), members: members, served: make(chan struct{}), token: rand.Text(), session: rand.Text()}
	ctx, p.cancel = context.WithCancel(ctx) // also closes WebSockets, which the server does not track
	p.reverts = newReverts(ctx, o)
	p.server = &http.Server{
		Handler: p.guard(p.routes()), ReadHeaderTimeout: 10 * time.Second, IdleTimeout: time.Minute,
		BaseContext: func(net.Listener) context.Context { return ctx }, ErrorLog: log.New(io.Discard, "", 0),
	}

	go func() {
		defer close(p.served)
		_ = p.server.Serve(l) // returns on Close
	}()
	return p, nil
}

// Link returns the address that signs in one browser, once. The token is in the fragment, so that
// a program that only previews the link does not use it up.
func (p *Proxy) Link() string { return "http://" + p.host + "/#" + p.token }

// Close stops the server and closes all connections. If that interrupts a revert, the error says how to resume it.
func (p *Proxy) Close() error {
	p.cancel()
	err := p.server.Close()
	<-p.served
	err = errors.Join(err, p.reverts.close())
	p.members.transport.CloseIdleConnections()

	p.mu.Lock()
	defer p.mu.Unlock()
	return errors.Join(err, p.removeLauncher())
}

func (p *Proxy) routes() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /{$}", file("static/enter.html"))
	mux.Handle("GET /enter.js", file("static/enter.js"))
	mux.HandleFunc("POST /session", p.signIn)
	mux.Handle(web.Path, web.Handler())
	p.addRevertRoutes(mux)
	mux.Handle("/v3/", p.requireSession(&httputil.ReverseProxy{
		Rewrite: stripBrowser, Transport: p.members, FlushInterval: -1, ErrorLog: log.New(io.Discard, "", 0),
		ModifyResponse: func(r *http.Response) error {
			r.Header.Del("Set-Cookie")
			return nil
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			writeError(w, http.StatusBadGateway, codeUnavailable, err.Error())
		},
	}))
	return mux
}

func file(name string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) { http.ServeFileFS(w, r, static, name) }
}

// guard rejects requests for another host name (DNS rebinding), and those of other origins' pages.
// Only a navigation to a page may come from elsewhere.
func (p *Proxy) guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; frame-ancestors 'none'")
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Cache-Control", "no-store")

		origin := r.Header.Get("Origin")
		site := r.Header.Get("Sec-Fetch-Site")
		navigation := r.Method == http.MethodGet && r.Header.Get("Sec-Fetch-Mode") == "navigate"
		switch {
		case r.Host != p.host:
			writeError(w, http.StatusMisdirectedRequest, codeFailedPrecondition, "the console is served only at http://"+p.host)
		case origin != "" && origin != "http://"+p.host, site != "" && site != "same-origin" && !navigation:
			writeError(w, http.StatusForbidden, codeFailedPrecondition, "requests from other origins are not allowed")
		default:
			next.ServeHTTP(w, r)
		}
	})
}

func equal(a, b string) bool { return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1 }

// signIn exchanges the token for the session secret. A browser that has the secret may open the link again.
func (p *Proxy) signIn(w http.ResponseWriter, r *http.Request) {
	if !equal(r.Header.Get(sessionHeader), p.session) && !p.redeem(r.Header.Get("Conclave-Token")) {
		writeError(w, http.StatusForbidden, codeFailedPrecondition, "This link is invalid or was already used. For a new one, run conclave console.")
		return
	}

	user := ""
	if auth := p.o.Cluster.Auth; auth != nil {
		user = auth.Username
	}
	writeJSON(w, http.StatusOK, map[string]any{
		"session": p.session,
		"proxy":   map[string]string{"context": p.o.Context, "flags": p.o.Flags, "user": user, "certificate_serial": serialOf(p.o.Cluster.TLS.Cert)},
	})
}

func (p *Proxy) redeem(token string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.used || !equal(token, p.token) {
		return false
	}
	p.used = true
	_ = p.removeLauncher() // its token is useless now, and Close tries again
	return true
}

// serialOf returns the serial number of the certificate in a file, or "".
func serialOf(path string) string {
	text, _ := os.ReadFile(path) // there may be no certificate
	cert, err := certificate.FirstCertificate(text)
	if err != nil {
		return ""
	}
	return fmt.Sprintf("%x", cert.SerialNumber.Bytes())
}

func (p *Proxy) requireSession(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		secret := r.Header.Get(sessionHeader)
		if strings.EqualFold(r.Header.Get("Upgrade"), "websocket") {
			secret = r.URL.Query().Get(sessionParameter)
		}
		if !equal(secret, p.session) {
			writeError(w, http.StatusForbidden, codeFailedPrecondition, "this browser has no session; open the link that conclave console prints")
			return
		}
		next.ServeHTTP(w, r)
	})
}

// stripBrowser keeps only the headers that the gateway needs. So the session secret and the cookies
// of other local servers never reach the cluster.
func stripBrowser(r *httputil.ProxyRequest) {
	r.Out.URL.RawQuery = ""
	for name := range r.Out.Header {
		switch name {
		case "Content-Type", "Authorization", "Connection", "Upgrade":
		default:
			if !strings.HasPrefix(name, "Sec-Websocket-") {
				r.Out.Header.Del(name)
			}
		}
	}
}

// gatewayError is an error in the gateway's format.
type gatewayError struct {
	Code    int    `json:"code"`
	Message string `json:"message"`
}

func (e *gatewayError) Error() string { return e.Message }

func writeError(w http.ResponseWriter, status, code int, message string) {
	writeJSON(w, status, gatewayError{Code: code, Message: message})
}

func writeJSON(w http.ResponseWriter, status int, response any) {
	w.Header().Set("Content-Type", "application/json")
	w.Header()["Date"] = nil // the page would take it for a member's time
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(response) // an error means that the browser is gone
}
