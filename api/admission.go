package api

import (
	"context"
	"net/http"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/api/admission"
	"github.com/conclave-kv/conclave/api/methods"
	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/base/refusal"
)

// uncountedHealthChecks is how many health checks an HTTP server runs at a time outside the memory budget.
const uncountedHealthChecks = 4

// newAdmission returns the admission control for the calls that net/http and grpc-go serve.
func (s *Server) newAdmission() *admission.Controller {
	o := s.opts
	return admission.New(admission.Options{
		Memory: o.Memory, Timeout: o.RequestTimeout, StallTimeout: budget.StallTimeout,
		MaxMessageBytes: o.MaxRequestBytes + grpcOverhead,
		Refusal:         errTooManyRequests,
		Refused:         func(ctx context.Context, r refusal.Resource) { s.meter.reportRefusal(s.authn.presumeUser(ctx), r) },
		Client:          s.authn.presumedClient,
		Classify:        classOfPath,
	})
}

// exemptHealthChecks passes a few health checks at a time to direct, and all other requests to admitted.
// A health check does so little that its admission would be a noticeable part of its CPU time.
// HTTP/2 is never exempt, because each of its streams has a buffer.
func exemptHealthChecks(direct, admitted http.Handler) http.Handler {
	var running atomic.Int32
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor == 1 && isHealthPath(r.URL.Path) {
			defer running.Add(-1)
			if running.Add(1) <= uncountedHealthChecks {
				direct.ServeHTTP(w, r)
				return
			}
		}
		admitted.ServeHTTP(w, r)
	})
}

func isHealthPath(path string) bool {
	return path == "/health" || strings.HasPrefix(path, "/livez") || strings.HasPrefix(path, "/readyz")
}

// classOfPath returns the class of an HTTP route or a gRPC method.
func classOfPath(path string) admission.Class {
	switch {
	case isHealthPath(path):
		return admission.Probe
	case path == "/metrics", strings.HasPrefix(path, "/debug/pprof/"):
		return admission.Scrape
	}
	return methods.ClassOf(strings.Replace(path, "/v3beta/", "/v3/", 1))
}

// clientStreams returns the full names of the methods that take many messages.
func clientStreams(g *grpc.Server) map[string]bool {
	names := make(map[string]bool)
	for service, info := range g.GetServiceInfo() {
		for _, m := range info.Methods {
			if m.IsClientStream {
				names["/"+service+"/"+m.Name] = true
			}
		}
	}
	return names
}
