package proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/conclave-kv/conclave/client"
)

// listenMetrics opens MetricsAddr, if it is set. An address without a scheme is plaintext.
func (p *grpcProxy) listenMetrics(ctx context.Context) (net.Listener, error) {
	addr := p.MetricsAddr
	if addr == "" {
		return nil, nil
	}

	u, err := url.Parse(addr)
	if err != nil || u.Host == "" {
		u = &url.URL{Scheme: "http", Host: addr}
	}
	servesTLS := u.Scheme == "https" && p.TLS != nil
	if u.Scheme != "http" && !servesTLS {
		return nil, client.ConfigErrorf("invalid --metrics-addr %s: expected http://HOST:PORT, or https://HOST:PORT with --cert-file", addr)
	}

	ln, err := new(net.ListenConfig).Listen(ctx, "tcp", u.Host)
	if err != nil {
		return nil, fmt.Errorf("--metrics-addr %s: %w", addr, err)
	}
	if u.Scheme == "https" {
		ln = tls.NewListener(ln, p.TLS)
	}
	return ln, nil
}

// serveMetrics serves the HTTP endpoints on ln until ctx is done.
func (p *grpcProxy) serveMetrics(ctx context.Context, ln net.Listener) {
	server := &http.Server{Handler: p.routes(), ReadHeaderTimeout: 10 * time.Second, ReadTimeout: 20 * time.Second, WriteTimeout: time.Minute, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 16 << 10}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	if err := server.Serve(ln); !errors.Is(err, http.ErrServerClosed) {
		p.Log.Error().Err(err).Msg("stopped serving --metrics-addr")
	}
}

// routes are the HTTP endpoints of --listen-addr and --metrics-addr.
func (p *grpcProxy) routes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /metrics", p.memberMetrics)
	mux.HandleFunc("GET /health", p.health)
	mux.HandleFunc("GET /proxy/metrics", p.proxyMetrics)
	mux.HandleFunc("GET /proxy/health", p.health)
	return mux
}

// memberMetrics serves the metrics of the first member that responds, as etcd's proxy does.
func (p *grpcProxy) memberMetrics(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), connectTimeout)
	defer cancel()
	for _, ep := range p.members.Endpoints() {
		if text := p.Cluster.Metrics(ctx, ep); text != nil {
			w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
			_, _ = w.Write(text) // the client may have disconnected
			return
		}
	}
	http.Error(w, "no member responded to /metrics", http.StatusBadGateway)
}

func (p *grpcProxy) proxyMetrics(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
	fmt.Fprintf(w, "# HELP conclave_proxy_calls_total Total number of client calls received by the proxy.\n# TYPE conclave_proxy_calls_total counter\nconclave_proxy_calls_total %d\n"+
		"# HELP conclave_proxy_open_calls Number of client calls in flight.\n# TYPE conclave_proxy_open_calls gauge\nconclave_proxy_open_calls %d\n", p.calls.Load(), p.open.Load())
}

// health reads a key from a member. An authorization error also shows that the member is healthy.
func (p *grpcProxy) health(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), connectTimeout)
	defer cancel()

	err := p.guard.err()
	if err == nil {
		_, err = p.members.Get(ctx, "health")
	}

	w.Header().Set("Content-Type", "application/json")
	if err != nil && !errors.Is(err, rpctypes.ErrPermissionDenied) && !errors.Is(err, rpctypes.ErrUserEmpty) {
		w.WriteHeader(http.StatusServiceUnavailable)
		fmt.Fprintf(w, `{"health":"false","reason":%q}`, err.Error())
		return
	}
	fmt.Fprint(w, `{"health":"true"}`)
}
