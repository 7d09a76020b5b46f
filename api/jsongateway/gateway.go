package jsongateway

import (
	"context"
	"errors"
	"math"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"go.etcd.io/etcd/api/v3/etcdserverpb/gw"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/api/admission"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/pb/lockpb"
)

// services are the services with a JSON form: POST /v3/..., with the routes of etcd's
// published gateway code. A service that is not registered with gRPC returns Unimplemented
// (501).
var services = []func(context.Context, *runtime.ServeMux, *grpc.ClientConn) error{
	gw.RegisterKVHandler,
	gw.RegisterLeaseHandler,
	gw.RegisterWatchHandler,
	gw.RegisterAuthHandler,
	gw.RegisterClusterHandler,
	gw.RegisterMaintenanceHandler,
	lockpb.RegisterLockHandler,
	lockpb.RegisterElectionHandler,
	// Our own routes are POST /v3/conclave/NOUN/VERB. Calls that return the cluster secret or
	// take a CA's key (PKI.RotateSecret, PKI.RotateCA) have no route: no key passes through a
	// browser.
	conclavepb.RegisterPKIHandler,
	conclavepb.RegisterDebugHandler,
	conclavepb.RegisterAccessHandler,
	conclavepb.RegisterSharesHandler,
	conclavepb.RegisterUpgradeHandler,
	conclavepb.RegisterAuditHandler,
	conclavepb.RegisterOverviewHandler,
	conclavepb.RegisterTimelineHandler,
}

// connectionWindow is the HTTP/2 window of the gateway's connection, in bytes. Only stream windows cause buffering.
const connectionWindow = 4 << 20

// Options configure a Gateway. All fields are required.
type Options struct {
	// Connect opens a connection to the gRPC server, which must report info as the peer's AuthInfo.
	Connect func(ctx context.Context, info credentials.AuthInfo) (net.Conn, error)
	Bulk    BulkOptions

	MaxMessageBytes int           // of a gRPC message
	MaxHeaderBytes  uint32        // of a call's metadata
	BodyTimeout     time.Duration // between two chunks of a message; a complete message may take six times as long
	ResponseTimeout time.Duration // for a client to read the next 256 KiB of a response
	PingInterval    time.Duration // between pings of a WebSocket, and for the reply to one
}

// Gateway is the http.Handler that translates JSON requests into gRPC calls. Requests must have
// passed admission.Controller.Handler.
type Gateway struct {
	opts    Options
	limits  limits
	mux     *runtime.ServeMux
	conn    *grpc.ClientConn
	callers *callers

	draining, ctx context.Context // for WebSockets: canceled by Drain, and by Close
	drain, cancel context.CancelFunc

	mu      sync.Mutex // makes running.Add happen before Drain's Wait
	stopped bool
	running sync.WaitGroup // running requests
}

// New returns a Gateway. It connects at the first request.
func New(o Options) (*Gateway, error) {
	info := authInfo{credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}, newCallers()}
	conn, err := grpc.NewClient("passthrough:///gateway",
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return o.Connect(ctx, info) }),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32), grpc.ForceCodecV2(exactCodec{})),
		grpc.WithStaticStreamWindowSize(admission.Window), // gRPC would let it grow to 16 MiB
		grpc.WithStaticConnWindowSize(connectionWindow),
		grpc.WithMaxHeaderListSize(o.MaxHeaderBytes),
		grpc.WithDisableServiceConfig(),
		grpc.WithNoProxy(),
		grpc.WithChainStreamInterceptor(info.callers.reportWritten),
		grpc.WithUnaryInterceptor(releaseAfterCall),
	)
	if err != nil {
		return nil, err
	}

	g := &Gateway{opts: o, conn: conn, callers: info.callers, limits: limits{maxJSON(o.MaxMessageBytes), o.BodyTimeout, o.ResponseTimeout}}
	g.draining, g.drain = context.WithCancel(context.Background())
	g.ctx, g.cancel = context.WithCancel(context.Background())

	g.mux = runtime.NewServeMux(
		runtime.WithMarshalerOption(runtime.MIMEWildcard, &runtime.HTTPBodyMarshaler{Marshaler: newMarshaler()}),
		runtime.WithIncomingHeaderMatcher(metadataOf),
		runtime.WithMetadata(func(ctx context.Context, _ *http.Request) metadata.MD { return ticketOf(ctx) }),
		runtime.WithErrorHandler(writeError),
		runtime.WithStreamErrorHandler(func(ctx context.Context, err error) *status.Status { return status.Convert(limitError(ctx, err)) }),
	)

	for _, register := range services {
		if err := register(context.Background(), g.mux, conn); err != nil {
			_ = conn.Close()
			return nil, err
		}
	}
	return g, nil
}

// maxJSON bounds one JSON message, in bytes. Base64 turns three bytes into four; the rest is
// for names and escapes. If a message is within this bound but still too large for gRPC, the
// client gets gRPC's own error.
func maxJSON(maxMessageBytes int) int64 { return 2 * int64(maxMessageBytes) }

// metadataOf returns the metadata name for an HTTP header, as in etcd. It refuses the name that
// identifies the caller.
func metadataOf(header string) (string, bool) {
	key, ok := runtime.LegacyHeaderMatcher(header) // the default drops Grpc-Metadata-Hasleader
	return key, ok && !strings.EqualFold(key, ticketKey)
}

// dropZeroTimeout makes a timeout such as "0S" mean no deadline, as in etcd. grpc-gateway would fail the call.
func dropZeroTimeout(header http.Header) {
	const name, units = "Grpc-Timeout", "HMSmun"

	timeout := header.Get(name)
	unit := strings.TrimLeft(timeout, "0")
	if unit != timeout && len(unit) == 1 && strings.Contains(units, unit) {
		header.Del(name)
	}
}

// ServeHTTP serves one request below /v3/.
func (g *Gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !g.startRequest() {
		http.Error(w, "the member is shutting down", http.StatusServiceUnavailable)
		return
	}
	defer g.running.Done()

	dropZeroTimeout(r.Header)
	if isWebSocket(r) {
		g.serveWebSocket(w, r)
		return
	}

	ticket, finish := g.callers.register(r)
	defer finish()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()

	control := http.NewResponseController(w)
	reqBody := newBody(r.Body, control, g.limits, cancel)
	messages := g.newRequests(ctx, cancel, r, reqBody)
	if !messages.stream && r.ContentLength >= 0 {
		messages.oversize = r.ContentLength > messages.maxSize
		messages.maxSize = min(r.ContentLength, messages.maxSize)
	}

	r = r.WithContext(context.WithValue(ctx, inboundKey{}, inbound{ticket, reqBody, messages}))
	r.Body = messages
	if r.ContentLength != 0 {
		reqBody.setDeadline()
	}

	out := &pacedWriter{ResponseWriter: w, control: control, timeout: g.limits.response}
	defer func() { reqBody.finish(out.duplex) }()
	g.mux.ServeHTTP(out, r)
}

// newRequests returns the messages of r. ctx and cancel are those of its call.
func (g *Gateway) newRequests(ctx context.Context, cancel func(), r *http.Request, from source) *requests {
	return &requests{
		source: from, call: admission.CallOf(r.Context()), bulk: g.opts.Bulk, ctx: ctx, cancel: cancel,
		stream: bidirectional(r.URL.Path), maxSize: g.limits.size,
	}
}

// startRequest counts a request that Drain waits for. It returns false once Drain has begun.
func (g *Gateway) startRequest() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.stopped {
		return false
	}
	g.running.Add(1)
	return true
}

// Drain refuses new requests, and waits until the running ones finish or ctx is done. The gRPC
// server cancels their calls when it stops.
func (g *Gateway) Drain(ctx context.Context) {
	g.mu.Lock()
	g.stopped = true
	g.mu.Unlock()
	g.drain()

	done := make(chan struct{})
	go func() {
		g.running.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// Close closes the connection. Requests that are still running fail.
func (g *Gateway) Close() {
	g.cancel()
	_ = g.conn.Close()
}

// inbound is the state of a request while its call runs.
type inbound struct {
	ticket   string
	body     *body // nil for a WebSocket
	requests *requests
}

type inboundKey struct{}

// ticketOf returns the metadata for the call of a request.
func ticketOf(ctx context.Context) metadata.MD {
	c, _ := ctx.Value(inboundKey{}).(inbound)
	return metadata.Pairs(ticketKey, c.ticket)
}

// writeError reports errors as etcd does, except where limitError replaces the error.
func writeError(ctx context.Context, mux *runtime.ServeMux, m runtime.Marshaler, w http.ResponseWriter, r *http.Request, err error) {
	if cause := limitError(ctx, err); status.Code(cause) == codes.DeadlineExceeded && !errors.Is(cause, err) {
		err = &runtime.HTTPStatusError{HTTPStatus: http.StatusRequestTimeout, Err: cause}
	} else {
		err = cause
	}
	runtime.DefaultHTTPErrorHandler(ctx, mux, m, w, r, err)
}

// limitError returns the limit that a request's body exceeded, or err if there is none. A message
// that is too large gets gRPC's error. A message that does not arrive in time gets its own.
func limitError(ctx context.Context, err error) error {
	c, ok := ctx.Value(inboundKey{}).(inbound)
	if !ok {
		return err
	}
	if refusal := c.requests.refusal.Load(); refusal != nil {
		return *refusal
	}

	if c.body == nil {
		return err
	}
	failed := c.body.failed.Load()
	switch {
	case failed == nil:
	case errors.Is(*failed, errBodyTooLarge):
		return status.Error(codes.ResourceExhausted, (*failed).Error())
	case errors.Is(*failed, errBodySlow):
		return status.Error(codes.DeadlineExceeded, (*failed).Error())
	}
	return err
}
