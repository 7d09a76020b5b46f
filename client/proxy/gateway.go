package proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

// acceptRetryDelay is the pause after a failed Accept, which usually lacks file descriptors.
const acceptRetryDelay = 100 * time.Millisecond

// GatewayOptions configure a TCP gateway.
type GatewayOptions struct {
	Options
	RetryDelay time.Duration // between attempts to reach a failed endpoint
	VerifyTLS  *tls.Config   // verifies endpoints before they get clients; nil: no verification
}

// RunGateway forwards each TCP connection to one of the endpoints, until ctx is done.
func RunGateway(ctx context.Context, o GatewayOptions) error {
	addresses, err := tcpAddresses(o.Cluster.Endpoints)
	if err != nil {
		return err
	}
	ln, err := o.listen(ctx, addresses)
	if err != nil {
		return err
	}
	defer ln.Close()

	g := newGateway(addresses, o.RetryDelay, o.Cluster.Dial, o.Log)
	g.addr = ln.Addr()
	g.tls = o.VerifyTLS
	g.guard = &clusterGuard{cluster: &o.Cluster, log: o.Log, endpoints: func() (usable []string) {
		for i, e := range g.endpoints {
			if !e.rejected.Load() {
				usable = append(usable, o.Cluster.Endpoints[i])
			}
		}
		return usable
	}}

	if err := g.verifyAll(ctx); err != nil {
		return err
	}
	if err := g.guard.start(ctx); err != nil {
		return err
	}

	o.Log.Info().Str("address", ln.Addr().String()).Strs("endpoints", addresses).Msg("ready to proxy client requests")
	o.Ready()
	g.run(ctx, ln)
	return nil
}

// gateway forwards TCP connections.
type gateway struct {
	endpoints []*gatewayEndpoint
	retry     time.Duration
	dial      client.DialFunc
	addr      net.Addr    // of the listener
	tls       *tls.Config // verifies endpoints; nil: they are not verified
	guard     *clusterGuard
	log       zerolog.Logger
	next      atomic.Uint64 // round-robin position
	work      sync.WaitGroup
}

type gatewayEndpoint struct {
	address string
	failed  atomic.Bool // unreachable, and tried last
	// rejected: it leads back to the gateway, or failed verification. Only retryFailed dials it.
	rejected atomic.Bool
	verified atomic.Bool // since it last failed
}

func newGateway(addresses []string, retry time.Duration, dial client.DialFunc, log zerolog.Logger) *gateway {
	g := &gateway{retry: retry, dial: dial, log: log}
	for _, a := range addresses {
		g.endpoints = append(g.endpoints, &gatewayEndpoint{address: a})
	}
	return g
}

// run forwards the connections of ln until ctx is done, and then closes them all.
func (g *gateway) run(ctx context.Context, ln net.Listener) {
	defer g.work.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = ln.Close() })()

	g.work.Go(func() { g.retryFailed(ctx) })
	g.work.Go(func() { g.guard.run(ctx, clusterCheckInterval) })

	for {
		in, err := ln.Accept()
		switch {
		case ctx.Err() != nil, errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			g.log.Warn().Err(err).Msg("failed to accept a connection")
			time.Sleep(acceptRetryDelay)
			continue
		}
		g.work.Go(func() { g.serve(ctx, in) })
	}
}

// retryFailed periodically checks whether failed endpoints have recovered.
func (g *gateway) retryFailed(ctx context.Context) {
	for wait.For(ctx, g.retry) {
		for _, e := range g.endpoints {
			if !e.failed.Load() {
				continue
			}
			if out := g.dialEndpoint(ctx, e); out != nil {
				_ = out.Close()
			}
		}
	}
}

// dialEndpoint connects to an endpoint. On failure, it marks the endpoint and returns nil.
func (g *gateway) dialEndpoint(ctx context.Context, e *gatewayEndpoint) net.Conn {
	dialCtx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()

	var out net.Conn
	var err error
	if g.tls != nil && !e.verified.Load() {
		err = g.verify(dialCtx, e.address)
	}
	if err == nil {
		out, err = g.dialChecked(dialCtx, e.address)
	}
	if ctx.Err() != nil {
		if err == nil {
			_ = out.Close()
		}
		return nil
	}

	e.verified.Store(err == nil)
	rejected := errors.Is(err, errLoop) || errors.Is(err, errUnverified)
	wasRejected := e.rejected.Swap(rejected)
	newlyRejected := rejected && !wasRejected
	// Log only changes of state.
	if wasFailed := e.failed.Swap(err != nil); wasFailed != (err != nil) || newlyRejected {
		if err != nil {
			g.log.Warn().Err(err).Str("address", e.address).Stringer("interval", g.retry).Msg("deactivated endpoint")
			return nil
		}
		g.log.Info().Str("address", e.address).Msg("activated")
	}
	return out
}

// connect dials the endpoints in round-robin order, failed ones last, until one accepts.
func (g *gateway) connect(ctx context.Context) net.Conn {
	first := g.next.Add(1)
	var healthy, failed []*gatewayEndpoint
	for i := range uint64(len(g.endpoints)) {
		switch e := g.endpoints[(first+i)%uint64(len(g.endpoints))]; {
		case e.rejected.Load(): // never used for clients
		case e.failed.Load():
			failed = append(failed, e)
		default:
			healthy = append(healthy, e)
		}
	}

	for _, e := range append(healthy, failed...) {
		if out := g.dialEndpoint(ctx, e); out != nil {
			return out
		}
	}
	return nil
}

// serve forwards one connection until both sides have closed it, or ctx is done.
func (g *gateway) serve(ctx context.Context, in net.Conn) {
	defer in.Close()
	if g.guard.err() != nil {
		return
	}

	out := g.connect(ctx)
	if out == nil {
		return
	}
	defer out.Close()
	defer context.AfterFunc(ctx, func() { _, _ = in.Close(), out.Close() })()

	var responses sync.WaitGroup
	responses.Go(func() { pipe(in, out) })
	pipe(out, in)
	responses.Wait()
}

// pipe copies until EOF, and then half-closes to. If copying fails, it closes both connections,
// because data can no longer be delivered.
func pipe(to, from net.Conn) {
	if _, err := io.Copy(to, from); err != nil {
		_ = to.Close()
		_ = from.Close()
		return
	}
	if half, ok := to.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite()
		return
	}
	_ = to.Close()
}
