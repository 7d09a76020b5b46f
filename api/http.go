package api

import (
	"log"
	"net/http"
	"time"

	"github.com/klauspost/compress/gzhttp"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/rs/zerolog"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/api/admission"
	"github.com/conclave-kv/conclave/api/listener"
	"github.com/conclave-kv/conclave/api/profiling"
	"github.com/conclave-kv/conclave/api/relay"
	"github.com/conclave-kv/conclave/internal/base/logging"
)

const (
	bodyTimeout      = 10 * time.Second // for the body of a request (no handler here needs one)
	responseTimeout  = time.Minute      // for a client to read a response
	profileTimeout   = 10 * time.Minute // the same for /debug/pprof/, which records before it responds
	waitTimeout      = 2 * time.Minute  // the same for discovery, where a client may wait for a member
	deadPeerTimeout  = time.Minute      // an HTTP/2 connection that is silent for this long gets a ping
	maxRequestHeader = 64 << 10         // bytes
	maxScrapes       = 32               // concurrent /metrics
)

// handlers are the handlers for HTTP clients. All sockets share them.
type handlers struct {
	opts    Options
	authn   authenticator
	grpc    *grpc.Server
	streams map[string]bool // see clientStreams
	relay   *relay.Relay
	health  *healthMetrics
	scrapes http.Handler
	gateway http.Handler // nil without a gateway
}

func newHandlers(o Options, authn authenticator, g *grpc.Server, r *relay.Relay) (*handlers, error) {
	hm, err := newHealthMetrics(o.Registry)
	if err != nil {
		return nil, err
	}
	// gzhttp compresses with less CPU time than promhttp does.
	scrapes := gzhttp.GzipHandler(promhttp.InstrumentMetricHandler(o.Registry,
		promhttp.HandlerFor(o.Registry, promhttp.HandlerOpts{MaxRequestsInFlight: maxScrapes, DisableCompression: true})))
	return &handlers{opts: o, authn: authn, grpc: g, streams: clientStreams(g), relay: r, health: hm, scrapes: scrapes}, nil
}

// newHTTP returns an HTTP server for HTTP/1.1 and HTTP/2. It sets no timeout for a whole
// request, because a gRPC stream may use it. withDeadlines sets a timeout for everything else.
func (s *Server) newHTTP(h http.Handler) *http.Server {
	server := &http.Server{
		Handler:           exemptHealthChecks(h, s.admission.Handler(h)),
		ReadHeaderTimeout: s.opts.HeaderTimeout,
		IdleTimeout:       s.opts.IdleTimeout,
		MaxHeaderBytes:    maxRequestHeader,
		ErrorLog:          log.New(logging.DebugLines(s.opts.Log.Sample(&zerolog.BurstSampler{Burst: 20, Period: time.Second})), "", 0),
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams: int(s.opts.MaxStreams),
			SendPingTimeout:      deadPeerTimeout,
			WriteByteTimeout:     responseTimeout,
		},
	}
	listener.ConfigureHTTP(server)
	admission.ConfigureHTTP(server)
	return server
}

func (h *handlers) client() http.Handler {
	mux := h.common()
	mux.Handle("/version", withDeadlines(responseTimeout, http.HandlerFunc(h.version)))
	mux.Handle("/debug/vars", withDeadlines(responseTimeout, http.HandlerFunc(h.vars)))
	if h.opts.Profiling {
		mux.Handle("/debug/pprof/", withDeadlines(profileTimeout, profiling.Handler(h.commandLine)))
	}

	if h.gateway != nil {
		mux.Handle("/v3/", h.gateway)
	}
	if h.opts.Discovery == nil {
		mux.Handle("/v2/", withDeadlines(responseTimeout, http.HandlerFunc(discoveryDisabled)))
		mux.Handle("/new", withDeadlines(responseTimeout, http.HandlerFunc(discoveryDisabled)))
	}
	h.mountConsole(mux)

	discovery := h.discovery()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// A gRPC client that also offered HTTP/1. grpc's HTTP handler is slower than its own
		// server, but gives the same responses.
		if admission.IsGRPC(r) {
			_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // gRPC has limits of its own
			h.grpc.ServeHTTP(w, admission.LimitGRPC(r, h.streams[r.URL.Path]))
			return
		}

		if h.opts.Discovery != nil && h.opts.Discovery.Serves(r.URL.Path) {
			discovery.ServeHTTP(w, r)
			return
		}
		mux.ServeHTTP(w, r)
	})
}

// discovery returns the handler for the discovery sockets. The client sockets use it too, for
// its own paths.
func (h *handlers) discovery() http.Handler {
	return withDeadlines(waitTimeout, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if h.opts.Discovery == nil || !h.opts.Discovery.Serves(r.URL.Path) {
			http.NotFound(w, r)
			return
		}
		h.opts.Discovery.ServeHTTP(w, h.authn.withHTTPCertificateCheck(r))
	}))
}

// discoveryDisabled responds at the paths of the discovery service if the member does not run it.
func discoveryDisabled(w http.ResponseWriter, _ *http.Request) {
	http.Error(w, "404 page not found: to create and use discovery tokens, restart this member with --enable-discovery. "+
		"The rest of etcd's v2 API is not supported; use the v3 API.", http.StatusNotFound)
}

func (h *handlers) common() *http.ServeMux {
	mux := http.NewServeMux()
	for path, f := range map[string]http.HandlerFunc{
		"/health": h.serveHealth,
		"/livez":  h.serveLivez, "/livez/": h.serveLivez,
		"/readyz": h.serveReadyz, "/readyz/": h.serveReadyz,
	} {
		mux.Handle(path, withDeadlines(responseTimeout, f))
	}
	mux.Handle("/metrics", withDeadlines(responseTimeout, h.scrapes))
	return mux
}

// withDeadlines limits the time for the request's body, and for the client to read the response.
func withDeadlines(timeout time.Duration, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c := http.NewResponseController(w)
		if r.Body != http.NoBody {
			_ = c.SetReadDeadline(time.Now().Add(bodyTimeout))
		}
		_ = c.SetWriteDeadline(time.Now().Add(timeout))
		next.ServeHTTP(w, r)
	})
}

func requireGET(w http.ResponseWriter, r *http.Request) bool {
	if r.Method == http.MethodGet {
		return true
	}
	w.Header().Set("Allow", http.MethodGet)
	http.Error(w, "Method Not Allowed", http.StatusMethodNotAllowed)
	return false
}
