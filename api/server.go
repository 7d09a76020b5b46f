package api

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/rs/zerolog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/health"

	"github.com/conclave-kv/conclave/api/admission"
	"github.com/conclave-kv/conclave/api/grpcserver"
	"github.com/conclave-kv/conclave/api/jsongateway"
	"github.com/conclave-kv/conclave/api/listener"
	"github.com/conclave-kv/conclave/api/relay"
	"github.com/conclave-kv/conclave/internal/base/loglimit"
)

// hardStopTimeout is how long handlers may take to notice that their call was canceled.
const hardStopTimeout = 5 * time.Second

// httpStopTimeout is how long HTTP requests may run during Close. They are probes and scrapes.
// A connection without a request would hold up net/http's own graceful stop for 5 s.
const httpStopTimeout = time.Second

// Server serves clients, from New to Close.
type Server struct {
	opts    Options
	mux     *listener.Mux
	grpc    *grpc.Server
	loop    *grpcserver.Server // serves clients, and grpc only the gateway; nil: grpc serves both
	http    map[listener.Role]*http.Server
	gateway *jsongateway.Gateway // nil if disabled
	relay   *relay.Relay

	admission *admission.Controller

	authn    authenticator
	meter    *meter
	health   *health.Server
	streams  *streams
	metrics  *rpcMetrics
	audit    *auditor // nil without an audit log
	watchLog *watchLog

	ctx    context.Context // canceled by Close
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu      sync.Mutex // makes the start in Serve happen before the wait in Close
	stopped bool

	closeOnce sync.Once
	closed    chan struct{}
	closeErr  error
}

// New assembles a server on bound listeners. It starts no goroutine.
func New(o Options) (*Server, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, err
	}

	s := &Server{opts: o, closed: make(chan struct{}), streams: newStreams(o)}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	unknown := &unknownUsers{log: loglimit.NewBurst(o.Log, zerolog.WarnLevel, "denied more clients whose certificates name unknown users")}
	s.authn = authenticator{
		backend: o.Backend, certificateUser: o.CertificateUser, revoked: o.Revoked, certificateOptional: o.CertificateOptional,
		externalCertificate: o.ExternalCertificate, oldClients: o.OldClients, unknownUsers: unknown,
	}
	s.meter = newMeter(s.authn, o)

	sockets := listener.Options{
		Listeners: o.Listeners, TLS: o.TLS, CertificateOptional: o.CertificateOptional, Registry: o.Registry, Log: o.Log,
		Ready: o.Ready, Revoked: o.Revoked, Extra: o.Guests, InferCloseReasons: o.GRPCServer,
		HandshakeTimeout: o.HandshakeTimeout, MaxHandshakes: o.MaxHandshakes, MaxStreams: o.MaxStreams,
		Budget: o.Memory, Refused: s.meter.reportRefusal,
		Rejected: newLockouts(o.Registry, &s.meter.refusals.recent).add, RetiredCAs: o.RetiredCAs,
	}
	if o.OldClients != nil {
		sockets.Old = o.OldClients
	}
	if o.CertificateUses != nil {
		sockets.Inventory = o.CertificateUses
	}
	if s.mux, err = listener.New(sockets); err != nil {
		return nil, err
	}

	if s.metrics, err = newRPCMetrics(o.Registry, o.HandlingSeconds); err != nil {
		return nil, fmt.Errorf("api: register metrics: %w", err)
	}

	s.relay = relay.New(relay.Options{Member: o.Backend, Timeout: o.RequestTimeout, MaxRequestBytes: o.MaxRequestBytes, ErrorText: errorText, Work: &s.wg})
	s.admission = s.newAdmission()
	s.newGRPC()
	if err := s.newHTTPServers(); err != nil {
		return nil, err
	}
	return s, nil
}

// newHTTPServers creates the JSON gateway, and an HTTP server for each kind of socket.
func (s *Server) newHTTPServers() error {
	o := s.opts
	h, err := newHandlers(o, s.authn, s.grpc, s.relay)
	if err != nil {
		return fmt.Errorf("api: register metrics: %w", err)
	}

	if !o.NoGateway {
		if s.gateway, err = jsongateway.New(jsongateway.Options{
			Connect: s.mux.Connect, MaxMessageBytes: o.MaxRequestBytes + grpcOverhead, MaxHeaderBytes: listener.MaxHeaderList,
			Bulk:        jsongateway.BulkOptions{Elements: bulkElements, MaxTxnOps: o.MaxTxnOps, ElementBytes: elementBytes},
			BodyTimeout: o.BodyTimeout, ResponseTimeout: o.AnswerTimeout, PingInterval: o.IdleTimeout / 2,
		}); err != nil {
			return fmt.Errorf("api: create the JSON gateway: %w", err)
		}
		h.gateway = s.gateway
	}

	s.http = map[listener.Role]*http.Server{listener.RoleMetrics: s.newHTTP(h.common()), listener.RoleDiscovery: s.newHTTP(h.discovery())}
	guard := jsongateway.GuardOptions{
		Origins: o.Origins, Hosts: o.Hosts, Names: o.Names, BodyTimeout: o.BodyTimeout,
		Log: o.Log.Sample(&zerolog.BurstSampler{Burst: 20, Period: time.Second}), Rejected: s.audit.rejectedHTTP,
	}
	for role, next := range map[listener.Role]http.Handler{listener.RoleClient: h.client(), listener.RoleConsole: h.console()} {
		guarded, err := jsongateway.Guard(guard, next)
		if err != nil {
			return fmt.Errorf("--cors: %w", err)
		}
		s.http[role] = s.newHTTP(guarded)
	}
	return nil
}

// Serve serves clients until Close, and then returns nil. Call it only once.
func (s *Server) Serve() error {
	s.start()
	<-s.closed
	return nil
}

func (s *Server) start() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped {
		return
	}

	s.wg.Go(func() { s.streams.watch(s.ctx) })
	s.wg.Go(func() { _ = s.grpc.Serve(s.mux.Pipes()) })
	if s.loop == nil {
		s.wg.Go(func() { _ = s.grpc.Serve(s.mux.GRPC()) })
	} else {
		s.mux.ServeGRPC(s.serveLoop)
	}
	for role, server := range s.http {
		s.wg.Go(func() { _ = server.Serve(s.mux.HTTP(role)) })
	}
	s.mux.Start()
}

// serveLoop passes a client's connection to the grpcserver.Server.
func (s *Server) serveLoop(c net.Conn, info credentials.AuthInfo, mixed bool) {
	var plain http.Handler
	if mixed {
		plain = s.http[listener.RoleClient].Handler
	}
	s.loop.ServeShared(c, info, plain)
}

// Close closes the sockets at once, lets running calls finish within StopTimeout, and then cancels
// them. It waits for every goroutine of the server. The error says that some call did not return
// even then. Only the first call closes the server; later ones wait for it.
func (s *Server) Close() error {
	s.closeOnce.Do(func() {
		s.closeErr = s.stop()
		close(s.closed)
	})
	return s.closeErr
}

// Alive reports whether this member's state can be read. Unlike /livez it does not check the
// disk: a member whose log hangs exits automatically.
func (s *Server) Alive(ctx context.Context) bool {
	return probeRead(ctx, s.opts.Backend, true) == nil
}

func (s *Server) stop() error {
	s.mu.Lock()
	s.stopped = true
	s.mu.Unlock()
	s.mux.StopAccepting()
	s.cancel()
	s.health.Shutdown()
	s.streams.close()

	ctx, cancel := context.WithTimeout(context.Background(), s.opts.StopTimeout)
	defer cancel()
	// gRPC and HTTP stop in parallel. A gRPC call that came through the HTTP server
	// (handlers.http[listener.RoleClient]) is canceled here: only grpc's own transport can drain.
	var httpStopping sync.WaitGroup
	httpStopping.Go(func() {
		if s.gateway != nil {
			s.gateway.Drain(ctx)
		}
		stopHTTP(ctx, s.http[listener.RoleClient])
		stopHTTP(ctx, s.http[listener.RoleConsole])
	})
	httpStopping.Go(func() { stopHTTP(ctx, s.http[listener.RoleMetrics]) })
	httpStopping.Go(func() { stopHTTP(ctx, s.http[listener.RoleDiscovery]) })

	var err error
	if s.loop != nil {
		err = stopGRPC(ctx, s.loop)
	}
	err = errors.Join(err, stopGRPC(ctx, s.grpc))
	httpStopping.Wait()

	if s.gateway != nil {
		s.gateway.Close()
	}
	s.mux.Close()
	s.wg.Wait()
	s.watchLog.close()
	s.authn.unknownUsers.log.Flush()
	return err
}

func stopHTTP(ctx context.Context, h *http.Server) {
	ctx, cancel := context.WithTimeout(ctx, httpStopTimeout)
	defer cancel()
	if err := h.Shutdown(ctx); err != nil {
		_ = h.Close()
	}
}

// A stopper is a gRPC server of either kind.
type stopper interface {
	GracefulStop()
	Stop()
}

// stopGRPC drains g until ctx is done. Then it closes the connections and cancels the calls. It
// reports handlers that keep running, and abandons them.
func stopGRPC(ctx context.Context, g stopper) error {
	graceful := make(chan struct{})
	go func() {
		g.GracefulStop()
		close(graceful)
	}()
	select {
	case <-graceful:
		return nil
	case <-ctx.Done():
	}

	go g.Stop()
	select {
	case <-graceful:
		return nil
	case <-time.After(hardStopTimeout):
		return errors.New("api: some calls did not return after they were canceled")
	}
}
