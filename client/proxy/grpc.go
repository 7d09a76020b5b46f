package proxy

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	_ "google.golang.org/grpc/encoding/gzip" // clients may compress requests; the size limit applies after decompression too
	"google.golang.org/grpc/keepalive"

	"github.com/conclave-kv/conclave/api/listener"
	"github.com/conclave-kv/conclave/client"
)

// viaKey is the metadata key that lists the proxies that a call has passed.
const viaKey = "conclave-proxy-via"

// shutdownTimeout is how long calls in flight may continue after the proxy is stopped.
const shutdownTimeout = 5 * time.Second

// GRPCOptions configure a gRPC proxy.
type GRPCOptions struct {
	Options
	TLS         *tls.Config                           // for clients; nil: plaintext
	Revoked     func(chain []*x509.Certificate) error // see listener.Options
	MetricsAddr string                                // optional second address or URL for /metrics and /health
	Namespace   string                                // prefix that is added to all keys

	AdvertiseURL   string // replaces the members' URLs in member lists, unless it is empty
	ResolverPrefix string // under which all proxies register; empty: no registration
	ResolverTTL    int64  // of the registration, in seconds

	// For connections to members:
	AutoSyncInterval    time.Duration // 0: the endpoints are never updated
	PermitWithoutStream bool          // ping idle connections too

	// For connections from clients:
	MaxRequestBytes      int
	MaxConcurrentStreams uint64
	KeepAliveMinTime     time.Duration // minimum interval between a client's pings
	KeepAliveInterval    time.Duration // between pings to a client; 0: none
	KeepAliveTimeout     time.Duration
}

// RunGRPC forwards each gRPC call to one of the endpoints, until ctx is done.
func RunGRPC(ctx context.Context, o GRPCOptions) error {
	p, err := newGRPCProxy(o)
	if err != nil {
		return err
	}
	defer p.members.Close()

	addresses, _ := tcpAddresses(o.Cluster.Endpoints) // none if one is a unix socket; loops are also detected for each call
	ln, err := o.listen(ctx, addresses)
	if err != nil {
		return err
	}
	defer ln.Close()

	if err := p.guard.start(ctx); err != nil {
		return err
	}
	metrics, err := p.listenMetrics(ctx)
	if err != nil {
		return err
	}

	o.Log.Info().Str("address", ln.Addr().String()).Strs("endpoints", o.Cluster.Endpoints).Bool("tls", o.TLS != nil).Msg("started gRPC proxy")
	o.Ready()
	return p.run(ctx, ln, metrics)
}

// grpcProxy forwards calls message by message without decoding them, so it supports every call of
// the members. It balances calls, not connections.
type grpcProxy struct {
	GRPCOptions
	members   *clientv3.Client // without a login
	namespace *namespace       // nil: all keys
	id        string           // random; see viaKey
	guard     *clusterGuard
	work      sync.WaitGroup // background goroutines
	calls     atomic.Int64   // since the start
	open      atomic.Int64   // calls in flight
}

func newGRPCProxy(o GRPCOptions) (*grpcProxy, error) {
	cfg, err := o.Cluster.Config(o.Cluster.Endpoints)
	if err != nil {
		return nil, err
	}

	// The proxy's login is only for its own requests. Clients authenticate themselves.
	cfg.Username = ""
	cfg.Password = ""
	cfg.Token = ""

	cfg.AutoSyncInterval = o.AutoSyncInterval
	cfg.PermitWithoutStream = o.PermitWithoutStream
	cfg.DialOptions = append(cfg.DialOptions, grpc.WithNoProxy())
	if o.Cluster.Dialer != nil {
		cfg.DialOptions = append(cfg.DialOptions, grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			return o.Cluster.Dialer(ctx, "tcp", address)
		}))
	}

	p := &grpcProxy{GRPCOptions: o, namespace: newNamespace(o.Namespace), id: rand.Text()}
	p.members, err = clientv3.New(*cfg)
	p.guard = &clusterGuard{cluster: &p.Cluster, log: o.Log, endpoints: func() []string { return p.members.Endpoints() }}
	return p, err
}

// serverOptions configures the gRPC servers for clients.
func (p *grpcProxy) serverOptions() []grpc.ServerOption {
	options := []grpc.ServerOption{
		grpc.ForceServerCodecV2(client.RawCodec{}), grpc.UnknownServiceHandler(p.forward), grpc.WaitForHandlers(true),
		grpc.MaxRecvMsgSize(p.MaxRequestBytes + client.GRPCOverhead), grpc.MaxSendMsgSize(math.MaxInt32),
		grpc.MaxConcurrentStreams(uint32(min(p.MaxConcurrentStreams, math.MaxUint32))),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: p.KeepAliveMinTime}),
	}
	if p.KeepAliveInterval > 0 && p.KeepAliveTimeout > 0 {
		options = append(options, grpc.KeepaliveParams(keepalive.ServerParameters{Time: p.KeepAliveInterval, Timeout: p.KeepAliveTimeout}))
	}
	return options
}

// run serves until ctx is done. metrics may be nil.
func (p *grpcProxy) run(ctx context.Context, ln, metrics net.Listener) error {
	mux, err := p.newMux(ln)
	if err != nil {
		return err
	}
	mux.Start()
	defer mux.Close()
	defer p.work.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	server := grpc.NewServer(append(p.serverOptions(), grpc.Creds(mux.Credentials()))...)
	p.work.Go(func() { p.serveHTTP(ctx, mux.HTTP(listener.RoleClient)) })
	if metrics != nil {
		p.work.Go(func() { p.serveMetrics(ctx, metrics) })
	}
	p.work.Go(func() { p.guard.run(ctx, clusterCheckInterval) })
	if p.ResolverPrefix != "" {
		p.work.Go(func() { p.register(ctx) })
	}

	p.work.Go(func() {
		<-ctx.Done()
		mux.StopAccepting()
		force := time.AfterFunc(shutdownTimeout, server.Stop)
		defer force.Stop()
		server.GracefulStop()
	})

	if err := server.Serve(mux.GRPC()); err != nil && !errors.Is(err, grpc.ErrServerStopped) {
		return err
	}
	return nil
}
