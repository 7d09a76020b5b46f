package proxy

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

// clusterCheckInterval is the time between two checks that a proxy's endpoints belong to one cluster.
const clusterCheckInterval = 30 * time.Second

var (
	errLoop       = errors.New("the endpoint is the proxy's own address")
	errUnverified = errors.New("certificate verification failed")
)

// leadsTo reports whether a connection to an address arrives at a listener of this host.
func leadsTo(to netip.AddrPort, listener net.Addr) bool {
	tcp, ok := listener.(*net.TCPAddr)
	if !ok || int(to.Port()) != tcp.Port {
		return false
	}

	ip := to.Addr().Unmap().WithZone("")
	listenIP := tcp.AddrPort().Addr().Unmap().WithZone("")
	switch {
	case !listenIP.IsUnspecified():
		return ip == listenIP || (ip.IsUnspecified() && listenIP.IsLoopback()) // the unspecified address is dialed as loopback
	case ip.IsLoopback(), ip.IsUnspecified():
		return true
	}

	// A wildcard listener accepts connections to every address of this host.
	interfaceAddrs, _ := net.InterfaceAddrs() // without them, only loopback is known to be this host
	return slices.ContainsFunc(interfaceAddrs, func(a net.Addr) bool {
		n, ok := a.(*net.IPNet)
		return ok && n.IP.Equal(ip.AsSlice())
	})
}

// rejectLoop rejects endpoints that lead back to the proxy's listener. A name may resolve
// differently later, so both proxies also detect loops while they run.
func rejectLoop(ctx context.Context, listener net.Addr, addresses []string) error {
	for _, address := range addresses {
		name, service, _ := net.SplitHostPort(address)
		port, err := net.DefaultResolver.LookupPort(ctx, "tcp", service)
		if tcp, ok := listener.(*net.TCPAddr); err != nil || !ok || port != tcp.Port {
			continue
		}
		ips, _ := dnssrv.System{}.LookupNetIP(ctx, name) // it may resolve later
		if slices.ContainsFunc(ips, func(ip netip.Addr) bool { return leadsTo(netip.AddrPortFrom(ip, uint16(port)), listener) }) {
			return client.ConfigErrorf("endpoint %s is the proxy's own listen address: choose another --listen-addr, or remove it from --endpoints", address)
		}
	}
	return nil
}

// clusterGuard stops a proxy from spreading its clients over several clusters.
type clusterGuard struct {
	cluster   *client.Options
	endpoints func() []string
	log       zerolog.Logger
	mixed     atomic.Pointer[error]
}

// start checks once, and warns about endpoints that could not be checked.
func (g *clusterGuard) start(ctx context.Context) error {
	unknown, err := g.cluster.CheckOneCluster(ctx, g.endpoints())
	if len(unknown) > 0 {
		g.log.Warn().Strs("endpoints", unknown).Msg("could not verify that these endpoints belong to the same cluster as the others: they are down, or require --cacert, --cert and --key, or --user")
	}
	return err
}

// run repeats the check until ctx is done. A failure persists until a check succeeds that reached
// all endpoints but one: that one may be the foreign member, which was stopped.
func (g *clusterGuard) run(ctx context.Context, interval time.Duration) {
	for wait.For(ctx, interval) {
		switch unknown, err := g.cluster.CheckOneCluster(ctx, g.endpoints()); {
		case err != nil:
			g.mixed.Store(&err)
			g.log.Error().Err(err).Msg("rejecting clients")
		case len(unknown) <= 1 && g.mixed.Swap(nil) != nil:
			g.log.Info().Msg("the endpoints belong to one cluster again; accepting clients")
		}
	}
}

// err returns why clients are rejected, or nil.
func (g *clusterGuard) err() error {
	if err := g.mixed.Load(); err != nil {
		return *err
	}
	return nil
}
