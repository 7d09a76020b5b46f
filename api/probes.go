package api

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/doctor"
)

// serveLivez serves the liveness probe, which fails only if a restart would help this member.
func (h *handlers) serveLivez(w http.ResponseWriter, r *http.Request) {
	h.probe(w, r, "livez", doctor.Serving(doctor.Live))
}

// serveReadyz serves the readiness probe: whether this member should receive client traffic.
func (h *handlers) serveReadyz(w http.ResponseWriter, r *http.Request) {
	h.probe(w, r, "readyz", doctor.Serving(doctor.Ready))
}

// probeTarget gives the checks access to the client API of this member.
type probeTarget struct {
	StatusBackend
	h        *handlers
	liveness bool
}

// Stuck returns how long a write to the log has been blocked. The liveness probe ignores a stall that the other
// members share, because a supervisor would then restart all of them.
func (s probeTarget) Stuck() time.Duration {
	if s.liveness {
		return s.Hung()
	}
	return s.StatusBackend.Stuck()
}

func (s probeTarget) Read(ctx context.Context, serializable bool) error {
	return s.h.read(ctx, serializable)
}

func (s probeTarget) Patience() time.Duration { return s.h.opts.ElectionTimeout }

func (s probeTarget) Learner(ctx context.Context) (bool, error) {
	st, err := s.h.opts.Backend.Status(ctx)
	return st.GetIsLearner(), err
}

// probe serves /<kind> with all checks except the excluded ones, and /<kind>/<name> with one
// check. It lists every failed check with its reason. It also lists those that passed if one
// failed, or with `verbose`.
func (h *handlers) probe(w http.ResponseWriter, r *http.Request, kind string, checks []doctor.Check) {
	if !requireGET(w, r) {
		return
	}
	checks, known := h.selectChecks(r, kind, checks)
	if !known {
		http.NotFound(w, r)
		return
	}

	ctx, cancel := context.WithTimeout(r.Context(), h.opts.RequestTimeout)
	defer cancel()

	var report strings.Builder
	failed := false
	for _, c := range checks {
		err := c.Service(ctx, probeTarget{StatusBackend: h.opts.Backend, h: h, liveness: kind == "livez"})
		h.health.record(kind, c.Name, err)
		if err == nil {
			fmt.Fprintf(&report, "[+]%s ok\n", c.Name)
			continue
		}
		failed = true
		fmt.Fprintf(&report, "[-]%s failed: %s\n", c.Name, errorText(err))
	}

	if failed {
		h.opts.Log.Error().Str("path", "/"+kind).Str("output", report.String()).Msg("health check failed")
		http.Error(w, strings.TrimSuffix(report.String(), "\n"), http.StatusServiceUnavailable)
		return
	}

	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if _, verbose := r.URL.Query()["verbose"]; verbose {
		fmt.Fprint(w, report.String())
	}
	fmt.Fprint(w, "ok\n")
}

// selectChecks returns the checks that a request selects. It returns false for an unknown check.
func (h *handlers) selectChecks(r *http.Request, kind string, checks []doctor.Check) ([]doctor.Check, bool) {
	if name := strings.TrimPrefix(r.URL.Path, "/"+kind+"/"); name != r.URL.Path && name != "" {
		i := slices.IndexFunc(checks, func(c doctor.Check) bool { return c.Name == name })
		if i < 0 {
			return nil, false
		}
		return checks[i : i+1], true
	}

	exclude := r.URL.Query()["exclude"]
	for _, name := range exclude {
		if !slices.ContainsFunc(checks, func(c doctor.Check) bool { return c.Name == name }) {
			h.opts.Log.Warn().Str("path", "/"+kind).Str("exclude", name).Msg("cannot exclude unknown health check")
		}
	}
	return slices.DeleteFunc(checks, func(c doctor.Check) bool { return slices.Contains(exclude, c.Name) }), true
}
