package api

import (
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/conclave-kv/conclave/api/listener"
)

// ServeRepairing answers on the client ports, until ctx ends, for a member that is repairing its data and
// has no Backend. /livez succeeds, so that a supervisor lets the repair finish. /metrics works. Other
// HTTP requests fail with the text of reason, and gRPC connections are closed, so that clients use
// another member. Of o it uses Listeners, which it closes, TLS, Revoked, Registry and Log.
func ServeRepairing(ctx context.Context, o Options, reason func() string) error {
	const timeout = 10 * time.Second
	mux, err := listener.New(listener.Options{
		Listeners: o.Listeners, TLS: o.TLS, Revoked: o.Revoked, Registry: o.Registry, Quiet: true, Log: o.Log,
		HandshakeTimeout: timeout, MaxHandshakes: 1024, MaxStreams: DefaultMaxStreams,
	})
	if err != nil {
		return err
	}

	var work sync.WaitGroup
	var servers []*http.Server
	for _, role := range []listener.Role{listener.RoleClient, listener.RoleMetrics, listener.RoleDiscovery, listener.RoleConsole} {
		routes := repairingRoutes(reason)
		if role == listener.RoleClient || role == listener.RoleMetrics {
			routes.Handle("/metrics", promhttp.HandlerFor(o.Registry, promhttp.HandlerOpts{MaxRequestsInFlight: 4}))
		}
		server := &http.Server{
			Handler: routes, ErrorLog: log.New(io.Discard, "", 0),
			ReadTimeout: timeout, WriteTimeout: timeout, IdleTimeout: timeout, MaxHeaderBytes: maxRequestHeader,
		}
		listener.ConfigureHTTP(server)
		servers = append(servers, server)
		work.Go(func() { _ = server.Serve(mux.HTTP(role)) })
	}

	work.Go(func() {
		for c, err := mux.GRPC().Accept(); err == nil; c, err = mux.GRPC().Accept() {
			_ = c.Close()
		}
	})

	mux.Start()
	<-ctx.Done()

	mux.StopAccepting()
	for _, server := range servers {
		_ = server.Close() // its listener is only a queue
	}
	mux.Close()
	work.Wait()
	return nil
}

func repairingRoutes(reason func() string) *http.ServeMux {
	routes := http.NewServeMux()
	live := func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") }
	routes.HandleFunc("/livez", live)
	routes.HandleFunc("/livez/", live)
	routes.HandleFunc("/health", func(w http.ResponseWriter, _ *http.Request) {
		writeJSON(w, http.StatusServiceUnavailable, map[string]string{"health": "false", "reason": reason()})
	})
	routes.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		text := reason()
		if strings.HasPrefix(r.URL.Path, "/readyz") {
			text = "[-]data_corruption failed: " + text
		}
		http.Error(w, text, http.StatusServiceUnavailable)
	})
	return routes
}
