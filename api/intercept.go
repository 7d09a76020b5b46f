package api

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/rs/zerolog"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/api/jsongateway"
	"github.com/conclave-kv/conclave/api/methods"
	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

// unknownAPIVersion is counted for clients that name no API version.
const unknownAPIVersion = "unknown"

// interceptor is the one interceptor for unary calls and streams. It counts calls, checks their
// metadata, translates errors and logs slow calls. A chain of interceptors would cost
// allocations on every put.
type interceptor struct {
	authn         authenticator
	audit         *auditor // nil: nothing is recorded
	metrics       *rpcMetrics
	backend       StatusBackend
	streams       *streams
	meter         *meter
	bulk          *bulkAdmitter
	lists         *listings
	codec         *accountingCodec
	ready         <-chan struct{} // nil: immediately
	log           zerolog.Logger
	slowLog       zerolog.Logger // rate-limited, because an overload makes every call slow
	slowThreshold time.Duration  // 0: slow calls are not logged
	debug         bool           // every call is logged

	learnersServe bool
	readReplica   bool
}

func (i *interceptor) unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	start := time.Now()
	method := methods.Lookup(info.FullMethod)
	mm := i.metrics.methods[info.FullMethod]()
	mm.started.Inc()
	mm.msgReceived.Inc()

	var resp any
	elements, decodeErr := i.bulk.finishDecoding(ctx, req)
	defer elements.Release()
	record := i.audit.startRecord(method, req, start)
	ctx, identifyErr := jsongateway.Identify(ctx)

	// Failed calls are recorded and counted too.
	needsLeader, err := i.metadata(ctx, "unary")
	if err = cmp.Or(identifyErr, err, decodeErr); err == nil {
		err = i.admit(ctx, method, req, needsLeader)
	}
	serve := func(ctx context.Context) (context.Context, any, error) {
		ctx, err := i.authn.authorizeUnary(ctx, method, req)
		if err != nil {
			return ctx, nil, err
		}
		if ctx, err = i.authn.checkOnArrival(ctx, method); err != nil {
			return ctx, nil, err
		}
		if err := record.ensureRecordable(ctx); err != nil {
			return ctx, nil, err
		}
		resp, err := i.meter.serve(ctx, req, start, i.lists.counted(method, handler))
		return ctx, resp, err
	}
	if err == nil {
		ctx, resp, err = i.authn.repeatIfEnabledMeanwhile(ctx, serve)
	}

	cause := err
	if err != nil {
		i.authn.logDenial(auth.FromContext(ctx))
		i.meter.reportIfRefusal(ctx, req, err)
		resp, err = nil, clientError(info.FullMethod, err)
		if info.FullMethod == pb.Auth_Authenticate_FullMethodName {
			err = retryableLogin(ctx, err)
		}
	}
	record.finish(ctx, resp, cause, err)

	if err == nil && returnsData(method) { // after the record, which says what took effect
		resp, err = i.withholdIfRevoked(ctx, resp)
	}
	if err == nil {
		mm.msgSent.Inc()
	}

	took := time.Since(start)
	code := status.Code(err)
	mm.done(code, took)
	mm.requests.observe(req, code, took)
	slow := i.slowThreshold > 0 && took > i.slowThreshold && !method.Blocking
	if i.debug || slow {
		i.logUnary(ctx, info.FullMethod, start, took, req, resp, err)
	}
	return resp, err
}

// withholdIfRevoked drops the response to a call whose certificate was revoked meanwhile.
func (i *interceptor) withholdIfRevoked(ctx context.Context, resp any) (any, error) {
	if err := newRunningCall(ctx, &i.authn).checkStillValid(); err != nil {
		i.codec.discard(resp)
		return nil, err
	}
	return resp, nil
}

func (i *interceptor) stream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	mm := i.metrics.methods[info.FullMethod]()
	start := time.Now()
	mm.started.Inc()
	err := clientError(info.FullMethod, i.runStream(srv, ss, mm, info, handler))
	mm.done(status.Code(err), time.Since(start))
	return err
}

func (i *interceptor) runStream(srv any, ss grpc.ServerStream, mm *methodMetrics, info *grpc.StreamServerInfo, handler grpc.StreamHandler) (err error) {
	method := methods.Lookup(info.FullMethod)
	caller, err := jsongateway.Identify(ss.Context())
	if err != nil {
		return err
	}
	needsLeader, err := i.metadata(caller, "stream")
	if err != nil {
		return err
	}
	if err := i.admit(caller, method, nil, needsLeader); err != nil {
		return err
	}

	stream := &serverStream{ServerStream: ss, metrics: mm, bulk: i.bulk}
	if !method.AuthorizesItself {
		record := i.audit.startRecord(method, nil, time.Now())
		stream.record = record
		defer func() { record.finishStream(caller, nil, stream.served.Load(), err, toGRPC(err)) }()
		if caller, err = i.authn.authenticateCall(caller, info.FullMethod); err != nil {
			return err
		}
	}

	ctx, done := i.streams.add(caller, needsLeader)
	defer done()
	stream.ctx = ctx
	stream.call = newRunningCall(ctx, &i.authn)
	if info.FullMethod == pb.KV_RangeStream_FullMethodName || info.FullMethod == pb.Watch_Watch_FullMethodName {
		stream.usage = &streamUsage{meter: i.meter, caller: i.authn.caller(ctx)}
	}
	if !method.AuthorizesItself && !auth.OnState(info.FullMethod) {
		stream.authorize = func(req any) error { return i.authn.authorize(ctx, info.FullMethod, req) }
	}

	err = handler(srv, stream)
	if err != nil {
		i.authn.logDenial(auth.FromContext(ctx))
		i.meter.reportIfRefusal(ctx, nil, err)
	}

	// If this server ended the stream, the handler only knows that its context is done. The
	// client must get the cause.
	if cause := context.Cause(ctx); cause != nil && ss.Context().Err() == nil {
		return cause
	}
	return err
}

// admit returns nil if this member can serve a call, whoever makes it. req is nil for a stream.
//
// A stream that requires a leader waits for a short election. The clients of a stopping leader reconnect during
// its handover, and etcd's client cancels its watches and keep-alives at "no leader". A login waits too, because
// that client logs in before each stream, with the stream's metadata.
func (i *interceptor) admit(ctx context.Context, method *methods.Method, req any, needsLeader bool) error {
	if err := i.checkCanServe(method, req); err != nil {
		return err
	}
	if !needsLeader || i.backend.Leader() != 0 {
		return nil
	}

	isStream := req == nil
	isLogin := method.Name == pb.Auth_Authenticate_FullMethodName
	if !isStream && !isLogin {
		return i.streams.leaderlessError()
	}

	if err := i.streams.awaitLeader(ctx); err != nil {
		return err
	}
	return i.checkCanServe(method, req) // the member's state may have changed meanwhile
}

// checkCanServe returns why this member cannot serve a call now, even with a leader.
func (i *interceptor) checkCanServe(method *methods.Method, req any) error {
	switch {
	case !wait.IsClosed(i.ready) && !method.ServedIn(methods.Starting, req):
		return errNotReady
	case i.refusesAsLearner(method, req):
		return rpctypes.ErrGRPCNotSupportedForLearner
	case i.backend.Damaged() && !method.ServedIn(methods.Damaged, req):
		return rpctypes.ErrGRPCCorrupt
	}
	return nil
}

// refusesAsLearner reports whether this member is a learner that does not serve a call.
func (i *interceptor) refusesAsLearner(method *methods.Method, req any) bool {
	if i.learnersServe || !i.backend.IsLearner() {
		return false
	}

	states := methods.Learner
	if i.readReplica {
		states |= methods.Replica
	}
	return !method.ServedIn(states, req)
}

// metadata checks the metadata that every call may carry, and counts the client's API version.
func (i *interceptor) metadata(ctx context.Context, kind string) (needsLeader bool, err error) {
	version := unknownAPIVersion
	if v := metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataClientAPIVersionKey); len(v) > 0 {
		if version = v[0]; !utf8.ValidString(version) {
			return false, rpctypes.ErrGRPCInvalidClientAPIVersion
		}
	}
	i.metrics.request(kind, version)
	return requiresLeader(ctx), nil
}

// requiresLeader reports whether the client wants the call to fail without a leader.
func requiresLeader(ctx context.Context) bool {
	v := metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataRequireLeaderKey)
	return len(v) > 0 && v[0] == rpctypes.MetadataHasLeader
}

// logUnary writes etcd's "request stats": at debug level for every call, at warn level for slow
// ones. It logs the size of the request, never its content.
func (i *interceptor) logUnary(ctx context.Context, method string, start time.Time, took time.Duration, req, resp any, err error) {
	level := zerolog.DebugLevel
	if i.slowThreshold > 0 && took > i.slowThreshold {
		level = zerolog.WarnLevel
	}
	log := &i.log
	if !i.debug {
		log = &i.slowLog
	}

	e := log.WithLevel(level).
		Time("start time", start).
		Str("time spent", took.String()).
		Str("response type", method).
		Int("request size", sizeOf(req)).
		Int("response size", sizeOf(resp))
	if remote := remoteAddr(ctx); remote != "" {
		e = e.Str("remote", remote)
	}
	if err != nil {
		e = e.Str("error", status.Convert(err).Message())
	}
	e.Msg("request stats")
}

// remoteAddr returns the address of a call's client, or "" if there is none.
func remoteAddr(ctx context.Context) string {
	if p, ok := peer.FromContext(ctx); ok {
		return p.Addr.String()
	}
	return ""
}

func sizeOf(m any) int {
	if p, ok := m.(proto.Message); ok && p != nil {
		return proto.Size(p)
	}
	return 0
}

// serverStream counts messages, checks the caller's certificate for each, and has the context from streams.add.
type serverStream struct {
	grpc.ServerStream
	ctx       context.Context
	call      runningCall
	metrics   *methodMetrics
	bulk      *bulkAdmitter
	authorize func(req any) error // nil: requests on the stream are authorized elsewhere
	record    *pendingRecord      // record of the whole stream; must not be used after the call has ended
	usage     *streamUsage        // nil: not counted
	served    atomic.Bool         // something was sent, perhaps by a goroutine that outlives the call
}

func (s *serverStream) Context() context.Context { return s.ctx }

func (s *serverStream) SendMsg(m any) error {
	if err := s.call.checkStillValid(); err != nil {
		return err
	}

	s.usage.sending(s.ctx, m)
	err := s.ServerStream.SendMsg(m)
	if err == nil {
		s.metrics.msgSent.Inc()
		s.served.Store(true)
	}
	return err
}

func (s *serverStream) RecvMsg(m any) error {
	err := s.ServerStream.RecvMsg(m)
	if err == nil {
		var elements budget.Hold
		elements, err = s.bulk.finishDecoding(s.ctx, m)
		elements.Release()
	}

	if err == nil {
		s.metrics.msgReceived.Inc()
		s.record.describe(m)
		if s.authorize != nil {
			err = s.authorize(m)
		}
		if err == nil {
			err = s.call.checkStillValid()
		}
		if err == nil {
			err = s.record.ensureRecordable(s.ctx)
		}
		if err == nil {
			err = s.usage.received(s.ctx, m)
		}
	}
	return err
}
