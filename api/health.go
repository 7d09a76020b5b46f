package api

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

// healthKey is the key that health checks read. It need not exist.
const healthKey = "health"

// healthResponse has etcd's format: health is a string, "true" or "false".
type healthResponse struct {
	Health string `json:"health"`
	Reason string `json:"reason"`
}

// serveHealth serves /health. It waits as long as its read does. Without a quorum, the
// caller's own timeout may come first. Parameters: exclude=NOSPACE (repeatable) ignores that
// alarm; serializable=true checks only this member.
func (h *handlers) serveHealth(w http.ResponseWriter, r *http.Request) {
	if !requireGET(w, r) {
		return
	}
	q := r.URL.Query()
	ctx, cancel := context.WithTimeout(r.Context(), h.opts.RequestTimeout)
	defer cancel()
	reason := h.unhealthyReason(ctx, q["exclude"], q.Get("serializable") == "true")

	resp := healthResponse{Health: "true"}
	code := http.StatusOK
	if reason != "" {
		resp = healthResponse{Health: "false", Reason: reason}
		code = http.StatusServiceUnavailable
		h.health.failures.Inc()
		h.opts.Log.Warn().Str("reason", reason).Msg("serving /health false")
	} else {
		h.health.successes.Inc()
	}
	writeJSON(w, code, resp)
}

// unhealthyReason returns why this member is not healthy, or "" if it is.
func (h *handlers) unhealthyReason(ctx context.Context, exclude []string, serializable bool) string {
	alarms, err := h.opts.Backend.Alarms(ctx)
	if err != nil {
		return "ALARM ERROR:" + errorText(err)
	}
	for _, a := range alarms.GetAlarms() {
		if name := a.GetAlarm().String(); a.GetAlarm() != pb.AlarmType_NONE && !slices.Contains(exclude, name) {
			return "ALARM " + name
		}
	}

	if err := h.opts.Backend.Repairing(); err != nil && !serializable { // a restart would not help
		return "DATA DAMAGED:" + err.Error()
	}
	if !serializable && h.opts.Backend.Leader() == 0 {
		return "RAFT NO LEADER"
	}

	if err := h.read(ctx, serializable); err != nil {
		return "RANGE ERROR:" + errorText(err)
	}
	return ""
}

// read reads a single key, as a client would.
func (h *handlers) read(ctx context.Context, serializable bool) error {
	if serializable && h.opts.Backend.Following().Copying() {
		return nil // the member is alive, and a restart would not complete the copy
	}
	if !serializable {
		if err := h.relay.Health(ctx); err != nil {
			return status.Error(codes.Unavailable, err.Error())
		}
	}

	err := probeRead(ctx, h.opts.Backend, serializable)
	if err == nil && !serializable && !wait.IsClosed(h.opts.Ready) { // such as before it has its certificate
		return status.Error(codes.Unavailable, "this member does not admit clients yet")
	}
	return err
}

func probeRead(ctx context.Context, backend KVBackend, serializable bool) error {
	_, err := backend.Range(auth.AsMember(ctx), &pb.RangeRequest{
		Key: []byte(healthKey), Limit: 1, KeysOnly: true, Serializable: serializable,
	})
	return err
}

// errorText returns the text that a gRPC client would get.
func errorText(err error) string { return status.Convert(toGRPC(err)).Message() }

func writeJSON(w http.ResponseWriter, code int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(v) // an error means that the client is gone
}

type healthMetrics struct {
	successes, failures prometheus.Counter
	check               *prometheus.GaugeVec   // 1 passed, 0 failed; by type and name
	checks              *prometheus.CounterVec // by type, name and status
}

func newHealthMetrics(reg prometheus.Registerer) (*healthMetrics, error) {
	m := &healthMetrics{
		successes: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "etcd_server_health_success", Help: "The total number of successful health checks."}),
		failures: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "etcd_server_health_failures", Help: "The total number of failed health checks."}),
		check: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "etcd_server_healthcheck", Help: "The result of each kind of healthcheck."}, []string{"type", "name"}),
		checks: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "etcd_server_healthchecks_total", Help: "The total number of each kind of healthcheck."}, []string{"type", "name", "status"}),
	}
	return m, registerAll(reg, m.successes, m.failures, m.check, m.checks)
}

func (m *healthMetrics) record(kind, name string, err error) {
	passed := 1.0
	result := "success"
	if err != nil {
		passed = 0
		result = "error"
	}
	m.check.WithLabelValues(kind, name).Set(passed)
	m.checks.WithLabelValues(kind, name, result).Inc()
}
