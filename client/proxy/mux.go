package proxy

import (
	"context"
	"log"
	"math"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/api/listener"
)

// newMux shares ln between gRPC and HTTP, in the same way as a member's client port.
func (p *grpcProxy) newMux(ln net.Listener) (*listener.Mux, error) {
	u := url.URL{Scheme: "http", Host: ln.Addr().String()}
	if p.TLS != nil {
		u.Scheme = "https"
	}
	sockets, err := listener.Listen(listener.Config{ClientURLs: []url.URL{u}, Listen: func(_, _ string) (net.Listener, error) { return ln, nil }})
	if err != nil {
		return nil, err
	}
	return listener.New(listener.Options{
		Listeners: sockets, TLS: p.TLS, Revoked: p.Revoked, Log: p.Log, Registry: prometheus.NewRegistry(), // a member's metrics, which the proxy does not export
		HandshakeTimeout: 10 * time.Second, MaxHandshakes: 1024, MaxStreams: uint32(min(p.MaxConcurrentStreams, math.MaxUint32)),
	})
}

// serveHTTP serves the HTTP endpoints until ctx is done. It also serves gRPC on the connections of
// clients that may send both, such as load balancers.
func (p *grpcProxy) serveHTTP(ctx context.Context, ln net.Listener) {
	grpcServer := grpc.NewServer(p.serverOptions()...) // a separate server, because GracefulStop does not support ServeHTTP
	defer grpcServer.Stop()

	routes := p.routes()
	server := &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.ProtoMajor == 2 && strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc") {
				grpcServer.ServeHTTP(w, r)
				return
			}
			controller := http.NewResponseController(w) // the server's own timeouts would close gRPC streams
			_ = controller.SetReadDeadline(time.Now().Add(20 * time.Second))
			_ = controller.SetWriteDeadline(time.Now().Add(time.Minute))
			routes.ServeHTTP(w, r)
		}),
		ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute,
		ErrorLog: log.New(p.Log, "", 0),
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams: int(min(p.MaxConcurrentStreams, math.MaxInt32)),
			SendPingTimeout:      p.KeepAliveInterval,
			PingTimeout:          p.KeepAliveTimeout,
		},
	}

	listener.ConfigureHTTP(server)
	p.work.Go(func() { _ = server.Serve(ln) }) // the mux's listener fails only after Shutdown has closed it

	<-ctx.Done()
	grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
	defer cancel()
	if server.Shutdown(grace) != nil {
		_ = server.Close()
	}
}
