package api

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/peer"

	"github.com/conclave-kv/conclave/api/trouble"
	"github.com/conclave-kv/conclave/internal/base/fair"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/base/refusal"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/member"
	"github.com/conclave-kv/conclave/member/shares"
)

// In each refusalPeriod, the log names a client once per resource, and has at most refusalLines
// such lines. So a client that is refused constantly does not hide the others.
const (
	refusalPeriod = 10 * time.Second
	refusalLines  = 20
)

// refusalErrors are the errors by which a handler refuses a request. refusal.For overrides a row.
var refusalErrors = []struct {
	err      error
	resource refusal.Resource
}{
	{errTooManyRequests, refusal.Memory},
	{kv.ErrOverBudget, refusal.Memory},
	{member.ErrResponseTooLarge, refusal.Memory},
	{member.ErrDeleteTooLarge, refusal.Memory},
	{member.ErrLeaseTooLarge, refusal.Memory},
	{member.ErrTooManyRequests, refusal.Queue},
	{member.ErrTooManySnapshots, refusal.Snapshots},
	{member.ErrLoginsBusy, refusal.PasswordChecks},
	{member.ErrLoginsSlowed, refusal.PasswordChecks},
}

// refusalConditions has the refusals about which a status warns.
var refusalConditions = map[refusal.Resource]problem.Code{
	refusal.Memory:      health.MemoryRefused.Code,
	refusal.Streams:     health.StreamsRefused.Code,
	refusal.Stalled:     health.StalledClientsReset.Code,
	refusal.Connections: health.ConnectionsRefused.Code,
	refusal.Handshakes:  health.HandshakesClosed.Code,
}

// exhaustedResource returns the resource for which err refuses a request, or "" if err is not a refusal.
func exhaustedResource(err error) refusal.Resource {
	if err == nil {
		return ""
	}
	if r := refusal.ResourceOf(err); r != "" {
		return r
	}
	for _, row := range refusalErrors {
		if errors.Is(err, row.err) {
			return row.resource
		}
	}
	return ""
}

// refusals counts and logs the refusals of all clients.
type refusals struct {
	total  *prometheus.CounterVec
	log    zerolog.Logger
	recent trouble.Recorder

	mu     sync.Mutex
	since  time.Time // start of the period
	logged map[refusedCaller]bool
}

type refusedCaller struct {
	caller   shares.Caller
	resource refusal.Resource
}

func newRefusals(o Options) *refusals {
	total := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "conclave_refusals_total",
		Help: "Total number of client requests and connections that were refused or reset, by the resource that was lacking.",
	}, []string{"resource"})
	for _, r := range refusal.Resources() {
		total.WithLabelValues(string(r)) // rate() misses the first increase of a new series
	}
	o.Registry.MustRegister(total)
	return &refusals{total: total, log: o.Log, logged: make(map[refusedCaller]bool)}
}

func (r *refusals) add(ctx context.Context, now time.Time, refused refusedCaller) {
	r.total.WithLabelValues(string(refused.resource)).Inc()

	client, isClient := peer.FromContext(ctx)
	if code, warns := refusalConditions[refused.resource]; warns && isClient {
		r.recent.Add(code, refused.caller.Name, fair.Remote(client.Addr).Address())
	}

	if r.shouldLog(now, refused) {
		r.log.Warn().Stringer("client", refused.caller).Str("remote-addr", remoteAddr(ctx)).
			Str("resource", string(refused.resource)).Msg("refused a client")
	}
}

func (r *refusals) shouldLog(now time.Time, refused refusedCaller) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now.Sub(r.since) >= refusalPeriod {
		r.since = now
		clear(r.logged)
	}
	if r.logged[refused] || len(r.logged) >= refusalLines {
		return false
	}
	r.logged[refused] = true
	return true
}

// ClientTrouble returns the recent refusals, with the clients' names and addresses.
func (s *Server) ClientTrouble() []*conclavepb.ClientTrouble { return s.meter.refusals.recent.Recent() }

// reportRefusal is the refusal.Reporter for whatever does not pass the interceptor as an error.
func (m *meter) reportRefusal(ctx context.Context, r refusal.Resource) {
	m.countRefusal(ctx, refusedCaller{m.authn.caller(ctx), r}, nil)
}

// reportIfRefusal reports the error of a call if it is a refusal. req is nil for a stream.
func (m *meter) reportIfRefusal(ctx context.Context, req any, err error) {
	if r := exhaustedResource(err); r != "" {
		u, _ := describeUsage(req)
		m.countRefusal(ctx, refusedCaller{m.authn.caller(ctx), r}, u.key)
	}
	if login, ok := req.(*pb.AuthenticateRequest); ok && errors.Is(err, member.ErrLoginsSlowed) {
		m.reportThrottledLogin(ctx, login.GetName())
	}
}

// reportThrottledLogin makes a status warn. It records the user of the login, since the caller has none yet.
func (m *meter) reportThrottledLogin(ctx context.Context, user string) {
	if m.authn.backend.AuthView().User(user) == nil {
		user = "" // it may be a password in the wrong field
	}
	if client, ok := peer.FromContext(ctx); ok {
		m.refusals.recent.Add(health.LoginsThrottled.Code, user, fair.Remote(client.Addr).Address())
	}
}

func (m *meter) countRefusal(ctx context.Context, refused refusedCaller, key []byte) {
	now := time.Now()
	m.usage.Add(now, refused.caller, key, shares.Counts{Refused: 1})
	m.refusals.add(ctx, now, refused)
}
