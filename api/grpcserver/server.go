package grpcserver

import (
	"errors"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

// ErrStopped is the reason for connections that GracefulStop or Stop closes.
var ErrStopped = errors.New("the server is shutting down")

// Server serves gRPC services. Register them before the first Serve.
type Server struct {
	opts    Options
	methods map[string]*method
	idle    chan *call // to goroutines that wait for calls
	workers atomic.Int64
	stopped chan struct{}

	receiveWindow int // of a new stream
	sweeper       sweeper

	largeConns, smallExemptions atomic.Int64 // see allowance.go

	mu       sync.Mutex
	conns    map[*conn]struct{}
	stopping bool           // no connection is added any more
	running  sync.WaitGroup // connections, calls and workers
}

// A method is unary, or a stream.
type method struct {
	service any
	unary   *grpc.MethodDesc
	stream  *grpc.StreamDesc
	info    *grpc.StreamServerInfo

	blocking, paced bool // see MemoryOptions
}

// New returns a Server.
func New(o Options) *Server {
	s := &Server{opts: o, methods: make(map[string]*method), idle: make(chan *call), stopped: make(chan struct{}), conns: make(map[*conn]struct{})}
	s.receiveWindow = windowFor(o.Memory.Budget)
	s.sweeper = sweeper{Server: s, conns: make(map[*conn]*call)}
	return s
}

// RegisterService implements grpc.ServiceRegistrar.
func (s *Server) RegisterService(d *grpc.ServiceDesc, service any) {
	for i := range d.Methods {
		name := "/" + d.ServiceName + "/" + d.Methods[i].MethodName
		blocking := s.opts.Memory.Blocking != nil && s.opts.Memory.Blocking(name)
		s.methods[name] = &method{service: service, unary: &d.Methods[i], blocking: blocking}
	}
	for i := range d.Streams {
		desc := &d.Streams[i]
		name := "/" + d.ServiceName + "/" + desc.StreamName
		s.methods[name] = &method{
			service: service, stream: desc, paced: slices.Contains(s.opts.Memory.Paced, name),
			info: &grpc.StreamServerInfo{FullMethod: name, IsClientStream: desc.ClientStreams, IsServerStream: desc.ServerStreams},
		}
	}
}

// addWorker runs a call on a new goroutine, which then waits for further calls.
func (s *Server) addWorker(c *call) {
	s.running.Go(func() {
		for c != nil {
			c.run()
			c = nil // an idle worker must not keep the request and its connection in memory
			c = s.nextCall()
		}
	})
}

// nextCall waits for a call. It returns nil when the server stops.
//
//go:noinline
func (s *Server) nextCall() *call { // if inlined, the select would keep the previous call alive
	select {
	case c := <-s.idle:
		return c
	case <-s.stopped:
		return nil
	}
}

// start runs a call on a goroutine that waits for one, or on a new one. So there are only as many
// workers as calls have run at the same time.
func (s *Server) start(c *call) {
	select {
	case s.idle <- c:
	default:
		if s.workers.Load() < int64(s.opts.Workers) && s.workers.Add(1) <= int64(s.opts.Workers) {
			s.addWorker(c)
		} else {
			s.running.Go(c.run)
		}
	}
}

// Serve serves a connection and finally closes it, but may return before that. authInfo is the client's
// identity from the TLS handshake, or nil.
func (s *Server) Serve(nc net.Conn, authInfo credentials.AuthInfo) {
	s.ServeShared(nc, authInfo, nil)
}

// ServeShared is Serve for a connection that may also carry plain HTTP requests, as that of a
// reverse proxy does. They go to plain.
func (s *Server) ServeShared(nc net.Conn, authInfo credentials.AuthInfo, plain http.Handler) {
	c := newConn(s, nc, authInfo)
	c.httpHandler = plain
	if !s.add(c) {
		s.returnAllowance(c.allowance)
		_ = nc.Close()
		return
	}
	if err := c.exchangePrefaces(); err != nil && !c.recoverFrom(err) {
		c.prefaceFailed(err)
		c.end()
		return
	}
	c.read()
}

func (s *Server) remove(c *conn) {
	defer s.running.Done()
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
	s.returnAllowance(c.allowance)
}

func (s *Server) add(c *conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping {
		return false
	}
	s.conns[c] = struct{}{}
	s.running.Add(1)
	return true
}

// GracefulStop tells all clients to make no more calls, and waits until their current calls have
// ended. Stop ends the wait.
func (s *Server) GracefulStop() {
	s.mu.Lock()
	s.stopping = true
	for c := range s.conns {
		c.drain()
	}
	s.mu.Unlock()
	s.stopWorkers()
	s.running.Wait()
}

// Stop closes all connections, and cancels their calls. It waits for the handlers.
func (s *Server) Stop() {
	s.mu.Lock()
	s.stopping = true
	for c := range s.conns {
		s.running.Go(func() {
			c.mu.Lock()
			c.setCloseReason(ErrStopped)
			c.mu.Unlock()
			_ = c.net.Close() // which may take seconds when the client does not read
		})
	}
	s.mu.Unlock()
	s.stopWorkers()
	s.running.Wait()
}

// stopWorkers ends the workers that wait for a call. Calls that come later run on goroutines of their own.
func (s *Server) stopWorkers() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !wait.IsClosed(s.stopped) {
		close(s.stopped)
	}
}
