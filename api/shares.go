package api

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/base/refusal"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member/shares"
)

// meter counts requests by caller, and enforces the cluster's limits.
type meter struct {
	authn    authenticator
	usage    shares.Usage
	limiter  shares.Limiter
	log      zerolog.Logger // for report-only limits; rate-limited
	refusals *refusals

	activeLimits atomic.Pointer[auth.Limits] // the limits in limiter
	limitsMu     sync.Mutex                  // held while they are replaced
}

func newMeter(authn authenticator, o Options) *meter {
	m := &meter{authn: authn, log: o.Log.Sample(&zerolog.BurstSampler{Burst: 10, Period: time.Minute})}
	m.refusals = newRefusals(o)
	o.Registry.MustRegister(&usageMetrics{meter: m})
	return m
}

// serve runs the handler of a unary request. It counts requests for keys, and delays those that
// exceed a limit.
func (m *meter) serve(ctx context.Context, req any, began time.Time, handler grpc.UnaryHandler) (any, error) {
	u, counted := describeUsage(req)
	if !counted {
		return handler(ctx, req)
	}
	u.caller = m.authn.caller(ctx)
	if err := m.admit(ctx, &u); err != nil {
		return nil, err
	}
	resp, err := handler(ctx, req)
	if exhaustedResource(err) == "" { // the interceptor counts a refusal
		m.record(&u, resp, began)
	}
	return resp, err
}

// admit waits until a request is within the limits. Without any it costs one atomic load.
func (m *meter) admit(ctx context.Context, u *request) error {
	if m.authn.backend.AuthView().Limits() == nil {
		return nil
	}
	m.syncLimits()
	charge, exceeded, err := m.limiter.Admit(ctx, m.limiterRequest(ctx, u))
	u.charge = charge
	for _, limit := range exceeded {
		m.log.Warn().Str("limit", limit.GetSubject().Text()).Str("client", u.caller.String()).
			Msg("request exceeds a report-only limit and was allowed")
	}
	if refused, ok := errors.AsType[*shares.LimitError](err); ok {
		m.countRefusal(ctx, refusedCaller{u.caller, refusal.RateLimit}, u.key)
		return status.Error(codes.ResourceExhausted, "etcdserver: too many requests: "+refused.Error())
	}
	return err
}

// syncLimits gives the limiter the limits of the newest state, if they have changed.
func (m *meter) syncLimits() {
	if m.activeLimits.Load() == m.authn.backend.AuthView().Limits() {
		return
	}
	m.limitsMu.Lock()
	defer m.limitsMu.Unlock()
	newest := m.authn.backend.AuthView().Limits() // a request that was slower must not restore older limits
	m.limiter.Set(newest.All())
	m.activeLimits.Store(newest)
}

// limiterRequest describes a request to the limiter. It copies u, which therefore escapes only while there
// are limits. A request does not count for keys that its caller may not access, or anyone could exhaust
// the limit of a prefix.
func (m *meter) limiterRequest(ctx context.Context, u *request) shares.Request {
	copied := *u
	allowed := sync.OnceValue(func() bool { return m.authn.authorize(ctx, copied.method, copied.req) == nil })
	r := shares.Request{
		Caller: u.caller, Write: u.write,
		Bytes:   func(prefix []byte) int { return payloadSize(copied.req, prefix) },
		Touches: func(prefix []byte) bool { return copied.touches(prefix) && allowed() },
	}
	if user := m.authn.backend.AuthView().User(u.caller.Name); user != nil {
		r.Roles = user.Roles()
	}
	return r
}

func (m *meter) record(u *request, resp any, began time.Time) {
	took := time.Since(began)
	n := shares.Counts{BytesIn: uint64(payloadSize(u.req, nil)), BytesOut: uint64(payloadSize(resp, nil)), Took: took}
	if u.write {
		n.Writes = 1
	} else {
		n.Reads = 1
	}
	m.usage.Add(began.Add(took), u.caller, u.key, n)
	u.chargeResponse(resp)
}

// sharesService is conclave's own Shares service.
type sharesService struct {
	conclavepb.UnsafeSharesServer
	LimitBackend
	header func(revision int64) *pb.ResponseHeader
	meter  *meter
}

// ListLimits returns the newest committed limits, with this member's counters.
func (s *sharesService) ListLimits(ctx context.Context, r *conclavepb.ListLimitsRequest) (*conclavepb.ListLimitsResponse, error) {
	if err := s.meter.authn.backend.Confirm(ctx, conclavepb.Shares_ListLimits_FullMethodName, r); err != nil {
		return nil, err
	}
	s.meter.syncLimits() // there may have been no request since a change
	return &conclavepb.ListLimitsResponse{Limits: s.meter.limiter.States()}, nil
}

// Usage returns this member's request counters by caller and prefix.
func (s *sharesService) Usage(context.Context, *conclavepb.UsageRequest) (*conclavepb.UsageResponse, error) {
	callers, prefixes := s.meter.usage.Top()
	resp := &conclavepb.UsageResponse{MemberId: s.header(0).GetMemberId()}

	view := s.meter.authn.backend.AuthView()
	for _, c := range callers {
		u := usageOf(c.Counts)
		u.User = c.Of.Name
		u.Address = c.Of.Address()
		if user := view.User(c.Of.Name); user != nil {
			u.Roles = user.Roles()
		}
		resp.Callers = append(resp.Callers, u)
	}

	for _, p := range prefixes {
		u := usageOf(p.Counts)
		u.Prefix = []byte(p.Of)
		resp.Prefixes = append(resp.Prefixes, u)
	}
	return resp, nil
}

func usageOf(n shares.Counts) *conclavepb.Usage {
	return &conclavepb.Usage{
		Reads: n.Reads, Writes: n.Writes, Refused: n.Refused, BytesIn: n.BytesIn, BytesOut: n.BytesOut, Microseconds: uint64(n.Took.Microseconds()),
	}
}
